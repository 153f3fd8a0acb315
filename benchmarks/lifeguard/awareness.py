"""Lifeguard's local health multiplier: a member's estimate of its own health."""

from __future__ import annotations


class Awareness:
    """A score from 0 (healthy) to `limit` - 1.

    :param limit: the maximum factor by which timeouts are scaled.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self.score = 0

    def apply(self, delta: int) -> None:
        """Add to the score, within its bounds."""
        self.score = min(max(self.score + delta, 0), self._limit - 1)

    def scaled(self, seconds: float) -> float:
        """Scale a timeout by this member's health."""
        return seconds * (self.score + 1)
