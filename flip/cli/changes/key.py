"""``flip key``: rotate, revoke or show the key of a running cluster."""

from __future__ import annotations

import argparse
import sys
from typing import Any

from flip.cli.arguments import add_node, control_socket
from flip.cli.changes.apply import REQUEST_TIMEOUT, add_answers, propose, report_outcome
from flip.cli.help_text import add_command
from flip.cli.installation.keygen import new_key
from flip.control import client


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "key",
        help="rotate, revoke or show the cluster key",
        description="Rotate the cluster key without a restart. Traffic is encrypted with the new"
        " key once all online nodes have it. Nodes that were offline can rejoin with the previous"
        " key until you revoke it with --drop. If the previous key has leaked, revoke it"
        " immediately.",
        examples=["flip key --rotate", "flip key --show", "flip key --drop"],
    )
    add_node(parser)
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument("--rotate", action="store_true", help="generate and commit a new key")
    what.add_argument("--drop", action="store_true", help="revoke the previous key")
    what.add_argument("--show", action="store_true", help="print the current key, for a key file")
    add_answers(parser)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    if args.show:
        return _show(args)
    return _drop(args) if args.drop else _rotate(args)


def _show(args: argparse.Namespace) -> int:
    key = client.request(control_socket(args), "config")["file"]["key"]
    print(key if isinstance(key, str) else "\n".join(key))
    return 0


def _rotate(args: argparse.Namespace) -> int:
    answer = client.request(control_socket(args), "config")
    status = propose(args, answer["file"] | {"key": new_key()}, answer.get("seen"))
    if status == 0 and not (args.dry_run or args.json):
        print("Write the new key ('flip key --show') into each node's file or key file: a node")
        print("that loses its state needs it. 'flip key --drop' then revokes the old key.")
    return status


def _drop(args: argparse.Namespace) -> int:
    path = control_socket(args)
    answer = client.request(path, "drop-key", dry=True, timeout=REQUEST_TIMEOUT)
    away = ", ".join(answer["away"])
    if away and not args.force:
        print(
            f"flip key: {away} may have only the previous key and would be locked out. Wait until"
            " all nodes are online, or use --force and later run 'flip invite' for each of them",
            file=sys.stderr,
        )
        return 1
    if not args.dry_run and answer["outcome"] == "not asked":
        answer = client.request(path, "drop-key", force=args.force, timeout=REQUEST_TIMEOUT)
    return report_outcome(args, answer)
