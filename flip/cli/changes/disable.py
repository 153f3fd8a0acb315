"""``flip disable`` and ``flip enable``: stop a system on all nodes, and start it again.

The node commits the change; `apply.py` explains the outcomes. The command then polls the node until
the system has stopped or is served. It does so even if there was nothing to commit.
"""

from __future__ import annotations

import argparse
import json
import sys
from functools import partial
from typing import Any

from flip.base.escaping import escape_line
from flip.cli.arguments import add_node, control_socket
from flip.cli.changes.apply import (
    REFUSED,
    REQUEST_TIMEOUT,
    add_answers,
    preview_and_commit,
    report_outcome,
)
from flip.cli.help_text import add_command
from flip.cli.progress import EXIT_STATUSES, Progress, follow
from flip.control import client

POLL = 0.5  # seconds between requests for the progress; each may query systemd on every host


def add(subparsers: Any) -> None:
    disable = add_command(
        subparsers,
        "disable",
        help="stop a system on all nodes",
        description="Stop SYSTEM on all nodes until 'flip enable', and wait until each of its"
        ' servers reports that it has stopped. The command commits "disabled", which outlasts'
        " restarts and reloads. Run it again to repeat the check. Interrupting the wait does not"
        " cancel the stop.",
        notes=[
            "exit status: 0 stopped everywhere, 1 refused or not committed, 3 outcome unknown or a"
            " node not checked, 4 conflict with a concurrent change, 5 committed but not stopped"
        ],
        examples=["flip disable db", "flip disable db --dry-run"],
    )
    enable = add_command(
        subparsers,
        "enable",
        help="start a disabled system again",
        description="Start a disabled SYSTEM, and wait until it is served. The command refuses"
        " while a unit of the system runs on any host, or a host cannot be checked for that. Even"
        " --force does not override a unit that was started by hand.",
        notes=[
            "exit status: 0 served, 1 refused or not committed, 3 outcome unknown, 4 conflict with"
            " a concurrent change, 5 committed but not served"
        ],
        examples=["flip enable db", "flip enable db --json"],
    )
    for parser in (disable, enable):
        parser.add_argument("system", metavar="SYSTEM", help="name of the system")
        add_node(parser)
        add_answers(parser)
        parser.set_defaults(run=run, disabled=parser is disable)


def run(args: argparse.Namespace) -> int:
    request = {"system": args.system, "disabled": args.disabled}
    answer = preview_and_commit(args, "set-disabled", request)
    if answer is None:
        return REFUSED
    if args.dry_run or answer["outcome"] not in ("decided", "in force"):
        return report_outcome(args, answer)
    if not args.json:
        report_outcome(args, answer)
    request |= {"revision": answer["revision"], "timeout": REQUEST_TIMEOUT}
    ask = partial(client.request, control_socket(args), "disabled-progress", **request)
    end = follow(args.system, lambda waited: ask(waited=waited), quiet=args.json, interval=POLL)
    status = EXIT_STATUSES[end["state"]]
    if args.json:
        result = {"state": end["state"], "text": end["text"], "nodes": end.get("nodes", {})}
        print(json.dumps(answer | result, indent=2))
    if status:
        _explain(args, end)
    return status


def _explain(args: argparse.Namespace, end: Progress) -> None:
    """Print why a committed change is not known to be in effect."""
    goal = "stopped everywhere" if args.disabled else "served"
    verb = "is not" if end["state"] == "failed" else "is not known to be"
    reasons = [f"{id}: {node['text']}" for id, node in end.get("nodes", {}).items()]
    sys.stdout.flush()
    print(escape_line(f"flip {args.command}: {args.system} {verb} {goal}:"), file=sys.stderr)
    for reason in reasons or [end["text"]]:
        print(f"  {escape_line(reason)}", file=sys.stderr)
    if reasons:
        print("It stays disabled. Run the command again to repeat the check.", file=sys.stderr)
    elif not args.disabled:
        advice = "flip retries an enabled system. Disable it before you work on its data."
        print(advice, file=sys.stderr)
