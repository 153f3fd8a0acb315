"""``flip version``: print the versions of flip and its dependencies."""

from __future__ import annotations

import argparse
import json
import platform
from importlib.metadata import version
from typing import Any

import flip
from flip.cli.help_text import add_command
lazy from flip.cluster.wire.seal import PROTOCOL_VERSION

LIBRARIES = ("Twisted", "cryptography", "msgspec", "jsonschema")


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "version",
        help="print the versions of flip and its dependencies",
        description="Print the versions of flip, its wire protocol, Python and the main libraries.",
        examples=["flip version"],
    )
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    versions: dict[str, Any] = {
        "flip": flip.__version__,
        "protocol": PROTOCOL_VERSION,
        "Python": platform.python_version(),
        **{name: version(name) for name in LIBRARIES},
    }
    if args.json:
        print(json.dumps(versions, indent=2))
    else:
        first, *others = (f"{name} {number}" for name, number in versions.items())
        print(f"{first} ({', '.join(others)})")
    return 0
