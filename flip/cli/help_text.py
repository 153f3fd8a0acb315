"""Layout of ``--help``: the grouped command list, and the help of each command."""

from __future__ import annotations

import argparse
import textwrap
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

WIDTH = 78  # columns; argparse uses the same width on an 80-column terminal


def add_command(
    subparsers: Any,
    name: str,
    *,
    help: str,
    description: str,
    examples: Sequence[str],
    notes: Sequence[str] = (),
    usage: str | None = None,
) -> argparse.ArgumentParser:
    """Add a command and return its parser.

    :param help: the one-line summary in the command list.
    :param examples: command lines that end the help. They are not wrapped, so they can be copied.
    :param notes: paragraphs between the options and the examples, such as the exit statuses.
    """
    listed = "\n".join(("examples:", *(f"  {example}" for example in examples)))
    parser: argparse.ArgumentParser = subparsers.add_parser(
        name,
        help=help,
        usage=usage,
        description=wrapped(description),
        epilog="\n\n".join((*map(wrapped, notes), listed)),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.set_defaults(summary=help)
    return parser


def command_list(
    groups: Mapping[str, Iterable[str]], parsers: Mapping[str, argparse.ArgumentParser]
) -> str:
    """Return the commands with their summaries, under one heading per group."""
    width = max(map(len, parsers))
    sections = []
    for title, names in groups.items():
        lines = (f"  {name:<{width}}  {parsers[name].get_default('summary')}" for name in names)
        sections.append("\n".join((f"{title}:", *lines)))
    return "\n\n".join(sections)


def wrapped(paragraph: str) -> str:
    """Wrap a paragraph to `WIDTH` without splitting option names."""
    return textwrap.fill(paragraph, WIDTH, break_on_hyphens=False)
