"""The times until which a lease voter has promised to keep its grants.

Each positive answer is a *promise* to keep a grant for a little longer than the requested lease
(E3 in docs/internals/leases.md). Leases are in milliseconds, as in the messages; all other times
are in seconds.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.leases.lease import kept


def promise_end(lease: int, answered: float) -> float:
    """Return when the promise of an answer ends; 5000 ms at 100 s end at about 105.53 s."""
    return answered + kept(lease / 1000)


class _Renewal(NamedTuple):
    """One answer that has renewed many grants."""

    points: Sequence[Point]
    lease: int
    answered: float


class Promises:
    """The last answer, and the end of the longest promise, for each grant."""

    def __init__(self) -> None:
        self._answered: dict[Point, float] = {}
        self._promised: dict[Point, float] = {}
        self._deferred: dict[Hashable, _Renewal] = {}  # not yet copied to the two above

    def begin(self, point: Point, lease: int, now: float) -> None:
        """Record the first promise for a grant, in place of those for an earlier one."""
        self._apply_deferred()
        self._answered[point] = now
        self._promised[point] = promise_end(lease, now)

    def renew(self, points: Iterable[Point], lease: int, answered: float) -> None:
        """Record a further promise, which never ends an earlier one sooner."""
        until = promise_end(lease, answered)
        for point in points:
            self._answered[point] = max(answered, self._answered[point])
            self._promised[point] = max(until, self._promised[point])

    def renew_batch(self, batch: Hashable, points: Sequence[Point], lease: int, now: float) -> None:
        """Do the same as `renew`, in constant time if `points` is the same object as last time.

        Only the latest renewal of each batch is kept, and it is applied when a time is read.

        :param batch: identifies a series of renewals that all have the same lease.
        """
        previous = self._deferred.get(batch)
        if previous is not None and previous.points is not points:
            self._apply_deferred()
        self._deferred[batch] = _Renewal(points, lease, now)

    def expiry(self, point: Point) -> float:
        """Return the time at which the last promise for a grant ends."""
        self._apply_deferred()
        return self._promised[point]

    def last_answer(self, point: Point) -> float:
        """Return the time at which a grant was last renewed."""
        self._apply_deferred()
        return self._answered[point]

    def _apply_deferred(self) -> None:
        for renewal in self._deferred.values():
            self.renew(renewal.points, renewal.lease, renewal.answered)
        self._deferred.clear()
