"""Tests for `flip.reconciler.handover`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.handover import PATIENCE, SLOW, Handover
from flip.reconciler.hook_queue import PassScheduler


class HandoverTests(SynchronousTestCase):
    """What was let go of waits for its heir, and others for that; but not for long."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.turns: list[float] = []
        turn = PassScheduler(self.clock, lambda: self.turns.append(self.clock.seconds()))
        self.taken: set[str] = set()
        self.handover = Handover(self.clock, turn, self.taken.__contains__)

    def test_taken(self) -> None:
        """It counts until its heir has it, whatever else is heard of it."""
        self.handover.begin("a")
        self.handover.begin("b")
        self.handover.heed(["a", "b"])
        assert_that(self.handover, has_length(2))
        self.taken.add("a")
        self.handover.heed(["b"])
        assert_that(self.handover, has_length(2))
        self.handover.heed(["a", "b"])
        assert_that(self.handover, has_length(1))

    def test_not_taken(self) -> None:
        """Each has its own time; when that is over, whoever waited is given a turn."""
        self.handover.begin("a")
        self.clock.advance(PATIENCE / 2)
        self.handover.begin("b")
        self.clock.advance(PATIENCE / 2)
        self.clock.advance(0)
        assert_that([len(self.handover), self.turns], equal_to([1, [PATIENCE]]))
        self.clock.advance(PATIENCE / 2)
        assert_that(self.handover, has_length(0))
        self.clock.advance(1)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_slow_heir(self) -> None:
        """One that takes late is not given ever more: it is waited for longer, for a while."""
        self.handover.begin("a")
        self.clock.advance(PATIENCE)
        self.handover.begin("b")
        self.taken.add("a")
        self.handover.heed(["a"])
        self.clock.advance(SLOW - PATIENCE)
        assert_that(self.handover, has_length(1))
        self.clock.advance(2 * PATIENCE)
        self.handover.begin("c")
        self.clock.advance(PATIENCE)
        assert_that(self.handover, has_length(0))

    def test_again(self) -> None:
        """What came back and goes once more has its time anew."""
        self.handover.begin("a")
        self.handover.begin("b")
        self.clock.advance(PATIENCE / 2)
        self.handover.begin("a")
        self.clock.advance(PATIENCE / 2)
        assert_that(self.handover, has_length(1))

    def test_stopped(self) -> None:
        """Nobody is waited for any more."""
        self.handover.begin("a")
        self.handover.stop()
        assert_that([len(self.handover), self.clock.getDelayedCalls()], equal_to([0, []]))
