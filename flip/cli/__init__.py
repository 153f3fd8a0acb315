"""The ``flip`` command: modules with `add` and `run`, most of them for one command."""

from __future__ import annotations

import argparse
import importlib
import io
import os
import sys
from collections.abc import Sequence
from typing import NoReturn

import flip
from flip.cli.streams import escaped_output
from flip.errors import FlipError
from flip.escaping import escape_text

# Each command and its module in this package, in the order of the help.
COMMANDS = {
    "check": "check",
    "plan": "plan",
    "status": "status",
    "health": "health",
    "events": "events",
    "apply": "apply",
    "diff": "apply",
    "config": "apply",
    "data": "edit_commands",
    "server": "edit_commands",
    "invite": "invite",
    "join": "join",
    "revert": "edit_commands",
    "key": "key",
    "reload": "node_commands",
    "retry": "node_commands",
    "drain": "node_commands",
    "undrain": "node_commands",
    "release": "node_commands",
    "confirm-down": "confirm_down",
    "keygen": "keygen",
    "simulate": "simulate",
    "demo": "demo",
    "version": "version",
}

FAILED = 1
MISTYPED = 2  # argparse's; also of a bad configuration
UNKNOWN = 3  # what monitoring has for that: it takes 2 for a critical state
INTERRUPTED = 130  # as shells have it: 128 + SIGINT
CLOSED = 141  # 128 + SIGPIPE


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        # A name with signs that the locale does not have is no reason to fail.
        sys.stdout.reconfigure(errors="backslashreplace")
    try:
        code = _run(argv)
        print(end="", flush=True)  # where there is no output at all, sys.stdout is None
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:  # whoever read the output has seen enough
        _drop_output()
        return CLOSED
    except OSError as error:  # a full disk: what commands can expect is a FlipError
        print(f"flip: the output cannot be written: {error}", file=sys.stderr)
        _drop_output()
        return FAILED
    return code


def _drop_output() -> None:
    """Keep Python from writing what is left when it ends."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _run(argv: Sequence[str] | None) -> int:
    parser = command_line()
    args = argparse.Namespace(command=None)
    try:
        parser.parse_args(argv, args)
        if args.run is None:
            parser.print_help()
            return 0
        with escaped_output():
            code: int = args.run(args)
    except SystemExit as end:  # argparse's, and that of a bad configuration
        if args.command == "health" and end.code == MISTYPED:
            return UNKNOWN
        return end.code if isinstance(end.code, int) else 0
    except FlipError as error:
        print(escape_text(f"flip {args.command}: {error}"), file=sys.stderr)
        return FAILED
    return code


class _Parser(argparse.ArgumentParser):
    """Escapes the arguments that an error quotes; argparse may colour the rest of its output."""

    def error(self, message: str) -> NoReturn:
        super().error(escape_text(message))


def command_line() -> argparse.ArgumentParser:
    """What may be typed."""
    parser = _Parser(
        prog="flip",
        description="Keeps every data point of a cluster on exactly the node that should have it.",
        epilog="A node is run by twistd: twistd -n flip -c FILE",
    )
    parser.add_argument("--version", action="version", version=f"flip {flip.__version__}")
    parser.set_defaults(run=None)
    subparsers = parser.add_subparsers(title="commands", metavar="COMMAND", dest="command")
    for module in dict.fromkeys(COMMANDS.values()):
        importlib.import_module(f"flip.cli.{module}").add(subparsers)
    return parser
