"""``flip explain``: print the manual's entry for an alarm code, an event kind or a setting."""

from __future__ import annotations

import argparse
from collections import defaultdict
from typing import Any

from flip.cli.arguments import invalid
from flip.cli.help_text import add_command
from flip.cli.page import Page
lazy from flip.cli import COMMANDS
lazy from flip.cli.manual.entries import entries, look_up, similar
lazy from flip.cli.manual.pages import Passage, page_names
lazy from flip.cli.manual.terminal import show
lazy from flip.config.locations import shown

MOST_SUGGESTIONS = 8


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "explain",
        help="show the manual's entry for an alarm, an event or a setting",
        description="Print what an alarm means and what to do, what an event means, or a setting's"
        " purpose, values and default. This needs no running node, configuration or network.",
        notes=["Exit status: 0 success, 2 the name is unknown."],
        examples=[
            "flip explain node-down",
            "flip explain ping_timeout",
            "flip explain cluster.system.web.check.interval",
            "flip explain guides/two-nodes/witness",
        ],
    )
    parser.add_argument(
        "words",
        nargs="*",
        metavar="NAME",
        help="an alarm code, an event kind, a setting or its path, or a page or section of the"
        " manual (default: list the names)",
    )
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    name = " ".join(args.words)
    passages = look_up(name) if args.words else [Passage("", _index())]
    if not passages:
        return invalid("explain", _unknown(name))
    show(passages, Page())
    return 0


def _index() -> str:
    """Return the list of all names, as Markdown."""
    groups = defaultdict(list)
    for entry in entries():
        groups[entry.group].append(entry.paths[0].rpartition(".")[2])
    groups["Pages of the manual"] = page_names()
    return "\n\n".join(f"# {group}\n{', '.join(sorted(names))}" for group, names in groups.items())


def _unknown(name: str) -> str:
    text = f"{shown(name)} is not an alarm code, an event kind, a setting or a page of the manual."
    if name in COMMANDS:
        text += f" For the command, see 'flip {name} --help'."
    if close := similar(name)[:MOST_SUGGESTIONS]:
        text += f"\nDid you mean: {', '.join(close)}?"
    return f"{text}\n'flip explain' lists all names."
