"""``flip invite``: add a server to the cluster and print its invitation."""

from __future__ import annotations

import argparse
import copy
import sys
import textwrap
from contextlib import redirect_stdout, suppress
from pathlib import Path
from typing import Any

from flip.cli.arguments import add_node, control_socket, invalid, or_exit
from flip.cli.changes.apply import REQUEST_TIMEOUT, propose
from flip.cli.changes.edit_commands import add_server, with_server
from flip.cli.help_text import add_command
from flip.cli.installation import alert_secrets, invitation
from flip.cli.installation.local_settings import OPTIONAL, InheritedSettings
from flip.cli.installation.private_files import print_secret
from flip.config.loading import from_document, read_document
from flip.config.locations import shown
from flip.config.values import Config
from flip.control import client
from flip.errors import ConfigError, FlipError
from flip.units.mount_guard import guard_files

MOST_SERVERS = 20  # peers listed in an invitation, which should fit into one line
LONGEST_LINE = 4000  # characters; terminals limit a line of input to 4,095


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "invite",
        help="add a server and print an invitation for 'flip join'",
        description="Add a server to the cluster, as 'flip server add' does, and print a one-line"
        " invitation for 'flip join' on the new host. The invitation contains the cluster key:"
        " keep it secret.",
        examples=[
            "flip invite web4 192.0.2.4 --systems ip | ssh web4 flip join",
            "flip invite web2 --local-settings | ssh web2 flip join",
        ],
    )
    add_node(parser)
    add_server(parser, known=True)
    parser.add_argument(
        "--local-settings",
        action="store_true",
        help="include this node's node-local settings, such as notify, http and key_file",
    )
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
    node = client.request(path, "status")
    # An unusable file must stop the command before it commits anything.
    own = or_exit(lambda: _own_file(node)) if args.local_settings else None
    # Inviting an existing server changes nothing, and must work while the quorum depends on it.
    if file != answer["file"]:
        with redirect_stdout(sys.stderr):  # stdout may be piped to `flip join`
            status = propose(args, file, answer["seen"])
        if status:
            return status
    answer = client.request(path, "config")  # the key may have changed in the meantime
    if not (answer["revision"] or _commit_first_revision(path)):
        return invalid(
            "invite",
            f"the cluster has no revision yet, and {args.server} is already in this node's"
            " configuration file; copy that file and its key file to the new host instead, with"
            " their owner, group and mode",
        )
    file["key"] = answer["file"]["key"]
    if own is None:
        settings = _minimal_settings(args.server, file, node["witness"])
        notes = _omissions(node)
    else:
        inherited = InheritedSettings(*own, args.server, file["servers"][args.server]["ip"])
        # A server that is invited by its ID alone may be half of a pair whose third has not joined.
        if args.ip is not None and len(file["servers"]) % 2:
            inherited.omit("witness", "an odd number of servers has no tie to break")
        settings = _minimal_settings(args.server, file, witness=None) | inherited.settings
        if answer["key_file"]:
            settings["key_file"] = True  # `flip join` moves the key into a file of its own
        notes = inherited.notes
    secrets, omissions = alert_secrets.invited(file, Path(node["config"]["path"]).parent)
    omissions += _cloud_notes(args.server, file)
    _print(args.server, invitation.write(settings | secrets | _guard_choice()), notes + omissions)
    return 0


def _commit_first_revision(control: Path) -> bool:
    """Return whether the first revision is now committed; a node that joins can fetch no file."""
    try:
        return bool(client.request(control, "first-revision", timeout=REQUEST_TIMEOUT))
    except FlipError:
        return False


def _cloud_notes(id: str, file: dict[str, Any]) -> list[str]:
    """Return a note if a server has a system in a cloud."""
    systems = file["cluster"]["system"]
    if not any("cloud" in systems[name] for name in file["servers"][id].get("systems", ())):
        return []
    return [f"the invitation has nothing for the cloud; give {id} its SDK and any cloud.env"]


def _guard_choice() -> dict[str, bool]:
    """Return the member with this host's choice for the mount guard, if it has made one."""
    choice = guard_files.choice()
    return {} if choice is None else {invitation.GUARD_MOUNTS: choice}


def _print(id: str, line: str, notes: list[str]) -> None:
    for note in notes:
        print(f"note: {note}.", file=sys.stderr)
    print(f"Invitation for 'flip join' on {id} (contains the key):", file=sys.stderr)
    print_secret(textwrap.fill(line, LONGEST_LINE))


def _own_file(node: dict[str, Any]) -> tuple[Config, dict[str, Any]]:
    """Return the configuration and the JSON value in the file of the node with this status.

    :raises ConfigError: the file is unreadable or invalid.
    """
    path = node["config"]["path"]
    document = read_document(path)
    return from_document(path, document, node["id"], needs_socket=False), document.value


def _omissions(node: dict[str, Any]) -> list[str]:
    """Return a note if the node with this status has settings that a plain invitation lacks."""
    with suppress(ConfigError):  # a plain invitation does not need the file
        own = read_document(node["config"]["path"]).value
        if names := ", ".join(name for name in OPTIONAL if name in own):
            return [f"without --local-settings, the invitation lacks this node's {names}"]
    return []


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
