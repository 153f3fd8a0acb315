"""A `GuardCore` for tests, with a fake clock, hooks and lock."""

from __future__ import annotations

import signal
from collections.abc import Mapping

from twisted.internet.task import Clock

from flip.base.points import Point
from flip.guard.core import GuardCore
from flip.guard.interface import ForcedRelease, ReleaseStage
from flip.guard.messages import Arm, Begin, Ended, Note, Report, Run
from flip.guard.takeover import LockWaiter, OrphanedHook
from flip.process.programs.call import Hook, HookCall

TIMEOUT = 1.0  # seconds of every hook; TERM comes after three quarters of it
A, B = ("ip", "a"), ("ip", "b")


def call(event: str, datum: str = "a", *, timeout: float = TIMEOUT, system: str = "ip") -> HookCall:
    """Return a call of a hook that is named after its event."""
    hook = Hook(event, (f"/hooks/{event}",))
    return HookCall(hook, event, system, datum, "{}", "me", timeout, (datum,))


class FakeHooks:
    """Hooks that end when the test says so.

    :ivar running: the number and the call of each, by data point.
    :ivar signals: the signals sent, as "TERM a".
    """

    def __init__(self) -> None:
        self.running: dict[str, tuple[int, HookCall]] = {}
        self.started: list[str] = []
        self.signals: list[str] = []
        self.limits: list[float] = []
        self.refuses: OSError | None = None

    def start(self, number: int, call: HookCall, limit: float) -> int:
        if self.refuses is not None:
            raise self.refuses
        assert call.datum not in self.running, f"two hooks of {call.datum} at once"
        self.running[call.datum] = number, call
        self.started.append(f"{call.event} {call.subject}")
        self.limits.append(limit)
        return 1000 + number

    def signal(self, number: int, signal: signal.Signals) -> None:
        (datum,) = (datum for datum, (running, _) in self.running.items() if running == number)
        self.signals.append(f"{signal.name[3:]} {datum}")


class FakeLock:
    """A lock that the test can mark as held by a different guard."""

    def __init__(self) -> None:
        self.free = True
        self.held = False
        self.left: dict[Point, OrphanedHook] = {}
        self.noted: dict[Point, OrphanedHook] = {}
        self.remaining: set[int] = set()
        self.evictions = 0

    def take(self) -> Mapping[Point, OrphanedHook] | None:
        self.held = self.free
        return self.left if self.free else None

    def give_up(self) -> None:
        self.held = False

    def extend(self, point: Point, until: float, pid: int | None = None) -> None:
        self.noted[point] = OrphanedHook(until, pid)

    def remains(self, pid: int) -> bool:
        return pid in self.remaining

    def kill(self, pid: int, until: float) -> None:
        self.remaining.discard(pid)

    def evict(self) -> None:
        self.evictions += 1


class GuardHarness:
    """A `GuardCore` with its fake collaborators.

    :ivar reports: every report, in order.
    """

    def __init__(self) -> None:
        self.clock = Clock()
        self.clock.advance(100)
        self.hooks = FakeHooks()
        self.lock = FakeLock()
        self.reports: list[Report] = []
        self.core = GuardCore(
            self.clock.seconds, self.hooks, LockWaiter(self.lock), self.reports.append
        )
        self.core.receive(Begin(TIMEOUT))
        self._orders = 0

    def arm(self, *points: Point, after: float = 10.0) -> None:
        """Set deadlines `after` seconds from now."""
        times = tuple((point, self.clock.seconds() + after) for point in points)
        self.core.receive(Arm(times, tuple(call("down", datum) for _, datum in points)))
        self.core.act()

    def order(self, event: str, datum: str = "a") -> int:
        """Order a hook and return the order's number."""
        self._orders += 1
        self.core.receive(Run(self._orders, call(event, datum)))
        self.core.act()
        return self._orders

    def hold(self, *points: Point, after: float = 10.0) -> None:
        """Arm and acquire data points."""
        self.arm(*points, after=after)
        for _, datum in points:
            self.order("alive", datum)
            self.end(datum)
        self.take_started()

    def end(self, datum: str = "a", failure: str | None = None, last_line: str = "") -> None:
        """End a hook."""
        number, _ = self.hooks.running.pop(datum)
        self.core.ended(number, failure, last_line)
        self.core.act()

    def lose_daemon(self) -> None:
        """Lose the connection to the daemon."""
        self.core.lost()
        self.core.act()

    def wait(self, seconds: float) -> None:
        """Advance time as the guard's loop does, from one deadline to the next."""
        end = self.clock.seconds() + seconds
        for _ in range(10_000):
            due = self.core.due()
            if due is None or due > end:
                break
            self.clock.rightNow = max(self.clock.seconds(), due)
            self.core.act()
        else:
            raise AssertionError("the guard never becomes idle")
        self.clock.rightNow = end

    def take_started(self) -> list[str]:
        """Return the hooks started since the last call."""
        started, self.hooks.started = self.hooks.started, []
        return started

    def ended(self, number: int) -> list[str | None]:
        """Return the results reported for an order: a failure reason, or None for success."""
        return [r.failure for r in self.reports if isinstance(r, Ended) and r.number == number]

    def forced_releases(self) -> list[tuple[str, ReleaseStage]]:
        """Return the reported stages of forced releases."""
        return [(r.point[1], r.stage) for r in self.reports if isinstance(r, ForcedRelease)]

    def notes(self) -> list[str]:
        return [r.text for r in self.reports if isinstance(r, Note)]
