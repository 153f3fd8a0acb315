"""What all invariants share."""

from __future__ import annotations

from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.observer import WorldObserver
from flip.simulation.world import Violation, World


class Invariant(WorldObserver):
    """A rule that holds after every step; a broken one ends the run with a `Violation`.

    Each does work only when something happened that could break it.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        self.world = world
        self.truth = truth

    def violated(self, text: str) -> Violation:
        """The error to raise, with everything that tells how it came about."""
        violation = self.world.violation(text, type(self).__name__)
        self.world.broken = self.world.broken or violation
        return violation
