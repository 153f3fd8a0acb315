"""``flip status``: show the health, peers and resources of a running node.

`flip.cli.inspection.overview` prints the node's answer. With a NAME, the command sends the request
``where`` instead, whose answer `flip.cli.inspection.owners` prints.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from flip.cli.arguments import add_node, control_socket, selected_socket
from flip.cli.help_text import add_command
from flip.cli.inspection.overview import show
from flip.cli.inspection.owners import show_owners
from flip.cli.page import Cell, Page, when
from flip.control import client
from flip.errors import ControlUnavailable
lazy from flip.monitoring.assessment.status_types import read

NOTHING_FOUND = 1  # exit status
INTERVAL = 2.0  # seconds between refreshes with --watch


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "status",
        help="show health, alarms, nodes and resource owners",
        description="Show a running node's view of the cluster: first whether it is healthy, or"
        " each problem with the action to take, then its nodes, systems and recent events.",
        examples=["flip status", "flip status 192.0.2.10", "flip status --watch"],
    )
    add_node(parser)
    parser.add_argument(
        "what",
        nargs="?",
        metavar="NAME",
        help="show only who owns this data point, since when and why; or list the data points of"
        " this system or node",
    )
    parser.add_argument("--json", action="store_true", help="print the full status as JSON")
    parser.add_argument(
        "--verbose",
        action="store_true",
        help="also show the incarnation, boot ID and configuration digest, and the details that"
        " are omitted with many systems",
    )
    parser.add_argument(
        "--watch", action="store_true", help=f"refresh every {INTERVAL:g} s until interrupted"
    )
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    # `read` checks the version in a status, and --json shows the status of any version.
    path = selected_socket(args) if args.what is None else control_socket(args)
    page = Page()
    if not args.watch:
        return _print_response(_ask(path, args.what), args, page)
    while True:
        try:
            answer = _ask(path, args.what)
        except ControlUnavailable as error:  # the node may be restarting
            print(f"flip status: {error}", file=sys.stderr)
        else:
            if not args.json:
                page.begin()
                page.line(Cell(when(time.time()), "dim"))
            _print_response(answer, args, page)
            page.end()
        time.sleep(INTERVAL)


def _ask(path: Path, what: str | None) -> Any:
    if what is None:
        return client.request(path, "status")
    return client.request(path, "where", what=what)


def _with_hazards_apart(status: Any) -> Any:
    """Leave the alarms `unsafe-setup` and `previous-key-accepted` only in `active_alarms`.

    Deployment tools stop at any entry of `troubles`, and could then not even deploy the remedy.
    """
    hazards = ("unsafe-setup", "previous-key-accepted")
    troubles = status.get("troubles", ())
    return status | {"troubles": [entry for entry in troubles if entry.get("code") not in hazards]}


def _print_response(answer: Any, args: argparse.Namespace, page: Page) -> int:
    """Print the answer to `_ask` in the requested form, and return the exit status."""
    if args.json:
        if args.what is None:
            answer = _with_hazards_apart(answer)
        print(json.dumps(answer, indent=None if args.watch else 2))  # --watch: one object per line
    elif args.what is None:
        show(read(answer), page, verbose=args.verbose)
    else:
        show_owners(answer, page)
    return lookup_status(answer, args.what) if args.what is not None else 0


def lookup_status(answer: Mapping[str, Any], what: str) -> int:
    """Return the exit status for a ``where`` answer, and print an error if `what` is unknown."""
    if answer["points"] or answer["known"]:  # a known system or node may have no data points
        return 0
    text = f"no data point matches {what}; expected a data point, a system, or a node"
    print(f"flip status: {text}", file=sys.stderr)
    return NOTHING_FOUND
