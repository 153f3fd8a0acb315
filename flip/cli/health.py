"""``flip health``: whether all is well, in one line and an exit status, for monitoring."""

from __future__ import annotations

import argparse
import io
from contextlib import redirect_stderr
from typing import Any

from flip.cli import UNKNOWN
from flip.cli.arguments import add_node, control_socket
from flip.errors import ControlUnavailable, FlipError

CRITICAL = 2  # as monitoring plugins have it
WORDS = ("OK", "WARNING", "CRITICAL", "UNKNOWN")


def add(subparsers: Any) -> None:
    parser = subparsers.add_parser(
        "health",
        help="tell monitoring whether all is well",
        description="Ask a running node whether all is well, and tell it in one line, as Nagios,"
        " Icinga and others want it.",
        epilog="exit status: 0 all is well; 1 all data is served, but somebody has something to do;"
        " 2 it is not, or nobody would take over what fails next, or the node does not run; 3 it"
        " cannot be told",
    )
    add_node(parser)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    code, text, figures = _judge(args)
    # A bar would begin the figures, and a second line is another thing.
    line = " ".join(text.replace("|", "/").split())
    print(f"FLIP {WORDS[code]} - {line}{f' | {figures}' if figures else ''}")
    return code


def _judge(args: argparse.Namespace) -> tuple[int, str, str]:
    """The exit code, why, and performance data."""
    from flip.control.client import request
    from flip.monitoring.problems import headline, severity, troubles
    from flip.monitoring.status_types import read

    complaint = io.StringIO()
    try:
        with redirect_stderr(complaint):
            path = control_socket(args)
        status = read(request(path, "status"))
    except SystemExit:
        return UNKNOWN, complaint.getvalue(), ""
    except ControlUnavailable as error:
        # That nobody answers is bad; that this user may not ask says nothing.
        silent = isinstance(error.__cause__, FileNotFoundError | ConnectionError | TimeoutError)
        return CRITICAL if silent else UNKNOWN, str(error), ""
    except FlipError as error:
        return UNKNOWN, str(error), ""
    found = troubles(status)
    more = f" (and {len(found) - 1} more: flip status)" if len(found) > 1 else ""
    return severity(found), f"{headline(status, found)}{more}", _figures(status)


def _figures(status: Any) -> str:
    from flip.monitoring.problems import there

    data = status.get("data", {}).values()
    points = sum(system["points"] for system in data)
    unserved = sum(len(system["unserved"]) for system in data)
    servers = f"servers={there(status)};;;0;{len(status['members'])}"
    return f"{servers} unserved={unserved};;;0;{points}" if points else servers
