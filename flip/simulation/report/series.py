"""Time series of discrete values, and operations on time intervals."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple


class Interval(NamedTuple):
    """A time interval, in seconds."""

    begin: float
    end: float

    @property
    def length(self) -> float:
        return self.end - self.begin


class Series[T]:
    """An initial value and its timestamped changes."""

    def __init__(self, initial: T) -> None:
        self.changes: list[tuple[float, T]] = [(0.0, initial)]

    @property
    def now(self) -> T:
        """The latest value."""
        return self.changes[-1][1]

    def set(self, at: float, value: T) -> None:
        """Set the value from time `at`, which must not precede the last change."""
        if value == self.now:
            return
        last_at, _ = self.changes[-1]
        if last_at == at and len(self.changes) > 1:
            self.changes.pop()  # a value that lasted no time is replaced
            if self.now == value:
                return
        self.changes.append((at, value))

    def spans(self, until: float) -> Iterator[tuple[Interval, T]]:
        """Yield each interval up to `until` with its value."""
        ends = [at for at, _ in self.changes[1:]]
        for (begin, value), end in zip(self.changes, [*ends, until], strict=True):
            if begin < min(end, until):
                yield Interval(begin, min(end, until)), value

    def when(self, value: T, until: float) -> list[Interval]:
        """Return the intervals up to `until` in which the series had `value`."""
        return [span for span, span_value in self.spans(until) if span_value == value]

    def at(self, time: float) -> T:
        """Return the value at `time`, including a change made at exactly that time."""
        current = self.changes[0][1]
        for began, value in self.changes:
            if began > time:
                break
            current = value
        return current


def total(intervals: Iterable[Interval]) -> float:
    """Return the sum of the intervals' lengths."""
    return sum(interval.length for interval in intervals)


def union(intervals: Iterable[Interval]) -> list[Interval]:
    """Return the intervals in order, merging those that overlap or touch."""
    merged: list[Interval] = []
    for interval in sorted(intervals):
        if merged and interval.begin <= merged[-1].end:
            merged[-1] = Interval(merged[-1].begin, max(merged[-1].end, interval.end))
        else:
            merged.append(interval)
    return merged


def common(one: Iterable[Interval], two: Iterable[Interval]) -> list[Interval]:
    """Return the intersection of two sets of intervals."""
    intersection = []
    others = union(two)
    for first in union(one):
        for second in others:
            begin = max(first.begin, second.begin)
            end = min(first.end, second.end)
            if begin < end:
                intersection.append(Interval(begin, end))
    return intersection


def without(whole: Interval, parts: Iterable[Interval]) -> list[Interval]:
    """Return the intervals of `whole` that `parts` do not cover."""
    uncovered = []
    begin = whole.begin
    for part in union(parts):
        if part.begin > begin:
            uncovered.append(Interval(begin, min(part.begin, whole.end)))
        begin = max(begin, part.end)
        if begin >= whole.end:
            break
    if begin < whole.end:
        uncovered.append(Interval(begin, whole.end))
    return [interval for interval in uncovered if interval.length > 0]
