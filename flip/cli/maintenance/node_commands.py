"""``flip reload``, ``drain``, ``pause`` and the other commands that are one request to a node.

`ORDERS` describes each command. Its name is also that of the request, which
`flip/control/commands.py` or the daemon carries out.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from flip.cli.arguments import add_node, control_socket, duration
from flip.cli.help_text import add_command
from flip.cli.maintenance.drain_wait import advise_waiting, wait_for_drain, warn_of_obstacle
from flip.cli.page import lasted
from flip.cli.progress import print_interruption, print_wait
from flip.control import client

REQUEST = ("system", "datum", "force", "seconds")  # the arguments that are sent to the node
_NOT_SAVED = 1  # exit status, with the warning `FORGOTTEN`
NOT_OWNER = (
    "Warning: this node serves none of that. The owner still reacts to failures; to prevent that,"
    " run the command there."
)
FORGOTTEN = (
    "Warning: the node cannot write to its state directory, so a restart may undo this change."
    " See 'flip status' for the cause, fix it, and run this command again."
)


class NodeCommand(NamedTuple):
    """A command that sends its arguments to the node as a single request.

    :ivar done: the success message; a format string that may refer to the arguments and `scope`.
    :ivar arguments: adds the command's own arguments to its parser.
    :ivar lasts: whether the change should survive a restart; the response is False if it may not.
    :ivar formatter: formats the response for printing; replaces `done`.
    :ivar timeout: request timeout in seconds.
    :ivar examples: command lines for the help.
    :ivar may_wait: whether the node may postpone the request, and report its progress.
    """

    help: str
    description: str
    done: str
    arguments: Callable[[argparse.ArgumentParser], None]
    lasts: bool = False
    formatter: Callable[[Any], str] | None = None
    timeout: float = 5.0
    examples: tuple[str, ...] = ()
    may_wait: bool = False


def _format_changes(changed: list[str]) -> str:
    if not changed:
        return "The file has no new changes."
    return "\n".join(("Reloaded:", *(f"  {change}" for change in changed)))


def _add_no_arguments(parser: argparse.ArgumentParser) -> None:
    """Add no arguments."""


def _add_system(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "system", nargs="?", metavar="SYSTEM", help="only this system (default: all systems)"
    )


def _add_drain_arguments(parser: argparse.ArgumentParser) -> None:
    _add_system(parser)
    parser.add_argument(
        "--wait",
        action="store_true",
        help="wait until the resources have left this node, other nodes serve them, and any"
        " connection draining has ended; the exit status is 5 if that fails, and 3 if the result is"
        " unknown",
    )


def _add_pause_arguments(parser: argparse.ArgumentParser) -> None:
    _add_system(parser)
    parser.add_argument(
        "--for",
        dest="seconds",
        type=duration,
        metavar="TIME",
        help="end the pause after this time, such as 90s, 30m or 2h (default: 1h)",
    )


def _format_pause(answer: dict[str, Any]) -> str:
    names = ", ".join(answer["systems"])
    time = lasted(answer["seconds"])
    note = "" if answer["serves"] else f"\n{NOT_OWNER}"
    return f"Paused on this node for {time}, or until 'flip resume': {names}.{note}"


def _format_resume(names: list[str]) -> str:
    return f"Resumed on this node: {', '.join(names)}." if names else "There was no such pause."


def _format_test(receivers: list[str]) -> str:
    return f"Sent a test: {', '.join(receivers)}. Check that the message arrives."


def _add_release_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--force",
        action="store_true",
        help="confirm that the resource is no longer active on this node (required)",
    )
    parser.add_argument("system", metavar="SYSTEM", help="name of the system")
    parser.add_argument("datum", metavar="DATA_POINT", help="the data point to release")


# The commands, by name. `done` is empty in those that have a `formatter`.
ORDERS = {
    "reload": NodeCommand(
        help="commit the edits in a node's configuration file",
        description="Commit the edits made to the node's file since the node last accepted it, and"
        " activate its node-local settings. Exit status 0 means that the edits are committed. If"
        " they conflict with a change made in the cluster, or would cause an outage, nothing"
        " changes.",
        done="",
        arguments=_add_no_arguments,
        formatter=_format_changes,
        timeout=120.0,
        examples=("flip reload",),
        may_wait=True,
    ),
    "retry": NodeCommand(
        help="retry a node's failed hooks immediately",
        description="Retry a running node's failed hooks immediately, and make the node eligible"
        " again for systems that it gave up after repeated failures. This also ends flap damping,"
        " the stay on an overloaded service, and the penalty for a failing on_acquire.",
        done="The node is retrying; see 'flip status' for the result.",
        arguments=_add_system,
        examples=("flip retry", "flip retry ip"),
    ),
    "drain": NodeCommand(
        help="move a node's resources to other nodes",
        description="Hand over a running node's resources to other nodes, releasing each one"
        " before its next owner acquires it. The node gets no resources until 'flip undrain', even"
        " after a restart. Without a system, this includes systems that are added later. A drained"
        " node still votes, and serves resources if no other node can.",
        done="The node is drained{scope}; 'flip status' shows what it still holds.",
        arguments=_add_drain_arguments,
        lasts=True,
        examples=("flip drain", "flip drain --wait", "flip drain ip --id web1"),
    ),
    "undrain": NodeCommand(
        help="return a drained node to service, or trigger failback",
        description="Make a running node eligible for resources again: after 'flip drain', or"
        " after it was down or unhealthy and is waiting because of the failback setting.",
        done="The node is no longer drained{scope}; 'flip status' shows what it acquires.",
        arguments=_add_system,
        lasts=True,
        examples=("flip undrain", "flip undrain ip --id web1"),
    ),
    "pause": NodeCommand(
        help="stop reacting to the health of a node's services",
        description="Let you stop or restart a service by hand. The node keeps its last health"
        " results, and neither restarts nor moves anything because of health checks, verify or"
        " failed units. It still maintains VIPs. Node failures, link state, role checks and leases"
        " work as always. The pause is a WARNING, and survives 'flip restart'.",
        done="",
        arguments=_add_pause_arguments,
        formatter=_format_pause,
        examples=("flip pause", "flip pause db --for 30m"),
    ),
    "resume": NodeCommand(
        help="end a pause",
        description="End 'flip pause' on a node. Only new health results count, so start the"
        " service first.",
        done="",
        arguments=_add_system,
        formatter=_format_resume,
        examples=("flip resume", "flip resume db"),
    ),
    "release": NodeCommand(
        help="force-release a resource whose down hook keeps failing",
        description="A node keeps its claim on a data point until the down hook succeeds, and no"
        " other node can acquire it in the meantime. If the hook never succeeds, first make sure"
        " that the resource is no longer active on the node, then use this command to drop the"
        " claim.",
        done="{system}: {datum} is no longer claimed by this node.",
        arguments=_add_release_arguments,
        examples=("flip release --force ip 192.0.2.10",),
    ),
    "force-start": NodeCommand(
        help="start a restored cluster despite an unsafe set-up",
        description="Let a running node without state serve, although it has an unsafe set-up that"
        " no peer runs. Peers with the same set-up follow. The alarm unsafe-setup remains until you"
        " correct it.",
        done="The node starts with its unsafe set-up; see 'flip status'.",
        arguments=_add_no_arguments,
        examples=("flip force-start",),
    ),
    "test-notify": NodeCommand(
        help="send a test to a node's alert destinations and notify programs",
        description="Have a running node send a test to each destination of 'alert' and to each"
        " notify program, as its own user and in its sandbox, and wait for them. The exit status"
        " is 1 if one fails, or if the node has none.",
        done="",
        arguments=_add_no_arguments,
        formatter=_format_test,
        timeout=120.0,
        examples=("flip test-notify",),
    ),
}


def add(subparsers: Any) -> None:
    for name, command in ORDERS.items():
        parser = add_command(
            subparsers,
            name,
            help=command.help,
            description=command.description,
            examples=command.examples,
        )
        add_node(parser)
        command.arguments(parser)
        parser.set_defaults(run=partial(run, name))


def run(name: str, args: argparse.Namespace) -> int:
    command = ORDERS[name]
    given = vars(args)  # a dict, because each command has only some of the options
    arguments = {key: given[key] for key in REQUEST if given.get(key) is not None}
    if command.may_wait:
        arguments["on_progress"] = partial(print_wait, name)
    path = control_socket(args)
    try:
        answer = client.request(path, name, timeout=command.timeout, **arguments)
    except KeyboardInterrupt:
        if command.may_wait:
            print_interruption(name)
        raise
    scope = f" for {args.system}" if given.get("system") else ""
    if command.formatter:
        print(command.formatter(answer))
    else:
        print(command.done.format(**given, scope=scope))
    may_be_lost = command.lasts and not answer  # the node could not store the change
    if may_be_lost:
        print(FORGOTTEN, file=sys.stderr)
        return _NOT_SAVED
    if given.get("wait"):
        return wait_for_drain(path, args.system)
    if name == "drain":
        warn_of_obstacle(path, args.system)
        advise_waiting(path, args.system)
    return 0
