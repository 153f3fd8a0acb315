"""``flip join``: write a new node's configuration from an invitation."""

from __future__ import annotations

import argparse
import json
import os
import shlex
import sys
from pathlib import Path
from typing import Any

from flip.cli.arguments import invalid
from flip.cli.help_text import add_command
from flip.cli.installation import invitation, open_port, private_files
from flip.cli.installation.init import start_advice
from flip.config import paths
from flip.config.loading import load
from flip.config.sections import key_file
from flip.container import Remedy
from flip.errors import FlipError

FAILED = 1


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "join",
        help="write a new node's configuration from an invitation",
        description="Read an invitation printed by 'flip invite' from standard input, and write"
        " the minimal configuration that this node needs to start. The node fetches the rest from"
        " its peers.",
        examples=["flip join", "flip invite web4 192.0.2.4 --systems ip | ssh web4 flip join"],
    )
    parser.add_argument(
        "-c",
        "--config",
        type=Path,
        default=paths.SYSTEM_FILE,
        metavar="FILE",
        help=f"file to write (default: {paths.SYSTEM_FILE})",
    )
    # Accepted only so that `run` can explain why the invitation must not be an argument.
    parser.add_argument("line", nargs="*", help=argparse.SUPPRESS)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    path: Path = args.config
    try:
        if args.line:
            raise ValueError(
                "the invitation contains the cluster key, and arguments are visible to all users"
                " of this host; run 'flip join' without it, then paste it"
            )
        settings = invitation.read(invitation.from_stdin())
        if "id" not in settings:
            raise ValueError("this invitation is for a new cluster; use 'flip init --from -'")
    except ValueError as error:
        return invalid("join", error)
    try:
        private_files.create({path: json.dumps(settings, indent=2, ensure_ascii=False) + "\n"})
    except FileExistsError:
        quoted = shlex.quote(str(path))
        print(
            f"flip join: {path} already exists with different content. Move it away, or choose"
            f" another file with -c:\n  mv {quoted} {quoted}.old",
            file=sys.stderr,
        )
        return FAILED
    except OSError as error:
        print(
            f"flip join: cannot write {path} ({error.strerror}); {Remedy.WRITE_FILE}, or choose"
            " another file with -c",
            file=sys.stderr,
        )
        return FAILED
    _set_aside_stale_state(path, settings)
    print(f"{path} configures this host as node {settings['id']}.")
    _print_port_advice(settings)
    print(f"\n{start_advice(path)}")
    return 0


def _print_port_advice(settings: dict[str, Any]) -> None:
    """Print how to open the port that the invitation gives this node."""
    peers = dict(settings.get("servers", {}))
    own = peers.pop(settings["id"], None)
    if own is not None and peers:
        peer_ips = [server["ip"] for server in peers.values()]
        print(f"\n{open_port.advice(own['ip'], own['port'], peer_ips)}")


def _set_aside_stale_state(path: Path, settings: dict[str, Any]) -> None:
    """Move the stored cluster configuration aside if it lacks the invitation's key."""
    from flip.consensus.acceptor_store import AGREEMENT, read
    from flip.consensus.revision import decode

    try:
        state_file = load(path, id=settings["id"], environ=os.environ).state_dir / AGREEMENT
        state = read(state_file.read_bytes(), fresh=str)  # `fresh` is unused, as the file exists
        if not state.number:
            return  # it has no revision, and so no key
        invited_key = key_file.listed(settings["key"])[0]
        if invited_key not in decode(state.document).keys:
            backup = state_file.with_suffix(".former")
            state_file.replace(backup)
            print(f"{state_file} has an outdated key; moved it to {backup}.")
    except FileNotFoundError:
        pass  # normal for a new node
    except (FlipError, OSError, ValueError) as error:
        print(f"flip join: existing state was left in place: {error}", file=sys.stderr)
