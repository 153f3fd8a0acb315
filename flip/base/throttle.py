"""A limit on how often something happens, such as a log line about a lasting failure."""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable


class Throttle:
    """Allows each topic at most once per interval.

    :param now: returns the time in seconds. It may be a wall clock: a step back counts as time
        that has passed, so that it cannot silence a topic for long.
    :param interval: in seconds.
    """

    __slots__ = ("_allowed_at", "_interval", "_now")

    def __init__(self, now: Callable[[], float], interval: float) -> None:
        self._now = now
        self._interval = interval
        self._allowed_at: dict[Hashable, float] = {}

    def allows(self, topic: Hashable = None) -> bool:
        """Return whether a topic is due, and if so begin its next interval."""
        if self.elapsed(topic) < self._interval:
            return False
        self._allowed_at[topic] = self._now()
        return True

    def elapsed(self, topic: Hashable = None) -> float:
        """Return the seconds since a topic was last allowed; infinity if it never was."""
        return abs(self._now() - self._allowed_at.get(topic, -math.inf))
