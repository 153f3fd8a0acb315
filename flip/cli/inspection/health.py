"""``flip health``: a monitoring plugin that reports one line and an exit status."""

from __future__ import annotations

import argparse
import io
from contextlib import redirect_stderr
from typing import Any

from flip.cli import UNKNOWN
from flip.cli.arguments import add_node, selected_socket
from flip.cli.help_text import add_command
from flip.cli.inspection.installed_version import failed_upgrade
from flip.cli.local_nodes import belongs_to_other_user, explained, service_outage
from flip.control import client
from flip.errors import ControlUnavailable, FlipError
lazy from flip.monitoring.assessment.status_queries import failing_data, online_count
lazy from flip.monitoring.assessment.status_types import read

OK, WARNING, CRITICAL = 0, 1, 2  # exit statuses, by the monitoring plugin convention
BY_SEVERITY = {"warning": WARNING, "critical": CRITICAL}
WORDS = ("OK", "WARNING", "CRITICAL", "UNKNOWN")  # by exit status
OTHER_USER = (
    "Cannot find the control socket: the node belongs to a different user, or has never started."
    " Run this command as the node's user, or name the socket with --socket."
)


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "health",
        help="report health to a monitoring system",
        description="Query a running node and report the cluster's health in one line, in the"
        " plugin format of Nagios and Icinga.",
        notes=[
            "exit status: 0 OK (all resources are served, and each system with several servers"
            " would survive the loss of any one host); 1 WARNING (all resources are"
            " served, but a problem needs attention); 2 CRITICAL (a resource is not served or is"
            " served twice, or the node has no quorum or is not running); 3 UNKNOWN"
        ],
        examples=["flip health", "flip health -c /etc/flip/flip.json --id web1"],
    )
    add_node(parser)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    code, text, performance = _evaluate(args)
    # In plugin output, "|" starts the performance data and a newline ends the summary.
    line = " ".join(text.replace("|", "/").split())
    suffix = f" | {performance}" if performance else ""
    print(f"FLIP {WORDS[code]} - {line}{suffix}")
    return code


def _evaluate(args: argparse.Namespace) -> tuple[int, str, str]:
    """Return the exit status, the summary and the performance data."""
    errors = io.StringIO()
    try:
        with redirect_stderr(errors):
            path = selected_socket(args)  # `read` checks the version
        status = read(client.request(path, "status"))
    except SystemExit:  # no node could be selected, and `errors` has the reason
        return _without_node(errors.getvalue())
    except ControlUnavailable as error:
        # A path that was derived from a file depends on the user, so it may be the wrong one.
        path_is_derived = args.socket is None and args.config is not None
        missing = isinstance(error.__cause__, FileNotFoundError)
        if path_is_derived and missing and belongs_to_other_user(args.config, args.id):
            return _without_node(OTHER_USER)
        # An unresponsive node is critical. A permission error says nothing about its health.
        silent = isinstance(error.__cause__, FileNotFoundError | ConnectionError | TimeoutError)
        return CRITICAL if silent else UNKNOWN, explained(error), ""
    except FlipError as error:
        return UNKNOWN, str(error), ""
    problems = status["troubles"]
    code = max((BY_SEVERITY[problem["severity"]] for problem in problems), default=OK)
    failure = failed_upgrade()
    if failure and code < CRITICAL:
        more = f" (and {len(problems)} more: flip status)" if problems else ""
        return WARNING, f"{failure}{more}", _performance_data(status)
    more = f" (and {len(problems) - 1} more: flip status)" if len(problems) > 1 else ""
    return code, f"{status['headline']}{more}", _performance_data(status)


def _without_node(reason: str) -> tuple[int, str, str]:
    """Return the result if no node was found, which is critical only where one should run."""
    outage = service_outage()
    return (UNKNOWN, reason, "") if outage is None else (CRITICAL, outage, "")


def _performance_data(status: Any) -> str:
    """Return the plugin's measurements, each as ``name=value;warning;critical;min;max``."""
    data = status["data"].values()
    points = sum(system["points"] for system in data)
    unserved = sum(len(system["unserved"]) + len(failing_data(system)) for system in data)
    configured = len(status["members"]) + len(status["absent"])
    servers = f"servers={online_count(status)};;;0;{configured}"
    return f"{servers} unserved={unserved};;;0;{points}" if points else servers
