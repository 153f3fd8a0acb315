"""``flip apply`` and ``flip config``: what all servers go by, changed and shown by one of them."""

from __future__ import annotations

import argparse
import json
import sys
from typing import Any

from flip.cli.arguments import BAD_CONFIGURATION, add_node, control_socket, load_json
from flip.cli.page import when
from flip.errors import ControlUnavailable
from flip.escaping import escape_line

REFUSED, UNKNOWN, OVERTAKEN = 1, 3, 4
SUMMED_UP = 4  # changes of a revision, in its line
PATIENCE = 120.0  # seconds: who is silent is asked again and again
OUTCOMES = {
    "decided": "In force: revision {revision}. Servers that are away take it when they are back.",
    "in force": "This is in force already.",
    "unchanged": "Nothing has changed: too few servers answered ({missing} missing).",
    "unknown": "Not known yet: the servers may still decide it ({missing} missing). {again}",
    "unheard": "Not known yet: this server has ended before it could say. {again}",
    "overtaken": "Nothing was done: somebody else has just changed it, too. The same command shows"
    " what it changes now.",
}
IGNORED = "warning: {} is node-local and is not applied; set it in each node's file and reload"
AGAIN = "Ask again with the same command, here or on another server."
AGAIN_REVERTED = "'flip config --history' tells, here or on another server."  # not the same again
WITHOUT_VOTE = (
    "{}: its state directory is a new one, so it has no vote until most of the others are there and"
    " have given it one."
)


def add(subparsers: Any) -> None:
    parser = subparsers.add_parser(
        "apply",
        help="have all servers go by a changed file",
        description="Ask a running node to have all servers of the cluster go by FILE. First it"
        " shows what that changes, and what moves. Whatever the change does not concern never"
        " notices it; nothing is restarted. For the first change of a cluster all of its servers"
        " have to be there; from then on a majority decides.",
        epilog="exit status: 0 in force, 1 refused or unchanged, 2 a bad file, 3 not known yet,"
        " 4 somebody else was faster",
    )
    _add_file(parser)
    add_node(parser)
    add_answers(parser)
    parser.set_defaults(run=run)
    parser = subparsers.add_parser(
        "diff",
        help="show what a changed file would change",
        description="Show in what FILE differs from what all servers go by, and what would move:"
        " 'flip apply FILE' without the change. It runs the same checks on all hosts, and exits"
        " with 1 if they would refuse it.",
    )
    _add_file(parser)
    add_node(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=run, dry_run=True, force=False)
    parser = subparsers.add_parser(
        "config",
        help="show the file that all servers go by",
        description="Show the settings that all servers share, as they are in force.",
    )
    add_node(parser)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--revision", metavar="N", type=int, help="as they were in revision N")
    which.add_argument(
        "--history", action="store_true", help="list the last revisions, and what each has changed"
    )
    parser.set_defaults(run=show)


def _add_file(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file", metavar="FILE", nargs="?", help="the changed file (default: that of -c)"
    )


def run(args: argparse.Namespace) -> int:
    changed = args.file or args.config
    if changed is None:
        example = f"flip {args.command} changed.json"
        print(f"flip {args.command}: name the changed file: {example}", file=sys.stderr)
        return BAD_CONFIGURATION
    file = {name: value for name, value in load_json(changed).items() if name != "key_file"}
    if args.config is None and args.socket is None and ("id" in file or "control" in file):
        args.config = changed  # it says which node is asked
    return propose(args, file)


def add_answers(parser: argparse.ArgumentParser) -> None:
    """Add what a script says in advance."""
    parser.add_argument("--dry-run", action="store_true", help="only show what it changes")
    parser.add_argument("--yes", action="store_true", help="do not ask")
    parser.add_argument(
        "--force", action="store_true", help="commit it even if the checks predict an outage"
    )
    parser.add_argument("--json", action="store_true", help="print JSON; asks nothing")


def propose(
    args: argparse.Namespace, file: Any, seen: str | None = None, *, last: bool = True
) -> int:
    """Show what a file changes, ask, and have all servers go by it.

    :param seen: names the file in force that it was made of, in the node's own words: what others
        have changed since is not undone.
    :param last: whether no other try follows if somebody else comes in between.
    """
    from flip.control.client import request

    path = control_socket(args)
    ask = {"file": file, "force": args.force, "timeout": PATIENCE}
    answer = request(path, "apply", dry=True, seen=seen, **ask)
    if not args.json and answer["outcome"] in ("in force", "not asked"):
        _describe(answer)
        for reason in answer.get("refusals", ()) if args.force else ():
            print(f"forced: {escape_line(reason)}")
    for name in answer.get("ignored", ()):
        print(f"flip {args.command}: {IGNORED.format(name)}", file=sys.stderr)
    if answer.get("refusals") and not args.force:
        return _refuse(args, answer)
    if not args.dry_run and answer["outcome"] == "not asked":
        if not (args.yes or args.json or _agreed(args.command)):
            print("Nothing was done.", file=sys.stderr)
            return REFUSED
        try:
            answer = request(path, "apply", seen=answer.get("seen"), **ask)
        except ControlUnavailable as error:
            print(f"flip {args.command}: {error}", file=sys.stderr)
            answer["outcome"] = "unheard"
    if answer["outcome"] == "overtaken" and not last:
        if not args.json:
            print("Somebody else has just changed it, too. By now this means:")
        return OVERTAKEN
    return told(args, answer)


def _refuse(args: argparse.Namespace, answer: dict[str, Any]) -> int:
    if args.json:
        print(json.dumps(answer, indent=2))
    print(f"flip {args.command}: the change is refused:", file=sys.stderr)
    for reason in answer["refusals"]:
        print(f"  {escape_line(reason)}", file=sys.stderr)
    print("Nothing was changed. Correct it, or commit it with --force.", file=sys.stderr)
    return REFUSED


def told(args: argparse.Namespace, answer: dict[str, Any]) -> int:
    """Say what came of a change; returns the exit status."""
    if args.json:
        print(json.dumps(answer, indent=2))
    elif answer["outcome"] in OUTCOMES:
        missing = ", ".join(answer.get("missing", ())) or "nobody"
        again = AGAIN if args.command != "revert" else AGAIN_REVERTED
        words = answer | {"missing": missing, "again": again}
        print(OUTCOMES[answer["outcome"]].format(**words))
        _explain(answer)
    statuses = {
        "unchanged": REFUSED, "unknown": UNKNOWN, "unheard": UNKNOWN, "overtaken": OVERTAKEN
    }  # fmt: skip
    return statuses.get(answer["outcome"], 0)


def _explain(answer: dict[str, Any]) -> None:
    """Say why votes are missing, and what to do."""
    complaints: dict[str, str] = answer.get("complaints", {})
    silent = []
    for id in answer.get("missing", ()):
        if id in complaints:
            print(f"{id}: {complaints[id]}")
        elif id in answer.get("without_vote", ()):
            print(WITHOUT_VOTE.format(id))
        else:
            silent.append(id)
    if silent and answer["outcome"] == "unchanged":
        ids = " ".join(silent)
        print(f"Only if they are off for good: 'flip confirm-down {ids}', then this again.")


def show(args: argparse.Namespace) -> int:
    from flip.config.locations import printable
    from flip.control.client import request

    if args.history:
        return _list(request(control_socket(args), "revisions", timeout=PATIENCE))
    if args.revision is not None:
        file = earlier(args, args.revision)
    else:
        answer = request(control_socket(args), "config")
        file, number = answer["file"], answer["revision"]
        if answer.get("key_file"):  # the output is then fit for version control, too
            file = {"key_file": answer["key_file"]} | {k: v for k, v in file.items() if k != "key"}
        own = "no revision yet: each server goes by its own file"
        print(f"# revision {number}" if number else f"# {own}", file=sys.stderr)
    for line in json.dumps(file, indent=2, ensure_ascii=False).split("\n"):
        print(printable(line))  # JSON's own escapes, so that the output can be applied again
    return 0


def earlier(args: argparse.Namespace, number: int) -> dict[str, Any]:
    """The file that was in force with a revision, as the node remembers it."""
    from flip.control.client import request

    answer = request(control_socket(args), "revisions", number=number, timeout=PATIENCE)
    file: dict[str, Any] = answer["file"]
    return file


def _list(revisions: list[dict[str, Any]]) -> int:
    from flip.log import few

    for one in revisions:
        learnt = when(one["time"], "%Y-%m-%d %H:%M:%S")
        changes = escape_line(few(one["changes"], SUMMED_UP))
        print(f"{one['number']:>4}  {learnt}  {changes or 'nothing'}")
    if not revisions:
        print("No revision yet: each server goes by its own file.", file=sys.stderr)
    return 0


def _describe(answer: dict[str, Any]) -> None:
    from flip.log import few

    for change in answer["changes"]:
        print(escape_line(change))
    for doubt in answer.get("doubts", ()):
        print(f"warning: {escape_line(doubt)}")
    ways: dict[tuple[str, str | None, str | None], list[str]] = {}
    for one in answer["moves"]:
        ways.setdefault((one["system"], one["source"], one["target"]), []).append(one["datum"])
    for (system, source, target), data in ways.items():
        way = f"{source or 'nobody'} to {target or 'nobody'}"
        print(f"{system}: {escape_line(few(data, 5))} ({len(data)}): from {way}")
    if not answer["moves"]:
        print("No data point moves.")


def _agreed(command: str) -> bool:
    if sys.stdin is None or not sys.stdin.isatty():
        print(f"flip {command}: say --yes where nobody can be asked", file=sys.stderr)
        return False
    try:
        return input("Apply this to all servers? [y/N] ").strip().lower() in ("y", "yes")
    except EOFError:
        return False
