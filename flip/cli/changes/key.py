"""``flip key``: rotate, save, revoke or show the cluster key.

A rotation is a change of the configuration; `apply.py` explains the outcomes. It does not touch the
hosts' files, so ``--save`` updates those.
"""

from __future__ import annotations

import argparse
import json
import sys
from pathlib import Path
from typing import Any
lazy from collections.abc import Sequence

from flip.base.escaping import escape_text
from flip.cli.arguments import add_node, control_socket, invalid, or_exit
from flip.cli.changes import saved_key
from flip.cli.changes.apply import (
    OVERTAKEN,
    REFUSED,
    REQUEST_TIMEOUT,
    add_answers,
    propose,
    report_outcome,
)
from flip.cli.changes.edit_commands import TRIES
from flip.cli.help_text import add_command
from flip.cli.installation.keygen import new_key
from flip.cli.installation.private_files import Account, print_secret, service_account
from flip.config import paths
from flip.config.sections import key_file
from flip.control import client
from flip.errors import NotWritten, RequestRefused

ATTEMPTS = 3  # to read the committed key while the configuration changes


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "key",
        help="rotate, save, revoke or show the cluster key",
        description="Rotate the cluster key without a restart. Traffic is encrypted with the new"
        " key once all online nodes have it. Nodes that were offline can rejoin with the previous"
        " key. Run --save on every host: a node that loses its state starts with the key in its"
        " files. flip revokes the previous key once no server needs it. If it has leaked, revoke it"
        " immediately with --drop.",
        examples=[
            "flip key --rotate",
            "flip key --save",
            "flip key --drop",
            "flip keygen | flip key --save --stdin",
        ],
    )
    add_node(parser)
    action = parser.add_mutually_exclusive_group(required=True)
    action.add_argument("--rotate", action="store_true", help="generate and commit a new key")
    action.add_argument("--drop", action="store_true", help="revoke the previous key")
    action.add_argument(
        "--save",
        action="store_true",
        help="write the current key to this node's key_file, or to the key in its file",
    )
    action.add_argument("--show", action="store_true", help="print the current key")
    parser.add_argument(
        "--stdin",
        action="store_true",
        help="with --save: read the key from standard input, so that no node has to run",
    )
    add_answers(parser)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    if args.stdin and not args.save:
        return invalid("key", "--stdin can be used only with --save")
    if args.save:
        return _save(args)
    if args.show:
        return _show(args)
    return _drop(args) if args.drop else _rotate(args)


def _show(args: argparse.Namespace) -> int:
    key = client.request(control_socket(args), "config")["file"]["key"]
    print_secret("\n".join(key_file.listed(key)))
    return 0


def _save(args: argparse.Namespace) -> int:
    """Write the key of the running node, or that on standard input, to this host's files."""
    if args.dry_run:
        return invalid("key", "--save has no --dry-run; 'flip key --show' prints the key")
    return _save_from_stdin(args) if args.stdin else _save_from_node(args)


def _save_from_stdin(args: argparse.Namespace) -> int:
    if args.socket is not None:
        return invalid("key", "--stdin contacts no node; specify its file with -c")
    try:
        # One byte more than the limit, so that `parse` can refuse what is too long.
        content = sys.stdin.buffer.read(key_file.MAX_SIZE + 1) if sys.stdin else b""
        keys = key_file.parse(content)
    except ValueError:
        return invalid("key", "expected a key on standard input, as 'flip keygen' prints it")
    file = args.config or paths.SYSTEM_FILE
    return _write_key(args, file, keys, service_account(), loaded_key_file=None)


def _save_from_node(args: argparse.Namespace) -> int:
    socket = control_socket(args)
    answer = _confirmed_config(socket)
    keys = key_file.listed(answer["file"]["key"])
    file = args.config or client.request(socket, "status")["config"]["path"]
    socket_stat = socket.stat()  # the socket belongs to the node's account
    reader = Account(socket_stat.st_uid, socket_stat.st_gid)
    return _write_key(args, file, keys, reader, loaded_key_file=answer["key_file"])


def _write_key(
    args: argparse.Namespace,
    file: str | Path,
    keys: Sequence[str],
    reader: Account | None,
    *,
    loaded_key_file: str | None,
) -> int:
    """Save the keys for the node that `file` configures and that runs as `reader`; report where."""
    path = or_exit(lambda: saved_key.save(Path(file).absolute(), keys, reader, loaded_key_file))
    print(json.dumps({"path": str(path)}, indent=2) if args.json else f"Saved the key in {path}.")
    return 0


def _confirmed_config(socket: Path) -> dict[str, Any]:
    """Return a node's configuration, once its peers have confirmed that it is the latest.

    :raises NotWritten: they have not, so the node may have missed a rotation.
    """
    for _ in range(ATTEMPTS):
        answer: dict[str, Any] = client.request(socket, "config")
        # A dry run of the unchanged configuration makes the node consult its peers.
        unchanged = {"file": answer["file"], "seen": answer["seen"], "dry": True}
        preview = client.request(socket, "apply", timeout=REQUEST_TIMEOUT, **unchanged)
        if preview["outcome"] == "in force":
            return answer
        if preview["outcome"] != "overtaken":
            break
    raise NotWritten(
        "No majority confirms that this node has the current key. Try again when 'flip status'"
        " shows a quorum, or pipe 'flip key --show' from a peer into 'flip key --save --stdin'."
    )


def _rotate(args: argparse.Namespace) -> int:
    """Commit a new key; with ``--yes``, retry after a conflict with an unrelated change."""
    answer = client.request(control_socket(args), "config")
    attempts = TRIES if args.yes else 1
    for attempt in range(1, attempts + 1):
        is_last = attempt == attempts
        file = answer["file"] | {"key": new_key()}
        status = propose(args, file, answer["seen"], last=is_last)
        if status != OVERTAKEN or is_last:
            break
        latest = client.request(control_socket(args), "config")
        if latest["file"]["key"] != answer["file"]["key"]:
            # A second rotation would displace the key that the hosts' files still have.
            return report_outcome(args, _conflict(latest["revision"]))
        answer = latest
    if status == 0 and not (args.dry_run or args.json):
        print("Run 'flip key --save' on every host: a node that loses its state needs the new key.")
        print("flip then revokes the old one by itself; 'flip key --drop' does that at once.")
    return status


def _conflict(revision: int) -> dict[str, Any]:
    """Return the answer that a node gives if `revision` has overtaken a change."""
    return {
        "changes": [],
        "moves": [],
        "releases": [],
        "uncertain": [],
        "outcome": "overtaken",
        "revision": revision,
        "ignored": [],
    }


def _drop(args: argparse.Namespace) -> int:
    """Revoke the previous key; refuse while an offline node may need it, unless forced."""
    path = control_socket(args)
    request = {"force": args.force, "timeout": REQUEST_TIMEOUT}
    try:
        answer = client.request(path, "drop-key", dry=True, **request)
    except RequestRefused as error:  # for example, a running node does not answer over TCP
        return _refuse_drop(args, {"outcome": "not asked"}, str(error))
    away = ", ".join(answer["away"])  # the nodes that may lack the latest revision
    if away and not args.force:
        reason = (
            f"{away} may have only the previous key and would be locked out. Wait until all nodes"
            " are online, or use --force and later run 'flip invite' for each of them"
        )
        return _refuse_drop(args, answer, reason)
    if not args.dry_run and answer["outcome"] == "not asked":
        answer = client.request(path, "drop-key", **request)
    if answer["outcome"] == "in force" and not args.json:
        print("Nothing is left to revoke: no previous key is accepted, and the current one stays.")
        print("To replace the current key, run 'flip key --rotate' first.")
        return 0
    return report_outcome(args, answer)


def _refuse_drop(args: argparse.Namespace, answer: dict[str, Any], reason: str) -> int:
    """Report why nothing was revoked, with `refusals` in JSON as for ``flip apply``."""
    if args.json:
        print(json.dumps(answer | {"refusals": [reason]}, indent=2))
    print(escape_text(f"flip key: {reason}"), file=sys.stderr)
    return REFUSED
