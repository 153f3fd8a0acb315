"""``flip apply``, ``diff`` and ``config``: change and show the cluster configuration.

Every command that changes the configuration reports through this module. `propose` sends the node a
dry run, shows it, and then sends the real request. The `outcome` of a response is "not asked" after
a dry run that would change something, or else a key of `OUTCOMES`. Only "unheard" comes from the
command itself, when it loses contact with the node.

The other fields of a response, which not every outcome has:

- `changes`, `moves`, `releases`: the changed settings, and their predicted effects on resources.
- `uncertain`: the systems for which that prediction may be wrong.
- `refusals`: the objections, which only ``--force`` overrides. `doubts` are mere warnings.
- `risks_two_owners`: whether overriding them could give an exclusive resource two owners.
- `notes`: remarks that need no action, such as that a system stays disabled.
- `ignored`: the node-local settings that differ from the node's own, and are not applied.
- `seen`: a token for the configuration against which the node has compared the file.
- `missing`: the nodes that have not voted. `complaints` has their errors by ID, and `without_vote`
  lists the nodes that may not vote yet.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from functools import partial
from pathlib import Path
from typing import Any

from flip.base.escaping import escape_line
from flip.base.missing_votes import missing_votes
from flip.cli.arguments import add_node, control_socket, invalid, load_json, socket_in_settings
from flip.cli.help_text import add_command
from flip.cli.installation.private_files import print_secret
from flip.cli.page import when
from flip.cli.progress import print_interruption, print_wait
from flip.config.locations import place, printable
from flip.config.sections import alert
from flip.control import client
from flip.errors import ControlUnavailable, RequestRefused
lazy from flip.cli.changes.save import save_config
lazy from flip.config.editor_schema import schema_text
lazy from flip.node.reconfiguration.summary import move_lines, release_lines

# Exit statuses.
REFUSED = 1
UNKNOWN = 3
OVERTAKEN = 4  # a concurrent change was committed first

SUMMED_UP = 20  # changes listed per revision in the history
REQUEST_TIMEOUT = 120.0  # seconds; the node keeps retrying peers that do not respond
OUTCOMES = {
    "decided": "Committed revision {revision}. Offline nodes apply it when they return.",
    "in force": "This configuration is already committed.",
    "unchanged": "Nothing was changed: too few nodes responded (missing: {missing}).",
    "unknown": "Outcome unknown: the change may still be committed (missing: {missing}). {again}",
    "unheard": "Outcome unknown: contact with the node was lost before it responded. {again}",
    "overtaken": "Nothing was changed: conflict with a concurrent change. Run the command again to"
    " see the updated diff.",
}
ADVICE = {  # after a refusal, by `risks_two_owners`
    False: "Fix the above, or override with --force.",
    True: "Fix the above first: an exclusive resource could get two owners, or none.",
}
IGNORED = "warning: {} is node-local and is not applied; set it in each node's file and reload"
AGAIN = "Run the same command again, on this node or another."
# Repeating a revert that was committed would undo it.
AGAIN_REVERTED = "Check 'flip config --history', on this node or another."
AGAIN_EDITED = "Resume the edit to find out."


def add(subparsers: Any) -> None:
    _add_apply(subparsers)
    _add_diff(subparsers)
    _add_config(subparsers)


def _add_apply(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "apply",
        help="apply a configuration file to all nodes",
        description="Apply FILE to all nodes of the cluster, through a running node. The command"
        " first shows the changes and the resources that would move or be released. It refuses a"
        " change after which a served resource would not be served. Unaffected resources are not"
        " disturbed, and nothing is restarted. A change requires a majority of the nodes, once all"
        " of them have run the same file.",
        notes=[
            "exit status: 0 committed, 1 refused or not committed, 2 invalid file, 3 outcome"
            " unknown, 4 conflict with a concurrent change"
        ],
        examples=["flip apply changed.json", "flip apply changed.json --yes --json"],
    )
    _add_file(parser)
    add_node(parser)
    add_answers(parser)
    parser.set_defaults(run=run)


def _add_diff(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "diff",
        help="preview the effect of applying a configuration file",
        description="Show how FILE differs from the committed configuration and which resources"
        " would move or be released, even briefly, without changing anything. Runs the same checks"
        " on all hosts as 'flip apply', including new health checks,"
        " and exits with status 1 if they would refuse the change.",
        examples=["flip diff changed.json"],
    )
    _add_file(parser)
    add_node(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=run, dry_run=True, force=False)


def _add_config(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "config",
        help="show or save the committed configuration",
        description="Print the committed cluster-wide settings as JSON. The output can include"
        " the cluster key. It omits node-local settings, such as witness.",
        examples=["flip config --save", "flip config --history"],
    )
    add_node(parser)
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument("--revision", metavar="N", type=int, help="show revision N")
    selection.add_argument(
        "--history", action="store_true", help="list recent revisions and their changes"
    )
    selection.add_argument(
        "--schema", action="store_true", help="print the JSON Schema for editors; needs no node"
    )
    selection.add_argument(
        "--save",
        action="store_true",
        help="update this host's file, keeping its node-local settings, comments and a backup",
    )
    parser.add_argument("--dry-run", action="store_true", help="with --save: only show the changes")
    parser.add_argument(
        "--force", action="store_true", help="with --save: drop edits that are not committed"
    )
    parser.set_defaults(run=show)


def _add_file(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file",
        metavar="FILE",
        nargs="?",
        help="new configuration, or - for standard input (default: the file of -c)",
    )


def run(args: argparse.Namespace) -> int:
    """Run ``flip apply``, or ``flip diff``, which is the same as a dry run."""
    path = args.file or args.config
    if path is None:
        example = f"flip {args.command} changed.json"
        return invalid(args.command, f"specify a configuration file: {example}")
    # Loading has put the key into "key", so the path of its file is not sent.
    file = {name: value for name, value in load_json(path).items() if name != "key_file"}
    if args.config is None and ("id" in file or "control" in file):
        args.config = path  # the file identifies the node to contact
    is_consumed = path == "-" or not os.path.isfile(path)  # a pipe can be read only once
    if args.socket is None and args.config == path and is_consumed:
        args.socket = socket_in_settings(path, file, args.id)
    return propose(args, file)


def add_answers(parser: argparse.ArgumentParser, *, with_json: bool = True) -> None:
    """Add the options shared by all commands that change the configuration."""
    parser.add_argument("--dry-run", action="store_true", help="only show the changes")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument("--force", action="store_true", help="commit even if the checks object")
    if with_json:
        parser.add_argument("--json", action="store_true", help="commit without asking; print JSON")


def propose(
    args: argparse.Namespace, file: Any, seen: str | None = None, *, last: bool = True
) -> int:
    """Show the changes in `file`, ask for confirmation, commit, and return the exit status.

    :param seen: the node's token for the configuration that `file` was derived from, so that
        concurrent changes are not overwritten.
    :param last: whether this is the final attempt; if not, the caller retries after a conflict.
    """
    answer = preview_and_commit(args, "apply", {"file": file}, seen)
    if answer is None:
        return REFUSED
    if answer["outcome"] == "overtaken" and not last:
        if not args.json:
            print("Conflict with a concurrent change; retrying. Updated diff:")
        return OVERTAKEN
    return report_outcome(args, answer)


def preview_and_commit(
    args: argparse.Namespace, name: str, change: dict[str, Any], seen: str | None = None
) -> dict[str, Any] | None:
    """Send the request `name` as a dry run and, once that is confirmed, for real.

    :returns: the last response; None if the change was refused or declined, which is reported.
    """
    path = control_socket(args)
    request = change | {"force": args.force, "timeout": REQUEST_TIMEOUT}
    answer: dict[str, Any] = client.request(path, name, dry=True, seen=seen, **request)
    _print_preview(args, answer)
    if answer.get("refusals") and not args.force:
        _print_refusal(args, answer)
        return None
    if not args.dry_run and answer["outcome"] == "not asked":
        if not (args.yes or args.json or _confirmed(args.command)):
            print("Nothing was changed.", file=sys.stderr)
            return None
        answer = _commit(args, path, name, request, preview=answer)
    return answer


def _commit(
    args: argparse.Namespace,
    path: Path,
    name: str,
    request: dict[str, Any],
    preview: dict[str, Any],
) -> Any:
    """Send the real request, which the node may postpone, and return the response."""
    on_progress = partial(print_wait, args.command)
    try:  # with the token of the preview, so that only what was shown can be committed
        return client.request(path, name, seen=preview["seen"], on_progress=on_progress, **request)
    except ControlUnavailable as error:
        print(f"flip {args.command}: {error}", file=sys.stderr)
        return preview | {"outcome": "unheard"}
    except RequestRefused as error:
        if args.json:
            print(json.dumps(preview | {"refusals": [str(error)]}, indent=2))
        raise
    except KeyboardInterrupt:
        print_interruption(args.command)
        raise


def _print_preview(args: argparse.Namespace, answer: dict[str, Any]) -> None:
    """Print the result of a dry run: the changes, overridden refusals and ignored settings."""
    if not args.json and answer["outcome"] in ("in force", "not asked"):
        _describe(answer)
        if args.force:
            for reason in answer.get("refusals", ()):
                print(f"forced: {escape_line(reason)}")
    for name in answer.get("ignored", ()):
        print(f"flip {args.command}: {IGNORED.format(name)}", file=sys.stderr)


def _print_refusal(args: argparse.Namespace, answer: dict[str, Any]) -> None:
    if args.json:
        print(json.dumps(answer, indent=2))
    print(f"flip {args.command}: the change is refused:", file=sys.stderr)
    for reason in answer["refusals"]:
        print(f"  {escape_line(reason)}", file=sys.stderr)
    print(f"Nothing was changed. {ADVICE[answer['risks_two_owners']]}", file=sys.stderr)


def report_outcome(args: argparse.Namespace, answer: dict[str, Any]) -> int:
    """Print the outcome of a change and return the exit status."""
    if args.json:
        print(json.dumps(answer, indent=2))
    elif answer["outcome"] == "unchanged" and not answer.get("missing"):
        print("Nothing was changed: no majority accepted the change in time. Try again.")
    elif answer["outcome"] in OUTCOMES:
        missing = ", ".join(answer.get("missing", ())) or "none"
        again = {"revert": AGAIN_REVERTED, "edit": AGAIN_EDITED}.get(args.command, AGAIN)
        fields = answer | {"missing": missing, "again": again}
        print(OUTCOMES[answer["outcome"]].format(**fields))
        for line in missing_votes(answer):
            print(line)
    statuses = {
        "unchanged": REFUSED,
        "unknown": UNKNOWN,
        "unheard": UNKNOWN,
        "overtaken": OVERTAKEN,
    }
    return statuses.get(answer["outcome"], 0)


def _print_configuration(file: dict[str, Any]) -> None:
    lines = json.dumps(file, indent=2, ensure_ascii=False).split("\n")
    text = "\n".join(map(printable, lines))  # JSON's own escapes, so that it can be applied again
    if "key" in file:
        print_secret(text)
        return
    destinations = alert.alert(file, Path())
    if not (destinations and (paths := alert.inline_secrets(destinations))):
        print(text)
        return
    print_secret(text)
    for path in paths:
        print(f"# {place(path)} is a secret; remove it before you share this", file=sys.stderr)


def show(args: argparse.Namespace) -> int:
    """Run ``flip config``."""
    if args.save:
        return save_config(args)
    if args.force or args.dry_run:
        return invalid("config", "--force and --dry-run can be used only with --save")
    if args.schema:
        print(schema_text())
        return 0
    if args.history:
        return _print_history(
            client.request(control_socket(args), "revisions", timeout=REQUEST_TIMEOUT)
        )
    if args.revision is not None:
        file = earlier(args, args.revision)
    else:
        answer = client.request(control_socket(args), "config")
        file = answer["file"]
        number = answer["revision"]
        if answer["key_file"]:  # omit the key, so that the output can go into version control
            without_key = {name: value for name, value in file.items() if name != "key"}
            file = {"key_file": answer["key_file"]} | without_key
        no_revision = "no revision yet: each node uses its own file"
        print(f"# revision {number}" if number else f"# {no_revision}", file=sys.stderr)
    _print_configuration(file)
    return 0


def earlier(args: argparse.Namespace, number: int) -> dict[str, Any]:
    """Return the configuration of revision `number` from the node's history."""
    answer = client.request(
        control_socket(args), "revisions", number=number, timeout=REQUEST_TIMEOUT
    )
    file: dict[str, Any] = answer["file"]
    return file


def _print_history(revisions: list[dict[str, Any]]) -> int:
    for revision in revisions:
        recorded = when(revision["time"], "%Y-%m-%d %H:%M:%S")
        heading = f"{revision['number']:>4}  {recorded}"
        changes = revision["changes"] or ["no changes"]
        for change in changes[:SUMMED_UP]:
            print(f"{heading}  {escape_line(change)}")
            heading = " " * len(heading)
        if len(changes) > SUMMED_UP:
            print(f"{heading}  and more; see 'flip config --revision {revision['number']}'")
    if not revisions:
        print("No revision yet: each node uses its own file.", file=sys.stderr)
    return 0


def _describe(answer: dict[str, Any]) -> None:
    """Print the changed settings, the warnings, and the resources that would move."""
    for change in answer["changes"]:
        print(escape_line(change))
    for note in answer.get("notes", ()):
        print(escape_line(note))
    for warning in answer.get("doubts", ()):
        print(f"warning: {escape_line(warning)}")
    releases = release_lines(answer["releases"])
    for line in (*move_lines(answer["moves"]), *releases):
        print(escape_line(line))
    for name in answer["uncertain"]:
        causes = "timing, a silent node or a hook that has failed"
        print(f"{escape_line(name)}: the owners may differ; they depend on {causes}")
    if not answer["moves"] and not releases:
        print("No data point moves.")


def _confirmed(command: str) -> bool:
    if sys.stdin is None or not sys.stdin.isatty():
        print(f"flip {command}: standard input is not a terminal; use --yes", file=sys.stderr)
        return False
    try:
        return input("Apply this change to all nodes? [y/N] ").strip().lower() in ("y", "yes")
    except EOFError:
        return False
