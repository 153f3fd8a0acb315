"""The base class of the invariants."""

from __future__ import annotations

from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.observer import WorldObserver
from flip.simulation.world import Violation, World


class Invariant(WorldObserver):
    """A property that must hold after every step; otherwise a `Violation` ends the run.

    An invariant does work only after an event that could violate it. A check that it
    schedules in the world's agenda raises the violation too. Otherwise it returns False, which
    tells the agenda that the call has changed nothing, and so does not count as a step.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        self.world = world
        self.truth = truth

    def violated(self, text: str) -> Violation:
        """Return the `Violation` to raise, and record it if it is the world's first."""
        violation = self.world.violation(text, type(self).__name__)
        self.world.broken = self.world.broken or violation
        return violation
