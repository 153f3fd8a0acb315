"""``flip move``: move a data point or a failover system, and wait until it is served.

The node turns the move into a change of the configuration and commits it; `apply.py` explains the
outcomes. This command then polls the node until the new owner serves the data points.
"""

from __future__ import annotations

import argparse
import json
import sys
from functools import partial
from pathlib import Path
from typing import Any

from flip.base.escaping import escape_line
from flip.cli.arguments import add_node, control_socket
from flip.cli.changes.apply import REQUEST_TIMEOUT, report_outcome
from flip.cli.help_text import add_command
from flip.cli.progress import EXIT_STATUSES, follow
from flip.control import client
from flip.errors import ControlUnavailable
lazy from flip.base.abbreviation import few
lazy from flip.node.reconfiguration.summary import move_lines


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "move",
        help="move a data point or a failover system to a node",
        description="Move one data point, or a failover system, and wait until NODE serves it."
        ' Nothing else moves. The command commits "prefer" or "order" on all nodes, so \'flip'
        " config' shows the choice and 'flip revert' undoes it. It also ends NODE's wait for"
        " failback, but refuses a node that is drained or cannot serve."
        " Interrupting the wait does not cancel the move.",
        notes=[
            "exit status: 0 served by NODE, 1 refused or not committed, 3 outcome unknown, 4"
            " conflict with a concurrent change, 5 committed but not served by NODE, or a different"
            " host runs one of its units too"
        ],
        examples=["flip move 192.0.2.10 web2", "flip move db db2 --dry-run"],
    )
    parser.add_argument(
        "name", metavar="NAME", help="a data point, one of its members, or a failover system"
    )
    parser.add_argument("target", metavar="NODE", help="ID of the new owner")
    parser.add_argument("--system", metavar="SYSTEM", help="look for NAME only in this system")
    add_node(parser)
    parser.add_argument("--dry-run", action="store_true", help="only show the changes")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    path = control_socket(args)
    request = {"name": args.name, "target": args.target, "system": args.system}
    # A harmless request first: a node that is not running is then a plain error, and not a move
    # whose outcome is unknown.
    client.request(path, "where", what=args.target)
    try:
        answer = client.request(path, "move", timeout=REQUEST_TIMEOUT, dry=args.dry_run, **request)
    except ControlUnavailable as error:
        print(f"flip move: {error}", file=sys.stderr)
        return report_outcome(args, {"outcome": "unheard"})
    # The outcomes of a move that is committed, was committed before, or is a dry run.
    is_accepted = answer["outcome"] in ("decided", "in force", "not asked")
    if not is_accepted:
        return report_outcome(args, answer)
    if not args.json:
        _describe(args, answer)
    status = 0
    if not args.dry_run:
        answer |= _wait(args, path, answer)
        status = EXIT_STATUSES[answer["state"]]
    if args.json:
        print(json.dumps(answer, indent=2))
    return status


def _describe(args: argparse.Namespace, answer: dict[str, Any]) -> None:
    """Print the changes, the warnings, and whether the move was committed."""
    # The answer also has the moves that would follow if a silent node were lost.
    moved = {(answer["system"], datum) for datum in answer["data"]}
    moves = [move for move in answer["moves"] if (move["system"], move["datum"]) in moved]
    lines = [*answer["changes"], *move_lines(moves)]
    failback = answer["failback"]
    if failback:
        lines.append(f"{answer['system']}: the move ends the wait for failback on {args.target}")
    lines += (f"warning: {warning}" for warning in answer["doubts"])
    if pinned := [*answer["pinned"]]:
        lines.append(
            f'warning: {few(pinned)} would move too, and gets a "prefer" for its present owner;'
            " it does not fail back until you remove that"
        )
    if answer["outcome"] == "decided":
        # A revert changes only the configuration. It does not undo the appointment of a primary
        # in a system with a role check, nor the end of a wait for failback.
        is_revertible = not answer["role"] and not failback
        undo = "; 'flip revert' undoes it" if is_revertible else ""
        lines.append(f"Committed revision {answer['revision']}{undo}.")
    elif answer["outcome"] == "in force":
        lines.append(f"The configuration already places it on {args.target}; nothing to commit.")
    else:
        lines.append("Nothing was changed.")
    for line in lines:
        print(escape_line(line), flush=True)


def _wait(args: argparse.Namespace, path: Path, answer: dict[str, Any]) -> dict[str, Any]:
    """Print the progress until the move has ended; return its `state`, `text` and `strays`."""
    request = {key: answer[key] for key in ("system", "data", "revision")}
    request["timeout"] = REQUEST_TIMEOUT  # the last request queries systemd on every host
    ask = partial(client.request, path, "move-progress", target=args.target, **request)
    end = follow(args.name, lambda waited: ask(waited=waited), quiet=args.json)
    if end["state"] == "unknown":
        text = f"flip move: the move is committed, but its result is unknown: {end['text']}"
        print(escape_line(text), file=sys.stderr)
    elif end.get("strays"):
        text = f"flip move: {args.target} serves {args.name}, but not alone. {end['text']}"
        print(escape_line(text), file=sys.stderr)
        print("Then run this command again to repeat the check.", file=sys.stderr)
    elif end["state"] == "failed":
        text = f"flip move: {args.name} is not served by {args.target}. {end['text']}"
        print(escape_line(text), file=sys.stderr)
        print("The move was committed, and this command has not undone it.", file=sys.stderr)
    return {"state": end["state"], "text": end["text"], "strays": end.get("strays", {})}
