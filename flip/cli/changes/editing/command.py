"""The options of ``flip edit``."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from flip.cli.arguments import add_node
from flip.cli.changes.apply import add_answers
from flip.cli.help_text import add_command
lazy from flip.cli.changes.editing.dialogue import edit


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "edit",
        help="edit the configuration of all nodes",
        description="Open the committed configuration in your editor (VISUAL, EDITOR, or the"
        " system's), then validate it, show the changes, and ask before committing them for all"
        " nodes. Changes that others commit in the meantime are kept. An edit that is not"
        " committed can be resumed. Scripts use 'flip apply -' instead.",
        notes=[
            "exit status: 0 committed or not edited, 1 refused or not committed, 2 invalid edit,"
            " 3 outcome unknown, 4 conflict with a concurrent change"
        ],
        examples=["flip edit", "flip edit --resume /var/tmp/flip-edit-k3x9q2ab"],
    )
    parser.add_argument("--resume", type=Path, metavar="DIR", help="continue an edit that was kept")
    add_node(parser)
    add_answers(parser, with_json=False)
    parser.set_defaults(run=run, json=False)


def run(args: argparse.Namespace) -> int:
    """Run ``flip edit``."""
    return edit(args)
