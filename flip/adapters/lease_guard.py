"""The guard's interface in d5be8e7, whose lock recorded time limits but no process IDs.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

import enum
import math
import os
import signal
import sys
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from flip.guard.lock import GuardLock
from flip.guard.messages import Report, Started
from flip.guard.running import RunningCall
from flip.guard.takeover import LockWaiter, OrphanedHook
from flip.points import Point
from flip.programs.call import HookCall, no_executable, not_started

if TYPE_CHECKING:  # a guard process does not load Twisted
    from twisted.internet.interfaces import IReactorTime

    from flip.guard.daemon import Connect, RemoteGuard

FIRST_PATIENCE = 2.0  # seconds; has no effect, because the start of a guard has no time limit


class Press(enum.IntEnum):
    """How far the termination of a hook has gone."""

    NOTHING = 0
    TERMINATED = 1
    KILLED = 2
    GIVEN_UP = 3


def _pressed(self: RunningCall) -> Press:
    sent = self.escalation._sent
    if sent is signal.SIGKILL:
        return Press.GIVEN_UP if self.escalation.due == math.inf else Press.KILLED
    return Press.NOTHING if sent is None else Press.TERMINATED


pressed = property(_pressed)
due = property(lambda self: self.escalation.due)
verdict = property(lambda self: self.escalation.verdict)


def press(self: RunningCall) -> signal.Signals | None:
    """Return the signal that is due, or None after SIGKILL."""
    return self.escalate(self.escalation.due)


def may_survive(self: object, event: str) -> bool:
    """Return True, the safe answer for a hook starter that does not override this."""
    return True


def forked_survives(self: object, event: str) -> bool:
    """Return whether a hook outlives a killed guard; only Linux has a parent-death signal."""
    return event != "alive" or sys.platform != "linux"


def launch(
    running: RunningCall,
    step: HookCall,
    hooks: Any,
    watch: LockWaiter,
    tell: Callable[[Report], None],
) -> str | None:
    """Start one program and report its PID; return the error if it cannot be started."""
    if not step.hook.argv:
        return no_executable(step)
    if hooks.survives(step.event):
        watch.extend((step.system, step.datum), running.limit)
    try:
        pid = hooks.start(running.number, step, running.limit)
    except (OSError, ValueError) as error:
        return not_started(step, error)
    for order in running.orders:
        tell(Started(order.number, pid))
    return None


def time_limits(left: Mapping[Point, OrphanedHook] | None) -> dict[Point, float] | None:
    """Convert the result of `TakeoverLock.take` to its released form."""
    return None if left is None else {point: hook.until for point, hook in left.items()}


class FileTurn(GuardLock):
    """The lock file of a guard whose daemon is its parent process."""

    def __init__(self, path: str, note: Callable[[str], None]) -> None:
        super().__init__(path, note, os.getppid())

    def take(self) -> Any:
        """Return the time limits of the previous holder's hooks, or None if the lock is held."""
        return time_limits(super().take())


class _TimedLock:
    """A `TakeoverLock` on top of a released lock."""

    def __init__(self, turn: Any) -> None:
        self._turn = turn

    def take(self) -> Mapping[Point, OrphanedHook] | None:
        left = self._turn.take()
        if left is None:
            return None
        return {point: OrphanedHook(until, None) for point, until in left.items()}

    def give_up(self) -> None:
        self._turn.give_up()

    def extend(self, point: Point, until: float, pid: int | None = None) -> None:
        self._turn.extend(point, until)

    def remains(self, pid: int) -> bool:
        return True  # unknown, so only the time limit counts

    def evict(self) -> None:
        self._turn.evict()


class Watch(LockWaiter):
    """A `LockWaiter` for a released lock."""

    def __init__(self, turn: Any) -> None:
        super().__init__(_TimedLock(turn))

    def haunted(self, point: Point) -> float:
        """Return the time until which a dead guard's hook may run for a data point, or 0."""
        left = self._orphans.get(point)
        return 0.0 if left is None else left.until


class _UnavailableLock:
    """A lock that the daemon never gets, so that it leaves every release to a guard."""

    def take(self) -> None:
        return None

    def evict(self) -> None:
        """Leave the holder to `RemoteGuard`, which kills a guard that misses a deadline."""


def remote_guard(self: RemoteGuard, clock: IReactorTime, connect: Connect, longest: float) -> None:
    """Initialize a `RemoteGuard` without a fallback: the next guard does an overdue release."""
    from flip.guard.daemon import RemoteGuard
    from flip.programs.runner import HookRunner

    lock: Any = _UnavailableLock()
    RemoteGuard.__init__(self, clock, connect, HookRunner(clock, os.environ), lock, longest)
