"""The faults that a trial can inject."""

from __future__ import annotations

import signal
from collections.abc import Callable
from dataclasses import dataclass

from benchmarks.failover.lab import Lab, NotStable
from benchmarks.failover.network import others

STABLE_LIMIT = 60.0  # seconds
LOSS = 20  # percent


def _nothing(lab: Lab, node: int) -> None:
    return


@dataclass(frozen=True)
class Fault:
    """One kind of fault.

    :ivar title: the row heading.
    :ivar begin: injects the fault on a node; `end` undoes it after `seconds`, or never if None.
    :ivar before: sets up the precondition.
    :ivar least: minimum seconds to observe afterwards; `most` if the lab does not stabilize.
    :ivar demands: whether the node's addresses must move.
    :ivar fine: whether all addresses are probed at every tick, to measure gaps of milliseconds.
    :ivar loops: the number of busy loops, which several labs can share; nothing else runs then.
    """

    name: str
    title: str
    begin: Callable[[Lab, int], None]
    least: float
    most: float
    seconds: float | None = None
    end: Callable[[Lab, int], None] = _nothing
    before: Callable[[Lab, int], None] = _nothing
    demands: bool = False
    fine: bool = False
    loops: int = 0


def _stop(lab: Lab, node: int) -> None:
    lab.program.stop(node)


def _crashed(lab: Lab, node: int) -> None:
    lab.crash(node)
    if not lab.await_stable(1, STABLE_LIMIT):
        raise NotStable(lab.describe())


def _freeze(lab: Lab, node: int) -> None:
    lab.signal(node, signal.SIGSTOP)


def _thaw(lab: Lab, node: int) -> None:
    lab.signal(node, signal.SIGCONT)


def _isolate(lab: Lab, node: int) -> None:
    _block_outbound(lab, node)
    _block_inbound(lab, node)


def _block_outbound(lab: Lab, node: int) -> None:
    nodes = lab.network.nodes
    lab.network.drop([nodes[node]], others(nodes, nodes[node]))


def _block_inbound(lab: Lab, node: int) -> None:
    nodes = lab.network.nodes
    lab.network.drop(others(nodes, nodes[node]), [nodes[node]])


def _lose(lab: Lab, node: int) -> None:
    lab.network.drop(lab.network.nodes, lab.network.nodes, LOSS)


def _heal(lab: Lab, node: int) -> None:
    lab.network.heal()


FAULTS = {
    fault.name: fault
    for fault in (
        Fault("crash", "node crash", Lab.crash, 3, 30, demands=True),
        Fault("stop", "clean stop", _stop, 3, 20, demands=True, fine=True),
        Fault("return", "return", Lab.boot, 8, 40, before=_crashed, demands=True, fine=True),
        Fault("agent", "agent crash", Lab.kill, 15, 20, demands=True),
        Fault("freeze", "freeze 8 s", _freeze, 8, 30, seconds=8, end=_thaw),
        Fault("isolated", "isolated 15 s", _isolate, 8, 50, seconds=15, end=_heal),
        Fault("deaf", "inbound blocked 15 s", _block_inbound, 8, 50, seconds=15, end=_heal),
        Fault("mute", "outbound blocked 15 s", _block_outbound, 8, 50, seconds=15, end=_heal),
        Fault("loss", f"{LOSS} % loss 60 s", _lose, 4, 15, seconds=60, end=_heal),
        Fault("busy", "4 busy loops 60 s", _nothing, 3, 15, seconds=60, loops=4),
    )
}
