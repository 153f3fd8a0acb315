"""The safety rules of flip, checked on what machines really serve, and not on what nodes say.

docs/internals/testing.md lists them with their bounds. Invariant 3, which holds only some
time after the last fault, is `flip.simulation.invariants.convergence`.
"""

from __future__ import annotations

from flip.simulation.invariants.addresses import Lapsed, PutBack, Regained, Waited
from flip.simulation.invariants.claims import BreakBeforeMake, Minority, Remembered
from flip.simulation.invariants.detection import FalseDown, MissedDown
from flip.simulation.invariants.eligibility import Diagnosed, Obeyed, Returned, Spared, Stays
from flip.simulation.invariants.isolation import Heirs, Isolated
from flip.simulation.invariants.leases import Undisturbed
from flip.simulation.invariants.owners import Exclusive, Neighbours, Overlaps
from flip.simulation.invariants.served import Served
from flip.simulation.invariants.truth import Truth
from flip.simulation.world import World


class Invariants:
    """All of them, watching one world from its beginning."""

    def __init__(self, world: World) -> None:
        self.truth = truth = Truth(world)
        self.overlaps = Overlaps(world, truth)
        self.exclusive = Exclusive(world, truth)
        self.neighbours = Neighbours()
        for observer in (
            truth,  # before those that ask it
            Minority(world, truth),
            BreakBeforeMake(world, truth),
            Remembered(world, truth),
            self.overlaps,
            self.exclusive,
            self.neighbours,
            FalseDown(world, truth),
            MissedDown(world, truth),
            Isolated(world, truth),
            Heirs(world, truth),
            Undisturbed(world, truth),
            Served(world, truth),
            Lapsed(world, truth),
            Waited(world, truth),
            PutBack(world, truth),
            Regained(world, truth),
            Diagnosed(world, truth),
            Obeyed(world, truth),
            Stays(world, truth),
            Returned(world, truth),
            Spared(world, truth),
        ):
            world.observe(observer)
