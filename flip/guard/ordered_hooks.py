"""The hooks that the daemon has ordered from the guard, and whose results it awaits.

An order stays open until it has a result. If its guard dies, the next one receives it again.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from twisted.internet.defer import Deferred

from flip.base.points import Point
from flip.errors import HookFailed
from flip.guard.messages import Run
from flip.process.programs.call import HookCall, HookResult


@dataclass(slots=True)
class OrderedHook:
    """One open order.

    :ivar number: identifies the order in the guard's reports.
    :ivar pid: the hook's PID while a guard runs it.
    :ivar killed: whether the guard was ordered to kill the hook.
    """

    number: int
    call: HookCall
    done: Deferred[HookResult] = field(default_factory=Deferred)
    pid: int | None = None
    killed: bool = False

    @property
    def point(self) -> Point:
        """The system and the data point."""
        return self.call.system, self.call.datum

    @property
    def message(self) -> Run:
        """The order, as it is sent to a guard."""
        return Run(self.number, self.call)


class OrderedHooks:
    """The open orders, oldest first."""

    def __init__(self) -> None:
        self._open: dict[int, OrderedHook] = {}  # by number
        self._last_number = 0

    def add(self, call: HookCall) -> OrderedHook:
        """Open an order. The caller sends it."""
        self._last_number += 1
        ordered = OrderedHook(self._last_number, call)
        self._open[ordered.number] = ordered
        return ordered

    def all(self) -> list[OrderedHook]:
        """Return the open orders, in a list that later changes do not affect."""
        return list(self._open.values())

    def alives(self) -> list[OrderedHook]:
        """Return the open orders for `alive`."""
        return [ordered for ordered in self._open.values() if ordered.call.event == "alive"]

    def downs(self) -> dict[Point, HookCall]:
        """Return the latest `down` that is ordered for each data point."""
        return {
            ordered.point: ordered.call
            for ordered in self._open.values()
            if ordered.call.event == "down"
        }

    def started(self, number: int, pid: int) -> None:
        """Record the process that runs an order, if that is still open."""
        if number in self._open:
            self._open[number].pid = pid

    def close(self, number: int) -> OrderedHook | None:
        """Remove and return an order, for the caller to fire; None if it is no longer open."""
        return self._open.pop(number, None)

    def refuse(self, ordered: OrderedHook, reason: str) -> None:
        """Fail an open order for a reason that is not the hook's fault."""
        del self._open[ordered.number]
        ordered.done.errback(HookFailed(f"{ordered.call.hook.name}: {reason}", refused=True))

    def guard_died(self, kill_session: Callable[[int], None]) -> None:
        """Kill the `alive` hooks of a dead guard, and fail the orders that it was to kill."""
        for ordered in self.all():
            if ordered.pid is not None and ordered.call.event == "alive":
                kill_session(ordered.pid)  # only a `down` may outlive its guard
            ordered.pid = None
            if ordered.killed:
                self.refuse(ordered, "cancelled")
