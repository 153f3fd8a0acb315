"""``flip join``: write a new node's configuration from an invitation."""

from __future__ import annotations

import argparse
import json
import os
import shlex
import sys
from collections.abc import Iterable
from itertools import takewhile
from pathlib import Path
from typing import Any

from flip.cli import invitation
from flip.cli.arguments import BAD_CONFIGURATION
from flip.cli.help_text import add_command
from flip.errors import FlipError

FILE = Path("/etc/flip/flip.json")  # the path that the systemd unit uses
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
        default=FILE,
        metavar="FILE",
        help=f"file to write (default: {FILE})",
    )
    parser.add_argument("line", nargs="*", help=argparse.SUPPRESS)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    path: Path = args.config
    typed = shlex.quote(str(path))
    try:
        if args.line:
            raise ValueError(
                "the invitation contains the cluster key, and arguments are visible to all users"
                " of this host; run 'flip join' without it, then paste it"
            )
        needed = invitation.read(_lines())
    except ValueError as error:
        print(f"flip join: {error}", file=sys.stderr)
        return BAD_CONFIGURATION
    try:
        _write(path, needed)
    except FileExistsError:
        print(
            f"flip join: {path} already exists with different content. Move it away, or choose"
            f" another file with -c:\n  mv {typed} {typed}.old",
            file=sys.stderr,
        )
        return FAILED
    except OSError as error:
        print(
            f"flip join: cannot write {path} ({error.strerror}); use sudo, or choose"
            " another file with -c",
            file=sys.stderr,
        )
        return FAILED
    _set_aside_stale_state(path, needed)
    print(f"{path} configures this host as node {needed['id']}. Start it:")
    if path == FILE:
        print(f"  chown flip {path} && systemctl enable --now flip@{needed['id']}")
        print("or, without systemd:")
    print(f"  twistd -n flip -c {typed}")
    return 0


def _set_aside_stale_state(path: Path, needed: dict[str, Any]) -> None:
    """Move the stored cluster configuration aside if it lacks the invitation's key."""
    from flip.config.loading import load
    from flip.consensus.acceptor_store import AGREEMENT, read
    from flip.consensus.revision import decode

    try:
        known = load(path, id=needed["id"], environ=os.environ).state_dir / AGREEMENT
        page = read(known.read_bytes(), str)
        if page.number and needed["key"] not in decode(page.document).keys:
            known.replace(known.with_suffix(".former"))
            print(f"{known} has an outdated key; moved it to {known.with_suffix('.former')}.")
    except FileNotFoundError:
        pass  # normal for a new node
    except (FlipError, OSError, ValueError) as error:
        print(f"flip join: existing state was left in place: {error}", file=sys.stderr)


def _lines() -> Iterable[bytes]:
    """Return the lines of standard input; on a terminal, up to the first empty line."""
    if sys.stdin is None:
        return ()
    if not sys.stdin.isatty():
        return sys.stdin.buffer
    print("Paste the invitation from 'flip invite', then press Enter:", file=sys.stderr)
    return takewhile(bytes.strip, sys.stdin.buffer)


def _write(path: Path, needed: dict[str, Any]) -> None:
    """Create the file and its directory, unless the file already has this content.

    :raises FileExistsError: the file exists with different content.
    """
    text = json.dumps(needed, indent=2, ensure_ascii=False) + "\n"
    try:
        if not path.parent.exists():
            path.parent.mkdir()
            path.parent.chmod(0o755)  # regardless of the umask: flip may run as a different user
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        if path.is_file() and path.read_bytes() == text.encode():
            return
        raise
    try:
        with open(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(descriptor)
    except OSError:  # a partial file would block the next attempt
        path.unlink()
        raise
