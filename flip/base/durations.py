"""Durations: exponential backoff, and a low-overhead histogram."""

from __future__ import annotations

from bisect import bisect_left

PLANNED_WORK = 300.0  # seconds after which unfinished work, such as a reboot, is an incident
# Bucket bounds in seconds, from a round trip within a rack to a hook that starts a database.
BOUNDS = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)


def backoff(doublings: int, first: float, longest: float) -> float:
    """Return `first` seconds, doubled `doublings` times, but at most `longest`."""
    return min(longest, first * 2.0 ** min(doublings, 64))  # a larger power could overflow


class Durations:
    """A histogram with the fixed buckets `BOUNDS`.

    :ivar counts: the number of samples in each bucket (not cumulative); the last bucket holds the
        samples above the highest bound.
    :ivar total: the sum of all samples, in seconds.
    """

    __slots__ = ("counts", "total")

    def __init__(self) -> None:
        self.counts = [0] * (len(BOUNDS) + 1)
        self.total = 0.0

    def add(self, seconds: float) -> None:
        """Record one sample."""
        self.counts[bisect_left(BOUNDS, seconds)] += 1
        self.total += seconds
