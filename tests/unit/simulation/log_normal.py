"""A `flip.simulation.distributions.Distribution` that only tests use."""

import math
import random
from typing import NamedTuple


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
