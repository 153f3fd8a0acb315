"""``flip confirm-down``: declare nodes down when there is no quorum to detect it."""

from __future__ import annotations

import argparse
import os
import pwd
import sys
from typing import Any

from flip.cli.arguments import add_node, control_socket
from flip.cli.help_text import add_command
from flip.control import client

REFUSED = 1


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "confirm-down",
        help="declare nodes down, to allow failover without a quorum",
        description="Confirm to a running node that other nodes are down and will not restart on"
        " their own. Until they return, this counts as a quorum of failure votes against them, and"
        " they are treated as having reported that they hold nothing. For example, a three-node"
        " cluster that has lost two hosts can continue on the third. If a node is only"
        " partitioned, it keeps serving its resources while the others take them over (split"
        " brain).",
        notes=["On a terminal, you must retype the IDs to confirm. Scripts must use --force."],
        examples=["flip confirm-down web2 web3"],
    )
    add_node(parser)
    parser.add_argument("--force", action="store_true", help="do not ask for confirmation")
    parser.add_argument("ids", nargs="+", metavar="ID", help="ID of a node that is down")
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    path = control_socket(args)
    ids = list(dict.fromkeys(args.ids))
    is_interactive = not args.force and sys.stdin is not None and sys.stdin.isatty()
    if is_interactive and not _confirmed(ids):
        print("The IDs do not match; nothing was changed.", file=sys.stderr)
        return REFUSED
    force = args.force or is_interactive  # without it, the node refuses and explains the risk
    client.request(path, "confirm-down", ids=ids, force=force, by=_operator_name())
    print(f"{', '.join(ids)}: confirmed down until they return. See 'flip status' for new owners.")
    return 0


def _confirmed(ids: list[str]) -> bool:
    """Ask the operator to retype the IDs, and return whether they match."""
    print(f"The other nodes will take over the resources of {', '.join(ids)}.")
    print("If a node is only partitioned, both sides will serve them (split brain).")
    try:
        typed = input("Verify that the hosts are down, then retype the IDs: ")
    except EOFError:
        return False
    return typed.replace(",", " ").split() == ids


def _operator_name() -> str:
    """Return the operator's name for the log, including the original user under sudo."""
    try:
        name = pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        name = f"user {os.getuid()}"
    original = os.environ.get("SUDO_USER")
    return f"{original} (as {name})" if original and original != name else name
