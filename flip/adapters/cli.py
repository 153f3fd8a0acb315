"""The released entry points of the commands that now share one module."""

from __future__ import annotations

import argparse
import sys

from flip.cli.arguments import control_socket
from flip.cli.local_nodes import files_here
from flip.cli.maintenance.node_commands import FORGOTTEN, run
from flip.control import client


def drain(args: argparse.Namespace) -> int:
    """Run ``flip drain``."""
    return run("drain", args)


def undrain(args: argparse.Namespace) -> int:
    """Run ``flip undrain``."""
    return run("undrain", args)


def release(args: argparse.Namespace) -> int:
    """Run ``flip release``."""
    return run("release", args)


def retry(args: argparse.Namespace) -> int:
    """Run ``flip retry``."""
    return run("retry", args)


def ask(args: argparse.Namespace, command: str, done: str) -> int:
    """Send a command that the node stores, and print `done`; return 1 if it was not stored."""
    arguments = {} if args.system is None else {"system": args.system}
    stored = client.request(control_socket(args), command, **arguments)
    print(done)
    if not stored:
        print(FORGOTTEN, file=sys.stderr)
    return 0 if stored else 1


def ids_here() -> set[str]:
    """Return the IDs of the nodes that answer on this host."""
    return {*files_here()}
