"""``flip retry``, ``drain``, ``undrain`` and ``release``: what one tells a running node to do."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from flip.cli.arguments import add_node, control_socket

REQUEST = ("system", "datum", "force")  # the arguments that are for the node
FORGOTTEN = (
    "But a restart of the node may undo it: its disk takes no writes. flip status says why;"
    " repeat this when that is mended."
)


class NodeCommand(NamedTuple):
    """A command whose arguments are the request.

    :ivar done: printed when the node has obeyed; may name the arguments.
    :ivar lasts: whether the node answers with whether it will know of it after a restart.
    :ivar told: what the node answers, in words; in place of `done`.
    :ivar patience: seconds that the node may take.
    """

    help: str
    description: str
    done: str
    arguments: Callable[[argparse.ArgumentParser], None]
    lasts: bool = False
    told: Callable[[Any], str] | None = None
    patience: float = 5.0


def _changes(changed: list[str]) -> str:
    if not changed:
        return "The file says nothing new."
    return "\n".join(("Reloaded:", *(f"  {one}" for one in changed)))


def _nothing(parser: argparse.ArgumentParser) -> None:
    """It takes no argument of its own."""


def _system(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("system", nargs="?", metavar="SYSTEM", help="only this one (default: all)")


def _claim(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--force",
        action="store_true",
        help="yes, nothing of it is left on this node (without this nothing is done)",
    )
    parser.add_argument("system", metavar="SYSTEM")
    parser.add_argument("datum", metavar="DATUM")


ORDERS = {
    "reload": NodeCommand(
        "commit the edits in a node's file, and activate its node-local settings",
        "Submit what was edited in the node's file since the node last accepted it, and nothing"
        " else. Exit status 0 means that the edits are committed. If they conflict with a change"
        " made in the cluster, or would cause an outage, nothing changes.",
        "",
        _nothing,
        told=_changes,
        patience=120.0,
    ),
    "retry": NodeCommand(
        "let a running node try failed hooks again, now",
        "Let a running node run its failed hooks again now, and be eligible again for the systems"
        " that it gave up.",
        "The node tries again; flip status shows what comes of it.",
        _system,
    ),
    "drain": NodeCommand(
        "let other servers take a node's data, until undrain",
        "Let other servers take a running node's data, one hook after the other, and give it none"
        " until 'flip undrain', over restarts too. A drained node still votes, and serves when no"
        " other server can.",
        "The node is drained; flip status shows what it still holds.",
        _system,
        lasts=True,
    ),
    "undrain": NodeCommand(
        "give data to a node that was drained, or was away (failback)",
        "Let a running node have data again that was drained by 'flip drain', or that was down or"
        " unfit and waits for this because of the setting failback.",
        "The node is drained no more; flip status shows what it gets.",
        _system,
        lasts=True,
    ),
    "release": NodeCommand(
        "make a running node drop a claim that its down hook cannot end",
        "A node claims a data point until its down hook has ended well, and meanwhile nobody else"
        " may take it. When that never happens, and you made sure that nothing of it is left on"
        " the node, this drops the claim.",
        "{system}: {datum} is no longer claimed by this node.",
        _claim,
    ),
}


def add(subparsers: Any) -> None:
    for name, order in ORDERS.items():
        parser = subparsers.add_parser(name, help=order.help, description=order.description)
        add_node(parser)
        order.arguments(parser)
        parser.set_defaults(run=partial(run, name))


def run(name: str, args: argparse.Namespace) -> int:
    from flip.control.client import request

    order, given = ORDERS[name], vars(args)
    arguments = {key: given[key] for key in REQUEST if given.get(key) is not None}
    answer = request(control_socket(args), name, timeout=order.patience, **arguments)
    print(order.told(answer) if order.told else order.done.format_map(given))
    if order.lasts and not answer:
        print(FORGOTTEN, file=sys.stderr)
        return 1
    return 0
