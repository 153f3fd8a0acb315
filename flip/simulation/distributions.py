"""Probability distributions of durations, sampled with a seeded generator."""

from __future__ import annotations

import random
from typing import NamedTuple, Protocol


class Distribution(Protocol):
    """A random duration."""

    @property
    def longest(self) -> float:
        """The upper bound, in seconds."""

    def draw(self, rng: random.Random) -> float:
        """Return a non-negative sample, in seconds."""


class Uniform(NamedTuple):
    """A uniform distribution; as a network latency, a wide range reorders packets."""

    low: float
    high: float

    @property
    def longest(self) -> float:
        return self.high

    def draw(self, rng: random.Random) -> float:
        return self.low + (self.high - self.low) * rng.random()
