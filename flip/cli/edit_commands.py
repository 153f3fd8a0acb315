"""``flip data``, ``flip server`` and ``flip revert``: small changes of what all servers go by."""

from __future__ import annotations

import argparse
import copy
import sys
from collections.abc import Callable, Collection
from typing import Any

from flip.cli.apply import OVERTAKEN, add_answers, earlier, propose
from flip.cli.arguments import BAD_CONFIGURATION, add_node, control_socket
from flip.config.locations import meant, shown
from flip.config.partial import listed

TRIES = 10  # where many change something at the same time
PORT = 2200  # of a server, where nobody says otherwise

File = dict[str, Any]
Amend = Callable[[argparse.Namespace, File], str | None]


def add(subparsers: Any) -> None:
    data = _group(subparsers, "data", "add data points, or take them away")
    for name, amend, help in (
        ("add", _add_data, "have data points served"),
        ("remove", _remove_data, "have them let go of"),
    ):
        parser = _command(data, name, help, amend)
        parser.add_argument("system", metavar="SYSTEM")
        parser.add_argument("data", metavar="DATUM", nargs="+")
    server = _group(subparsers, "server", "add a server, or take one out")
    add_server(_command(server, "add", "let a server come in when it runs", with_server))
    parser = _command(server, "remove", "have a server let go of all, and leave", _remove_server)
    parser.add_argument("server", metavar="ID")
    parser = _command(subparsers, "revert", "go back to an earlier file", None)
    parser.add_argument(
        "revision",
        metavar="N",
        nargs="?",
        type=int,
        help="that of revision N of 'flip config --history' (default: the one before the last"
        " change)",
    )


def add_server(parser: argparse.ArgumentParser, *, known: bool = False) -> None:
    """Add what says which server is meant.

    :param known: whether the id may be enough.
    """
    parser.add_argument("server", metavar="ID")
    parser.add_argument("ip", metavar="IP", nargs="?" if known else None)
    parser.add_argument("--port", type=int, default=PORT, help="of its gossip (2200)")
    parser.add_argument(
        "--systems", metavar="NAME[,NAME]", default="", help="what it may serve (nothing: a voter)"
    )


def _group(subparsers: Any, name: str, help: str) -> Any:
    parser = subparsers.add_parser(name, help=help, description=f"{help.capitalize()}.")
    parser.set_defaults(run=lambda _: parser.print_help() or BAD_CONFIGURATION)
    return parser.add_subparsers(metavar="COMMAND")


def _command(subparsers: Any, name: str, help: str, amend: Amend | None) -> argparse.ArgumentParser:
    parser: argparse.ArgumentParser = subparsers.add_parser(
        name,
        help=help,
        description=f"{help.capitalize()}, on all servers, as 'flip apply' does with a file.",
    )
    add_node(parser)
    add_answers(parser)
    parser.set_defaults(run=lambda args: _repeat(args, amend))
    return parser


def _repeat(args: argparse.Namespace, amend: Amend | None) -> int:
    """What one more or less comes to depends on what others have just changed: look again."""
    for _ in range(TRIES - 1 if args.yes and amend is not None else 0):
        status = _run(args, amend, last=False)
        if status != OVERTAKEN:
            return status
    return _run(args, amend, last=True)


def _run(args: argparse.Namespace, amend: Amend | None, *, last: bool) -> int:
    from flip.control.client import request

    answer = request(control_socket(args), "config")
    file: File = copy.deepcopy(answer["file"])
    complaint = _revert(args, file, answer["former"]) if amend is None else amend(args, file)
    if complaint:
        print(f"flip {args.command}: {complaint}", file=sys.stderr)
        return BAD_CONFIGURATION
    status = propose(args, file, answer.get("seen"), last=last)
    if amend is with_server and status == 0 and not (args.dry_run or args.json):
        print(f"'flip invite {args.server}' prints what it needs to start.")
    return status


def _revert(args: argparse.Namespace, file: File, former: File | None) -> str | None:
    """Have a file say what an earlier one said; an old key may have been changed for a reason."""
    if args.revision is not None:
        former = earlier(args, args.revision)
    if former is None:
        return (
            "this server does not know the file before: 'flip config --history' has what it knows"
        )
    key = file["key"]
    if former["key"] != key:
        print("The key stays as it is now.", file=sys.stderr)
    file.clear()
    file.update(former | {"key": key})
    return None


def _system(args: argparse.Namespace, file: File) -> tuple[list[Any], str | None]:
    """The data of the system that is named, or what is wrong."""
    systems = file.get("cluster", {}).get("system", {})
    if args.system not in systems:
        return [], f"there is no system {shown(args.system)}{meant(args.system, systems)}"
    data: list[Any] = systems[args.system]["data"]
    return data, None


def _add_data(args: argparse.Namespace, file: File) -> str | None:
    from flip.config.points import id_of

    data, complaint = _system(args, file)
    known = set(map(id_of, data))
    data += [one for one in dict.fromkeys(args.data) if one not in known]
    return complaint


def _remove_data(args: argparse.Namespace, file: File) -> str | None:
    from flip.config.points import id_of

    data, complaint = _system(args, file)
    known = {*map(id_of, data)}
    for datum in args.data:
        if datum not in known and not complaint:
            _note_missing(args, f"data point of {args.system}", datum, known)
    data[:] = [one for one in data if id_of(one) not in args.data]
    return complaint


def with_server(args: argparse.Namespace, file: File) -> str | None:
    """Have a file name the server that the arguments say; returns what is wrong."""
    wanted: File = {"ip": args.ip, "port": args.port}
    if args.systems:
        wanted["systems"] = args.systems.split(",")
    count = len(file["servers"])
    known = file["servers"].setdefault(args.server, wanted)
    _recount(file, count)
    if _described(known) == _described(wanted):
        return None
    return (
        f"there is a server {shown(args.server)} already, {_described(known)}, not"
        f" {_described(wanted)}. To change it: 'flip config > FILE', edit that, 'flip apply FILE'"
    )


def _recount(file: File, count: int) -> None:
    """Keep a quorum that is a majority one.

    :param count: how many servers there were.
    """
    if file.get("quorum") == count // 2 + 1:
        file["quorum"] = len(file["servers"]) // 2 + 1


def _described(server: File) -> str:
    """What tells a server from another one of its name."""
    systems = ", ".join(sorted(listed(server))) or "no systems"
    return f"{server['ip']} port {server['port']} with {systems}"


def _remove_server(args: argparse.Namespace, file: File) -> str | None:
    count = len(file["servers"])
    if file["servers"].pop(args.server, None) is None:
        _note_missing(args, "server", args.server, file["servers"])
    _recount(file, count)
    return None


def _note_missing(args: argparse.Namespace, what: str, name: str, known: Collection[str]) -> None:
    """What is gone already is no error, or nobody could say it twice; but it may be a slip."""
    text = f"flip {args.command}: there is no {what} {shown(name)}{meant(name, known)}"
    print(text, file=sys.stderr)
