"""The claims that a lease voter has refused for now, because a different claim has the grant.

The voter grants the first of them as soon as the data point is free, which saves the wait for the
claimant's next request (E7 in docs/internals/leases.md). Dropping one is always safe, because its
claimant repeats it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.wire.messages import ClaimNumber, GrantRequest


class RequestedClaim(NamedTuple):
    """One node's claim to one data point, and the request that named it."""

    point: Point
    node: str
    number: ClaimNumber
    request: GrantRequest


class _Entry(NamedTuple):
    claim: RequestedClaim
    until: float


class ClaimQueue:
    """The waiting claims of each data point, at most one per node, in the order of arrival."""

    def __init__(self) -> None:
        self._entries: dict[Point, dict[str, _Entry]] = {}  # by data point, then node; never empty

    @property
    def points(self) -> Collection[Point]:
        """The data points for which a claim waits."""
        return self._entries.keys()

    def add(self, claim: RequestedClaim, until: float) -> None:
        """Queue a claim until the given time. It takes the place of that node's earlier one."""
        self._entries.setdefault(claim.point, {})[claim.node] = _Entry(claim, until)

    def pop_first(
        self, point: Point, is_valid: Callable[[RequestedClaim], bool]
    ) -> RequestedClaim | None:
        """Remove a data point's claims up to the first valid one, and return that."""
        for entry in self._entries_of(point):
            self._remove(entry.claim)
            if is_valid(entry.claim):
                return entry.claim
        return None

    def drop_overdue(self, point: Point, now: float) -> None:
        """Remove a data point's claims whose time has passed."""
        for entry in self._entries_of(point):
            if now > entry.until:
                self._remove(entry.claim)

    def drop(self, point: Point) -> None:
        """Remove all claims to a data point."""
        self._entries.pop(point, None)

    def clear(self) -> None:
        """Remove all claims."""
        self._entries.clear()

    def _entries_of(self, point: Point) -> list[_Entry]:
        return list(self._entries.get(point, {}).values())

    def _remove(self, claim: RequestedClaim) -> None:
        del self._entries[claim.point][claim.node]
        if not self._entries[claim.point]:
            del self._entries[claim.point]
