"""Tests for `flip.reconciler.local.hook_queue`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.local.hook_queue import PATIENCE, SLOW, Handover, PassScheduler


class HandoverTests(SynchronousTestCase):
    """A released resource delays further releases until its next owner has it, within a limit."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.passes: list[float] = []
        scheduler = PassScheduler(self.clock, lambda: self.passes.append(self.clock.seconds()))
        self.taken: set[str] = set()
        self.handover = Handover(self.clock, scheduler, self.taken.__contains__)

    def test_handover_is_pending_until_the_next_owner_acquires(self) -> None:
        self.handover.begin("a")
        self.handover.begin("b")
        self.handover.claims_changed(["a", "b"])
        assert_that(self.handover, has_length(2))
        self.taken.add("a")
        self.handover.claims_changed(["b"])
        assert_that(self.handover, has_length(2))
        self.handover.claims_changed(["a", "b"])
        assert_that(self.handover, has_length(1))

    def test_each_handover_times_out_and_schedules_a_pass(self) -> None:
        self.handover.begin("a")
        self.clock.advance(PATIENCE / 2)
        self.handover.begin("b")
        self.clock.advance(PATIENCE / 2)
        self.clock.advance(0)
        assert_that([len(self.handover), self.passes], equal_to([1, [PATIENCE]]))
        self.clock.advance(PATIENCE / 2)
        assert_that(self.handover, has_length(0))
        self.clock.advance(1)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_slow_next_owner_temporarily_extends_the_timeout(self) -> None:
        self.handover.begin("a")
        self.clock.advance(PATIENCE)
        self.handover.begin("b")
        self.taken.add("a")
        self.handover.claims_changed(["a"])
        self.clock.advance(SLOW - PATIENCE)
        assert_that(self.handover, has_length(1))
        self.clock.advance(2 * PATIENCE)
        self.handover.begin("c")
        self.clock.advance(PATIENCE)
        assert_that(self.handover, has_length(0))

    def test_repeated_handover_restarts_its_timeout(self) -> None:
        self.handover.begin("a")
        self.handover.begin("b")
        self.clock.advance(PATIENCE / 2)
        self.handover.begin("a")
        self.clock.advance(PATIENCE / 2)
        assert_that(self.handover, has_length(1))

    def test_stop_discards_pending_handovers(self) -> None:
        self.handover.begin("a")
        self.handover.stop()
        assert_that([len(self.handover), self.clock.getDelayedCalls()], equal_to([0, []]))
