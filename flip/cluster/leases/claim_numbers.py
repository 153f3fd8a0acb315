"""Strictly increasing numbers for this node's claims (E1 in docs/internals/leases.md).

A lease claim is one attempt to get the lease of a data point. A release covers all claims up to its
number, so a number must never be reused, even by a later run of this node. A number is a pair: a
`generation`, which is at least the node's incarnation, and a counter within that generation.
"""

from __future__ import annotations

import random
from collections.abc import Callable

from flip.cluster.wire.messages import INCARNATIONS, ClaimNumber

# The maximum jump above an earlier run's generation. The jump is random, so that two runs that both
# had to jump are unlikely to use the same numbers.
LEAP = 2**16


class ClaimNumberSource:
    """The generator of claim numbers for one run of this node.

    :param birth: the initial incarnation of this run.
    :param on_raised: called with each generation jumped to, so that the next run starts above it.
    """

    def __init__(self, birth: int, rng: random.Random, on_raised: Callable[[int], None]) -> None:
        self.last = ClaimNumber(birth, 0)
        self._rng = rng
        self._on_raised = on_raised

    def follow(self, incarnation: int) -> None:
        """Raise the generation to this node's new incarnation, if that is higher.

        The incarnation exceeds every one seen for this node, so a delayed release from an earlier
        run that was ahead cannot free later claims.
        """
        if incarnation > self.last.generation:
            self.last = ClaimNumber(incarnation, 0)

    @property
    def floor(self) -> ClaimNumber:
        """An upper bound on the known claim numbers of earlier runs."""
        return ClaimNumber(self.last.generation, 0)

    def next(self) -> ClaimNumber:
        """Return the number for a new claim."""
        self.last = ClaimNumber(self.last.generation, self.last.counter + 1)
        return self.last

    def rise_above(self, number: ClaimNumber) -> None:
        """Ensure that later numbers exceed `number`, which a voter has seen from this node.

        A number above this run's comes from a run whose journal was lost and whose clock was ahead.
        """
        if number > self.last:
            leap = self._rng.randrange(1, LEAP)
            generation = min(number.generation + leap, INCARNATIONS - 1)
            self.last = ClaimNumber(generation, 0)
            self._on_raised(generation)
