"""An index of the data points that wait for releases from an earlier configuration.

`Overlap` and `Succession` each have one. What a data point waits for is given as `former`: a data
point or a resource slot of the earlier configuration.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Iterator
from itertools import count

from flip.base.points import Point


class WaitingPoints[Former: Hashable]:
    """Finds the data points that a release concerns, without visiting thousands of others."""

    def __init__(self) -> None:
        self._formers: dict[Point, dict[Former, None]] = {}  # ordered sets
        self._dependents: dict[Former, set[Point]] = {}
        self._positions: dict[Point, int] = {}
        self._next_position = count()
        self._per_system: Counter[str] = Counter()

    def __iter__(self) -> Iterator[Point]:
        return iter(self._formers)

    def add(self, point: Point, former: Former) -> None:
        """Make a data point wait for the release of `former`."""
        if point not in self._formers:
            self._formers[point] = {}
            self._positions[point] = next(self._next_position)
            system, _ = point
            self._per_system[system] += 1
        self._formers[point][former] = None
        self._dependents.setdefault(former, set()).add(point)

    def remove(self, point: Point) -> None:
        """End all waits of a data point."""
        for former in self._formers.pop(point):
            self._dependents[former].remove(point)
            if not self._dependents[former]:
                del self._dependents[former]
        del self._positions[point]
        system, _ = point
        self._per_system[system] -= 1

    def concerns(self, system: str) -> bool:
        """Return whether any data point of a system waits."""
        return self._per_system[system] > 0

    def formers(self, point: Point) -> Collection[Former]:
        """Return what a data point waits for, in the order of addition."""
        return self._formers.get(point, ())

    def dependents(self, formers: Iterable[Former]) -> list[Point]:
        """Return the data points that wait for any of `formers`, in the order of addition."""
        points = {point for former in formers for point in self._dependents.get(former, ())}
        return sorted(points, key=self._positions.__getitem__)
