"""Probability distributions of durations, sampled with a seeded generator."""

from __future__ import annotations

import math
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


class LogNormal(NamedTuple):
    """A long-tailed distribution, typical of network latency and hook run times.

    `spread` is the standard deviation of the logarithm: with 1.0, the 99th percentile is 10 times
    `median` and the 99.9th is 22 times. Samples are capped at `limit`.
    """

    median: float
    spread: float
    limit: float

    @property
    def longest(self) -> float:
        return self.limit

    def draw(self, rng: random.Random) -> float:
        # Avoid rng.gauss, which caches a second value for the next call.
        return min(self.median * math.exp(self.spread * rng.normalvariate(0.0, 1.0)), self.limit)
