"""``flip config --save``: write the committed settings to this host's file.

`flip.node.reconfiguration.save_command` describes the two requests, between which the file is
written. `plan` is the response to the first.
"""

from __future__ import annotations

import argparse
import errno
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from flip.base.abbreviation import few
from flip.base.container import Remedy, in_container
from flip.base.escaping import escape_line
from flip.cli.arguments import control_socket, or_exit
from flip.cli.changes import saved_key
from flip.cli.installation import private_files
from flip.cluster.consensus.revision import keyless_digest, local
from flip.config.loading import read_document
from flip.config.ordering import ordered
from flip.config.parsing.document import parse
from flip.config.parsing.encoding import decode, plain
from flip.config.parsing.rewriting import Rewritten, rewrite
from flip.config.sections import key_file
from flip.config.settings import PORT
from flip.config.unvalidated import servers_of
from flip.control import client
from flip.errors import FlipError, NotWritten

NOT_ACCEPTED = 3  # exit status: the file is written, but the node may not have accepted it
REQUEST_TIMEOUT = 120.0  # seconds
LISTED = 20  # changes, edits or line numbers
ANSIBLE_MARKS = ("managed by ansible", "ansible managed")  # of flip's role, and Ansible's default
REDEPLOYMENT = (
    "If you have a template or a copy of the former file, update that too. Otherwise its next edit"
    " would undo these changes on all nodes."
)

Plan = dict[str, Any]


def save_config(args: argparse.Namespace) -> int:
    """Run ``flip config --save``."""
    socket = control_socket(args)
    path = Path(client.request(socket, "status")["config"]["path"])
    with _explained(path):
        _require_file_of_node(path, args.config)
        settings = or_exit(lambda: read_document(path)).value
        former = path.read_bytes()
    _refuse_managed(path, former)
    plan: Plan = client.request(socket, "prepare-save", timeout=REQUEST_TIMEOUT)
    if not args.force:
        _refuse_edits(path, plan)
    with _explained(path):
        if plan["examined"] != keyless_digest(settings) or path.read_bytes() != former:
            raise ValueError("it has just changed, or the node sees a different file at this path")
        rewritten = rewrite(former, saved_settings(parse(former)[0], plan["file"]))
        contents = _new_key_file(path, settings, plan)
        if rewritten.content != former:
            contents[path] = rewritten.content
        for target in contents:
            saved_key.check_redirections(path, target)
        backups = {} if args.dry_run else private_files.update(contents)
    if args.dry_run:
        _print_changes(plan, rewritten)
        print(f"Would write {few([*contents])}." if contents else f"{path} is up to date.")
        return 0
    # Nothing is printed first, because a closed pipe would end the command halfway.
    failure = _have_accepted(socket, plan)
    _print_changes(plan, rewritten)
    _print_result(path, plan, backups, was_invitation="cluster" not in settings)
    if failure is not None:
        print(f"flip config: {failure}", file=sys.stderr)
        print(
            "Run this command again before you reload, so that the node accepts the file.",
            file=sys.stderr,
        )
        return NOT_ACCEPTED
    return 0


def saved_settings(written: dict[str, Any], committed: dict[str, Any]) -> dict[str, Any]:
    """Return the JSON value that a file gets in place of `written`."""
    settings: dict[str, Any] = ordered(local(written) | committed)
    if key_file.SETTING in settings:
        del settings["key"]
    # A revision spells out the default port, which the file may go on omitting.
    servers = settings["servers"]
    for id, server in servers_of(written).items():
        omits_port = isinstance(server, dict) and "port" not in server
        if omits_port and servers.get(id, {}).get("port") == PORT:
            del servers[id]["port"]
    return settings


@contextmanager
def _explained(path: Path) -> Iterator[None]:
    """Raise `NotWritten` in place of an error about the node's files."""
    try:
        yield
    except ValueError as error:
        raise NotWritten(f"Cannot update {path}: {error}.") from None
    except OSError as error:
        has_remedy = isinstance(error, PermissionError) or in_container()
        advice = f"; {Remedy.WRITE_FILE}" if has_remedy else ""
        if error.errno == errno.EBUSY:
            advice = "; mount its directory instead of the file"
        where = f" ({error.filename})" if error.filename not in (None, str(path)) else ""
        raise NotWritten(f"Cannot update {path}: {error.strerror}{where}{advice}.") from None


def _require_file_of_node(path: Path, selected: str | None) -> None:
    if selected is not None and not os.path.samefile(path, selected):
        raise ValueError(f"the node uses that file, but -c names {selected}")
    if path.exists() and not path.is_file():
        raise ValueError("it is not a regular file")


def _refuse_managed(path: Path, content: bytes) -> None:
    text = decode(content)
    header = text[: plain(text).index("{")].lower()
    if any(mark in header for mark in ANSIBLE_MARKS):
        raise NotWritten(
            f"Ansible manages {path}, and its next run would overwrite the saved changes."
            " Update your template (flip_config) from the output of 'flip config' instead. If you"
            " no longer use Ansible here, delete the comment at the top of the file."
        )


def _refuse_edits(path: Path, plan: Plan) -> None:
    """Raise `NotWritten` if saving may drop something that the operator has typed."""
    if plan["errors"]:
        heading = f"{path} is invalid:"
        advice = "Correct it, or add --force to drop these and any other cluster-wide edits."
    elif not plan["edits"]:
        return
    elif plan["is_replaced"]:
        heading = f"{path} is again the file that an earlier save has replaced:"
        advice = "Add --force to replace it again, or run 'flip apply FILE' to commit it."
    elif plan["has_base"]:
        key_may_be_edited = plan["key_file"] and plan["key_outdated"]
        files = f"{path} or its key file" if key_may_be_edited else path
        heading = f"{files} has edits that are not committed:"
        advice = "Commit them with 'flip reload', or add --force to keep them only in the backup."
    else:
        heading = f"This node's state is new, so it cannot tell whether these are edits of {path}:"
        advice = "If the file is merely outdated, add --force; the backup keeps it."
    raise NotWritten("\n".join((heading, *_dropped(plan, "  "), advice)))


def _new_key_file(path: Path, settings: dict[str, Any], plan: Plan) -> dict[Path, bytes]:
    """Return the new content of the key file by its path, if there is an outdated one."""
    if key_file.SETTING not in settings or not plan["key_outdated"]:
        return {}
    location = saved_key.key_file_of(path, settings[key_file.SETTING], plan["key_file"])
    return {location: key_file.text(key_file.listed(plan["file"]["key"])).encode()}


def _have_accepted(socket: Path, plan: Plan) -> FlipError | None:
    """Ask the node to accept the file, and return the error if it does not confirm that."""
    request = {name: plan[name] for name in ("revision", "seen", "fingerprint")}
    try:
        client.request(socket, "accept-save", timeout=REQUEST_TIMEOUT, **request)
    except FlipError as error:
        return error
    return None


def _print_changes(plan: Plan, rewritten: Rewritten) -> None:
    lines = _listed(plan["changes"], "")
    lines += _dropped(plan, "dropped from the file: ")
    if plan["errors"]:
        lines.append("warning: only the backup keeps any other edit of this invalid file")
    if lost := rewritten.lost_comments:
        where = "line" if len(lost) == 1 else "lines"
        lines.append(
            f"warning: only the backup keeps the comments on removed values ({where}"
            f" {few(lost, LISTED)})"
        )
    lines += _listed(plan["warnings"], "warning: ")
    for line in lines:
        print(line)


def _print_result(path: Path, plan: Plan, backups: dict[Path, Path], was_invitation: bool) -> None:
    source = f"revision {plan['revision']}" if plan["revision"] else "the running configuration"
    for target, backup in backups.items():
        print(f"Saved {source if target == path else 'the key'} in {target} (backup: {backup}).")
    if not backups:
        print(f"{path} is up to date.")
    elif not was_invitation:
        print(REDEPLOYMENT)
    if plan["inactive"]:
        print(f"Run 'flip reload' to activate your edit of {few(plan['inactive'], LISTED)}.")


def _dropped(plan: Plan, prefix: str) -> list[str]:
    """Return the file's errors, which the node has abridged already, or else its edits."""
    return [prefix + escape_line(line) for line in plan["errors"]] or _listed(plan["edits"], prefix)


def _listed(lines: list[str], prefix: str) -> list[str]:
    shown = [escape_line(line) for line in lines[:LISTED]]
    if len(lines) > LISTED:
        shown.append(f"and {len(lines) - LISTED} more")
    return [prefix + line for line in shown]
