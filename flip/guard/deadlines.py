"""The daemon's copy of the deadlines that it has given to the guard.

A new guard is told them, and the daemon enforces them itself while no guard does. A data point is
in one of these states; `arm` and `disarm` lead from each to the first and the last:

    state                     meaning
    armed                     it has a deadline
    released by the guard     that guard ignores new deadlines for it, until it gets a `Disarm`
    released by the fallback  it was armed and is down, so a requested `down` succeeds at once
    unarmed                   nothing is recorded
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from flip.base.points import Point
from flip.guard.fence import LEFTOVER
from flip.guard.fencing import Fencing
from flip.guard.interface import Deadline
from flip.process.programs.call import HookCall


class ArmedDeadlines:
    """The deadlines, and the forced releases that the caller has not yet acknowledged.

    :param fencing: its keeper is told the fenced leases, in case the fallback must feed the device.
    :ivar armed: the deadline of each armed data point. Only this class changes it.
    """

    def __init__(self, fencing: Fencing | None) -> None:
        self.armed: dict[Point, Deadline] = {}
        self._fencing = fencing
        self._released_by_guard: set[Point] = set()
        self._released_by_fallback: dict[Point, float] = {}  # with the seconds that `down` took

    def arm(self, deadlines: Mapping[Point, Deadline]) -> dict[Point, float]:
        """Set deadlines, and return the ends of those leases that are fenced.

        The caller must first disarm those that are `ignored_by_guard`.
        """
        self.armed.update(deadlines)
        for point in deadlines:
            self._released_by_fallback.pop(point, None)
        if self._fencing is None:
            return {}
        ends = {
            point: deadline.end for point, deadline in deadlines.items() if deadline.end is not None
        }
        if ends:
            self._fencing.keeper.extend(ends)
            self._fencing.keeper.serve_until((point, deadlines[point].at) for point in ends)
        return ends

    def disarm(self, points: tuple[Point, ...]) -> None:
        """Forget everything about these data points."""
        for point in points:
            self.armed.pop(point, None)
            self._released_by_guard.discard(point)
            self._released_by_fallback.pop(point, None)
        self._forget_leases(points)

    def overdue(self, now: float) -> dict[Point, HookCall]:
        """Return the `down` of each data point whose deadline has passed."""
        return {point: armed.down for point, armed in self.armed.items() if armed.at <= now}

    def with_kills(self, downs: Mapping[Point, HookCall], now: float) -> dict[Point, HookCall]:
        """Return `downs`, in which those whose time to stop is over kill their units."""
        overdue = {point for point, armed in self.armed.items() if armed.kill_at <= now}
        return {
            point: down.with_kill if point in overdue else down for point, down in downs.items()
        }

    def guard_released(self, point: Point) -> None:
        """Record a forced release by the active guard; `drop_deadline` must follow."""
        self._released_by_guard.add(point)

    def fallback_released(self, point: Point, duration: float) -> None:
        """Record a forced release by the fallback; `drop_deadline` must follow.

        A cleanup is not recorded. It has no claim whose end would disarm the data point, so its
        result would answer every later `down`, such as that of a stray unit.
        """
        if point in self.armed:
            self._released_by_fallback[point] = duration
        self._forget_leases((point,))

    def drop_deadline(self, point: Point) -> None:
        """Remove the deadline of a data point whose forced release has ended."""
        self.armed.pop(point, None)

    def guard_died(self) -> None:
        """Forget the releases of a dead guard, of which its replacement knows nothing."""
        self._released_by_guard.clear()

    def ignored_by_guard(self, points: Iterable[Point]) -> list[Point]:
        """Return those of `points` that the active guard has released, in sorted order."""
        return sorted(self._released_by_guard.intersection(points))

    def fallback_duration(self, point: Point) -> float | None:
        """Return how long `down` took if the fallback has released a data point, or else None."""
        return self._released_by_fallback.get(point)

    def is_fenced_leftover(self, point: Point) -> bool:
        """Return whether an earlier run has left the watchdog device armed for a data point."""
        return self._fencing is not None and self._fencing.keeper.ends.get(point) == LEFTOVER

    def _forget_leases(self, points: Iterable[Point]) -> None:
        if self._fencing is not None:
            self._fencing.keeper.forget(points)
