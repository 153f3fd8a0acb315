"""``flip invite``: what a new server needs, in one line, and the others' consent."""

from __future__ import annotations

import argparse
import copy
import sys
from contextlib import redirect_stdout
from typing import Any

from flip.cli import invitation
from flip.cli.apply import propose
from flip.cli.arguments import BAD_CONFIGURATION, add_node, control_socket
from flip.cli.edit_commands import add_server, with_server
from flip.config.locations import shown

MOST_SERVERS = 20  # whose addresses are told: a terminal takes lines of 4,095 letters


def add(subparsers: Any) -> None:
    parser = subparsers.add_parser(
        "invite",
        help="let a new server come in, and print the line for its 'flip join'",
        description="Have the cluster want a new server, as 'flip server add' does, and print one"
        " line for 'flip join' on that server. The line has the cluster's key: treat it as one.",
        epilog="example: flip invite web4 192.0.2.4 --systems ip | ssh web4 flip join",
    )
    add_node(parser)
    add_server(parser, known=True)
    parser.add_argument("--yes", action="store_true", help="do not ask")
    parser.add_argument("--force", action="store_true", help="as for 'flip apply'")
    parser.set_defaults(run=run, dry_run=False, json=False)


def run(args: argparse.Namespace) -> int:
    from flip.control.client import request

    path = control_socket(args)
    answer = request(path, "config")
    file = copy.deepcopy(answer["file"])
    complaint = None
    if args.ip is not None:
        complaint = with_server(args, file)
    elif args.server not in file["servers"]:
        complaint = f"there is no server {shown(args.server)} yet: say its address, too"
    if complaint:
        print(f"flip invite: {complaint}", file=sys.stderr)
        return BAD_CONFIGURATION
    # Inviting a member again changes nothing, and must work while a quorum depends on it.
    if file != answer["file"]:
        with redirect_stdout(sys.stderr):  # the line may go to another program
            status = propose(args, file, answer.get("seen"))
        if status:
            return status
    answer = request(path, "config")  # the key may have changed in the meantime
    if not answer["revision"]:
        print(
            f"flip invite: each server goes by its own file yet, and {args.server} is in it:"
            " copy that file there, in place of this",
            file=sys.stderr,
        )
        return BAD_CONFIGURATION
    print(f"For 'flip join' on {args.server}; it has the key:", file=sys.stderr)
    print(
        invitation.write(
            _needed(
                args.server,
                file | {"key": answer["file"]["key"]},
                request(path, "status")["witness"],
            )
        )
    )
    return 0


def _needed(id: str, file: dict[str, Any], witness: dict[str, Any] | None) -> dict[str, Any]:
    """The file with which a server finds the others."""
    servers = file["servers"]
    told = [id, *(one for one in servers if one != id)][: MOST_SERVERS + 1]
    needed = {
        "id": id,
        "key": file["key"],
        "servers": {one: {name: servers[one][name] for name in ("ip", "port")} for one in told},
    }
    if witness is not None:
        needed["witness"] = {"ping": [*witness["answered"]]}
    return needed
