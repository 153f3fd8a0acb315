"""``flip invite``: add a server to the cluster and print its invitation."""

from __future__ import annotations

import argparse
import copy
import sys
from contextlib import redirect_stdout, suppress
from typing import Any

from flip.cli.arguments import add_node, control_socket, invalid
from flip.cli.changes.apply import REQUEST_TIMEOUT, propose
from flip.cli.changes.edit_commands import add_server, with_server
from flip.cli.help_text import add_command
from flip.cli.installation import invitation
from flip.cli.installation.private_files import warn_if_output_is_public
from flip.config.locations import shown
from flip.control import client
from flip.errors import FlipError

MOST_SERVERS = 20  # peers listed in an invitation; terminals limit a line to 4,095 characters


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "invite",
        help="add a server and print an invitation for 'flip join'",
        description="Add a server to the cluster, as 'flip server add' does, and print a one-line"
        " invitation for 'flip join' on the new host. The invitation contains the cluster key:"
        " keep it secret.",
        examples=["flip invite web4 192.0.2.4 --systems ip | ssh web4 flip join"],
    )
    add_node(parser)
    add_server(parser, known=True)
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument("--force", action="store_true", help="commit even if the checks object")
    parser.set_defaults(run=run, dry_run=False, json=False)  # `propose` reads these options


def run(args: argparse.Namespace) -> int:
    path = control_socket(args)
    answer = client.request(path, "config")  # "revision" is 0 until the first one is committed
    file = copy.deepcopy(answer["file"])
    problem = None
    if args.ip is not None:
        problem = with_server(args, file)
    elif args.server not in file["servers"]:
        problem = f"there is no server {shown(args.server)} yet; specify its IP address too"
    if problem:
        return invalid("invite", problem)
    # Inviting an existing server changes nothing, and must work while the quorum depends on it.
    if file != answer["file"]:
        with redirect_stdout(sys.stderr):  # stdout may be piped to `flip join`
            status = propose(args, file, answer.get("seen"))
        if status:
            return status
    answer = client.request(path, "config")  # the key may have changed in the meantime
    if not answer["revision"]:
        with suppress(FlipError):  # a node that joins can fetch only a revision
            answer["revision"] = client.request(path, "first-revision", timeout=REQUEST_TIMEOUT)
    if not answer["revision"]:
        return invalid(
            "invite",
            f"the cluster has no revision yet, and {args.server} is already in this node's"
            " configuration file; copy that file and its key file to the new host instead, with"
            " their owner, group and mode",
        )
    print(f"Invitation for 'flip join' on {args.server} (contains the key):", file=sys.stderr)
    file["key"] = answer["file"]["key"]
    witness = client.request(path, "status")["witness"]
    print(invitation.write(_minimal_settings(args.server, file, witness)))
    warn_if_output_is_public()
    return 0


def _minimal_settings(
    id: str, file: dict[str, Any], witness: dict[str, Any] | None
) -> dict[str, Any]:
    """Return the minimal configuration with which a new node can contact its peers.

    :param witness: that part of this node's status; a witness is node-local, so `file` lacks it.
    """
    servers = file["servers"]
    peers = [name for name in servers if name != id]
    addresses = {
        name: {"ip": servers[name]["ip"], "port": servers[name]["port"]}
        for name in (id, *peers[:MOST_SERVERS])
    }
    settings = {
        "id": id,
        "key": file["key"],
        "servers": addresses,
    }
    if witness is not None:
        # The status has an entry in "answered" for each address, even one that never has.
        settings["witness"] = {"ping": [*witness["answered"]]}
    return settings
