"""``flip data``, ``server`` and ``revert``: edit the cluster configuration without a file.

Each command fetches the committed configuration from a node, edits a copy, and commits that through
`apply.propose`.
"""

from __future__ import annotations

import argparse
import copy
import sys
from collections.abc import Callable, Collection, Mapping
from typing import Any

from flip.base.escaping import escape_line
from flip.cli.arguments import add_node, control_socket, invalid
from flip.cli.changes.apply import OVERTAKEN, add_answers, earlier, propose
from flip.cli.help_text import add_command
from flip.config.locations import not_a_system, shown, suggestion
from flip.config.sections.points import id_of
from flip.config.settings import PORT
from flip.config.validation.partial import listed
from flip.control import client
from flip.errors import BAD_CONFIGURATION, FlipError
lazy from flip.config.changes.disabled import flags_of, with_flags
lazy from flip.config.changes.server_references import restricted

TRIES = 10  # attempts when concurrent changes conflict

File = dict[str, Any]  # the JSON value of the cluster configuration
# An edit: changes the file in place, and returns an error message or None.
Amend = Callable[[argparse.Namespace, File], str | None]


def add(subparsers: Any) -> None:
    _add_data_commands(subparsers)
    _add_server_commands(subparsers)
    _add_revert_command(subparsers)


def _add_data_commands(subparsers: Any) -> None:
    add_example = "flip data add ip 192.0.2.10"
    remove_example = "flip data remove ip 192.0.2.10"
    data = _add_command_group(
        subparsers, "data", "add or remove data points", [add_example, remove_example]
    )
    for name, amend, help, example in (
        ("add", _add_data, "add data points to a system", add_example),
        (
            "remove",
            _remove_data,
            "release data points and remove them from a system",
            remove_example,
        ),
    ):
        parser = _add_edit_command(data, name, help, amend, [example])
        parser.add_argument("system", metavar="SYSTEM", help="name of the system")
        parser.add_argument("data", metavar="DATA_POINT", nargs="+", help="such as a virtual IP")


def _add_server_commands(subparsers: Any) -> None:
    add_example = "flip server add web4 192.0.2.4 --systems ip"
    remove_example = "flip server remove web4"
    server = _add_command_group(
        subparsers, "server", "add or remove a server", [add_example, remove_example]
    )
    parser = _add_edit_command(
        server, "add", "add a server, which joins when it starts", with_server, [add_example]
    )
    add_server(parser)
    parser = _add_edit_command(
        server,
        "remove",
        "release a server's resources and remove it",
        _remove_server,
        [remove_example],
    )
    parser.add_argument("server", metavar="ID", help="ID of the server")


def _add_revert_command(subparsers: Any) -> None:
    examples = ["flip revert", "flip revert 7 --dry-run"]
    parser = _add_edit_command(
        subparsers, "revert", "roll back to an earlier revision", None, examples
    )
    parser.add_argument(
        "revision",
        metavar="N",
        nargs="?",
        type=int,
        help="revision number from 'flip config --history' (default: undo the last change)",
    )


def add_server(parser: argparse.ArgumentParser, *, known: bool = False) -> None:
    """Add the arguments that describe a server.

    :param known: whether the address is optional, because the server may already be configured.
    """
    parser.add_argument("server", metavar="ID", help="ID of the server")
    parser.add_argument("ip", metavar="IP", nargs="?" if known else None, help="gossip address")
    parser.add_argument("--port", type=int, default=PORT, help=f"gossip port (default: {PORT})")
    parser.add_argument(
        "--systems",
        metavar="NAME[,NAME]",
        default="",
        help="systems that the server may serve (default: none, which makes it an arbiter)",
    )


def _add_command_group(subparsers: Any, name: str, help: str, examples: list[str]) -> Any:
    """Add a command that only has subcommands, and return the subparsers for these."""
    parser = add_command(
        subparsers, name, help=help, description=f"{help.capitalize()}.", examples=examples
    )

    def print_help(args: argparse.Namespace) -> int:
        parser.print_help()
        return BAD_CONFIGURATION

    parser.set_defaults(run=print_help)
    return parser.add_subparsers(title="commands", metavar="COMMAND")


def _add_edit_command(
    subparsers: Any, name: str, help: str, amend: Amend | None, examples: list[str]
) -> argparse.ArgumentParser:
    """Add a command that commits the edit `amend`; None stands for a revert."""
    parser = add_command(
        subparsers,
        name,
        help=help,
        description=f"{help.capitalize()}. The change is committed on all nodes, as with"
        " 'flip apply'.",
        examples=examples,
    )
    add_node(parser)
    add_answers(parser)
    parser.set_defaults(run=lambda args: _run_with_retries(args, amend))
    return parser


def _run_with_retries(args: argparse.Namespace, amend: Amend | None) -> int:
    """Run an edit; with ``--yes``, retry on the latest configuration after a conflict."""
    can_retry = args.yes and amend is not None  # repeating a revert would undo a different change
    retries = TRIES - 1 if can_retry else 0
    for _ in range(retries):
        status = _run_once(args, amend, last=False)
        if status != OVERTAKEN:
            return status
    return _run_once(args, amend, last=True)


def _run_once(args: argparse.Namespace, amend: Amend | None, *, last: bool) -> int:
    """Fetch, edit and propose the configuration once; `last` is as in `propose`."""
    answer = client.request(control_socket(args), "config")
    file: File = copy.deepcopy(answer["file"])
    problem = _revert(args, file, answer) if amend is None else amend(args, file)
    if problem:
        return invalid(args.command, problem)
    status = propose(args, file, answer["seen"], last=last)
    is_server_add = amend is with_server
    if is_server_add and status == 0 and not (args.dry_run or args.json):
        print(f"'flip invite {args.server}' prints what it needs to start.")
    return status


def _revert(args: argparse.Namespace, file: File, committed: dict[str, Any]) -> str | None:
    """Replace `file` with an earlier revision, except the key and the `disabled` flags.

    The old key may have leaked, and a rollback of settings must not start or stop a service.

    :param committed: the node's response to "config".
    """
    former = committed["former"]  # the previous revision's configuration, if the node has it
    if args.revision is not None:
        former = earlier(args, args.revision)
    if former is None:
        return "this node does not have the previous revision; see 'flip config --history'"
    if former["key"] != file["key"]:
        print("The cluster key is not reverted.", file=sys.stderr)
    former_flags = flags_of(former)
    reverted = _reverted(file, former)
    notes = [
        _not_reverted(name, flag)
        for name, flag in flags_of(reverted).items()
        if bool(flag) != bool(former_flags[name])
    ]
    if notes and reverted == file:
        problem = f"nothing to revert: {'; '.join(notes)}"
        if args.revision is None:
            problem += f". {_advice_on_earlier_change(args, file, committed['revision'])}"
        return problem
    for note in notes:
        print(escape_line(f"{note}."), file=sys.stderr)
    file.clear()
    file.update(reverted)
    return None


def _reverted(file: File, former: File) -> Mapping[str, Any]:
    """Return an earlier configuration with the key and the `disabled` flags of `file`."""
    flags = flags_of(file)
    # A system that returns keeps only `true`, so that it inherits the flag if it was renamed.
    kept = {name: flags.get(name, flag or None) for name, flag in flags_of(former).items()}
    return with_flags(former | {"key": file["key"]}, kept)


def _advice_on_earlier_change(args: argparse.Namespace, file: File, latest: int) -> str:
    """Name the command that undoes the last revertible change up to revision `latest`."""
    for number in reversed(range(1, latest)):
        try:
            former = earlier(args, number)
        except FlipError:  # a revision beyond a gap in the history could undo several changes
            return "For earlier changes, see 'flip config --history' on this node or another"
        if _reverted(file, former) != file:
            return f"To undo the change before that, run 'flip revert {number}'"
    return "There is no earlier change to undo"


def _not_reverted(name: str, disabled: bool | None) -> str:
    state, command = ("disabled", "enable") if disabled else ("enabled", "disable")
    return f"{name} stays {state} until 'flip {command} {name}'"


def _unknown_system(name: str, file: File) -> str | None:
    """Return an error message if `file` has no system with this name."""
    systems = file.get("cluster", {}).get("system", {})
    if name in systems:
        return None
    is_node = name in file["servers"]
    problem = not_a_system(name) if is_node else f"there is no system {shown(name)}"
    return f"{problem}{suggestion(name, systems)}"


def _add_data(args: argparse.Namespace, file: File) -> str | None:
    if problem := _unknown_system(args.system, file):
        return problem
    data = file["cluster"]["system"][args.system]["data"]
    present = set(map(id_of, data))
    data.extend(datum for datum in dict.fromkeys(args.data) if datum not in present)
    return None


def _remove_data(args: argparse.Namespace, file: File) -> str | None:
    if problem := _unknown_system(args.system, file):
        return problem
    data = file["cluster"]["system"][args.system]["data"]
    present = set(map(id_of, data))
    for datum in args.data:
        if datum not in present:
            _note_missing(args, f"data point of {args.system}", datum, present)
    data[:] = [entry for entry in data if id_of(entry) not in args.data]
    return None


def with_server(args: argparse.Namespace, file: File) -> str | None:
    """Add the server given in `args` to `file`; return an error message on conflict."""
    wanted: File = {"ip": args.ip, "port": args.port}
    if args.systems:
        wanted["systems"] = args.systems.split(",")
    former_count = len(file["servers"])
    configured = file["servers"].setdefault(args.server, wanted)
    _adjust_quorum(file, former_count)
    if _described(configured) == _described(wanted):  # just added, or added before
        return None
    return (
        f"server {shown(args.server)} already exists as {_described(configured)}, not"
        f" {_described(wanted)}. To change it, run 'flip edit'"
    )


def _adjust_quorum(file: File, count: int) -> None:
    """Adjust a quorum that was a simple majority to the new number of servers.

    :param count: the number of servers before the edit.
    """
    if file.get("quorum") == count // 2 + 1:
        file["quorum"] = len(file["servers"]) // 2 + 1


def _described(server: File) -> str:
    """Describe a server by its address, port and systems."""
    systems = ", ".join(sorted(listed(server))) or "no systems"
    return f"{server['ip']} port {server['port']} with {systems}"


def _remove_server(args: argparse.Namespace, file: File) -> str | None:
    count = len(file["servers"])
    if file["servers"].pop(args.server, None) is None:
        _note_missing(args, "server", args.server, file["servers"])
    kept = restricted(file, file["servers"])  # without the settings' references to that server
    file.clear()
    file.update(kept)
    _adjust_quorum(file, count)
    return None


def _note_missing(
    args: argparse.Namespace, kind: str, name: str, existing: Collection[str]
) -> None:
    """Warn about an unknown name, which may be a typo. Not an error: removal is idempotent."""
    text = f"flip {args.command}: there is no {kind} {shown(name)}{suggestion(name, existing)}"
    print(text, file=sys.stderr)
