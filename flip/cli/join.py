"""``flip join``: the configuration of a new server, from the line that `flip invite` printed."""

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
from flip.errors import FlipError

FILE = Path("/etc/flip/flip.json")  # where the unit for systemd looks
FAILED = 1


def add(subparsers: Any) -> None:
    parser = subparsers.add_parser(
        "join",
        help="write a new server's configuration, from the line of 'flip invite'",
        description="Read the line that 'flip invite' printed from standard input, and write what"
        " this server needs to start. All else it hears from the others.",
        epilog="example: flip invite web4 192.0.2.4 --systems ip | ssh web4 flip join",
    )
    parser.add_argument(
        "-c", "--config", type=Path, default=FILE, metavar="FILE", help=f"what to write ({FILE})"
    )
    parser.add_argument("line", nargs="*", help=argparse.SUPPRESS)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    path: Path = args.config
    typed = shlex.quote(str(path))
    try:
        if args.line:
            raise ValueError(
                "arguments can be read by every user of this host, and the line has the key: type"
                " 'flip join' alone, then paste it"
            )
        needed = invitation.read(_lines())
    except ValueError as error:
        print(f"flip join: {error}", file=sys.stderr)
        return BAD_CONFIGURATION
    try:
        _write(path, needed)
    except FileExistsError:
        print(
            f"flip join: {path} is there already, and says something else. Move it away, or name"
            f" another file with -c:\n  mv {typed} {typed}.old",
            file=sys.stderr,
        )
        return FAILED
    except OSError as error:
        print(
            f"flip join: {path} cannot be written ({error.strerror}): run this by sudo, or name"
            " another file with -c",
            file=sys.stderr,
        )
        return FAILED
    _renew(path, needed)
    print(f"{path} makes this server {needed['id']}. Start it:")
    if path == FILE:
        print(f"  chown flip {path} && systemctl enable --now flip@{needed['id']}")
        print("or, without systemd:")
    print(f"  twistd -n flip -c {typed}")
    return 0


def _renew(path: Path, needed: dict[str, Any]) -> None:
    """Put aside what this server knows of the cluster, if that has a key that nobody hears."""
    from flip.config.loading import load
    from flip.consensus.acceptor_store import AGREEMENT, read
    from flip.consensus.revision import decode

    try:
        known = load(path, id=needed["id"], environ=os.environ).state_dir / AGREEMENT
        page = read(known.read_bytes(), str)
        if page.number and needed["key"] not in decode(page.document).keys:
            known.replace(known.with_suffix(".former"))
            print(f"{known} has an old key: it is {known.with_suffix('.former')} now.")
    except FileNotFoundError:
        pass  # as on every new server
    except (FlipError, OSError, ValueError) as error:
        print(f"flip join: what is here of an earlier life stays: {error}", file=sys.stderr)


def _lines() -> Iterable[bytes]:
    """The standard input; what somebody types ends with an empty line."""
    if sys.stdin is None:
        return ()
    if not sys.stdin.isatty():
        return sys.stdin.buffer
    print("Paste the line that 'flip invite' printed, then press Enter:", file=sys.stderr)
    return takewhile(bytes.strip, sys.stdin.buffer)


def _write(path: Path, needed: dict[str, Any]) -> None:
    """Make the file, with its directory, unless it says this already.

    :raises FileExistsError: it says something else.
    """
    text = json.dumps(needed, indent=2, ensure_ascii=False) + "\n"
    try:
        if not path.parent.exists():
            path.parent.mkdir()
            path.parent.chmod(0o755)  # whatever the umask: flip may run as another user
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
    except OSError:  # half of it would be in the way of the next try
        path.unlink()
        raise
