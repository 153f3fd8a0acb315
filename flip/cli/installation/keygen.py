"""``flip keygen``: generate a cluster key."""

from __future__ import annotations

import argparse
import base64
import secrets
from typing import Any

from flip.cli.help_text import add_command
from flip.cli.installation.private_files import print_secret


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "keygen",
        help="generate a random cluster key",
        description='Print 32 random bytes in base64, for the "key" setting or a key file.'
        " If the output goes to a file, other users lose their access to it.",
        examples=["flip keygen", "flip keygen > flip.key"],
    )
    parser.set_defaults(run=run)


def new_key() -> str:
    """Return 32 random bytes in base64."""
    return base64.b64encode(secrets.token_bytes(32)).decode()


def run(args: argparse.Namespace) -> int:
    print_secret(new_key())
    return 0
