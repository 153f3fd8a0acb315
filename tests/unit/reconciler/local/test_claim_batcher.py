"""Tests for `flip.reconciler.local.hook_queue`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.claims import Phase
from flip.reconciler.local.hook_queue import PASSES, PAUSE, ClaimBatcher, PassScheduler

PUBLISHED = {"ip": {"a": Phase.TAKING, "b": Phase.TAKING}}
UNSURE = {"ip": dict.fromkeys("ab", Phase.UNSURE)}
RELEASING = {"ip": dict.fromkeys("ab", Phase.RELEASING)}
HELD = {"ip": {"a": Phase.HELD, "b": Phase.TAKING}}


class ClaimBatcherTests(SynchronousTestCase):
    """Claims were just published, and many hooks are queued."""

    def setUp(self) -> None:
        self.clock, self.passes = Clock(), []
        scheduler = PassScheduler(self.clock, lambda: self.passes.append(self.due(HELD)))
        self.claim_batcher = ClaimBatcher(self.clock, scheduler)
        self.claim_batcher.should_publish({}, PUBLISHED, ["ip"])

    def due(self, claims, crowded=("ip",)) -> bool:
        return self.claim_batcher.should_publish(PUBLISHED, claims, crowded)

    def test_held_phase_is_published_after_a_pause(self) -> None:
        assert_that(self.due(HELD), equal_to(False))
        self.clock.advance(PAUSE)
        assert_that(self.passes, equal_to([True]))

    def test_new_dropped_and_uncrowded_claims_are_published_at_once(self) -> None:
        new = {"c": Phase.TAKING}
        others = (
            {"ip": PUBLISHED["ip"] | new},
            {"ip": {"a": Phase.TAKING}},
            PUBLISHED | {"job": new},
            {},
        )
        found = [*map(self.due, others), self.due(HELD, ()), self.due(HELD, ["job"])]
        assert_that(set(found), equal_to({True}))


class BackoffTests(SynchronousTestCase):
    """A node of a large cluster that pauses between passes."""

    def setUp(self):
        self.clock, self.passes = Clock(), []
        scheduler = PassScheduler(self.clock, lambda: self.passes.append(self.due()), lambda: 1.0)
        self.claim_batcher = ClaimBatcher(self.clock, scheduler)

    def due(self, crowded=("ip",)):
        return self.claim_batcher.should_publish(UNSURE, RELEASING, crowded)

    def test_cleanup_is_published_after_the_pause(self):
        assert_that([self.due(), self.due()], equal_to([False, False]))
        self.clock.advance(PASSES)
        assert_that(self.passes, equal_to([True]))

    def test_cleanup_is_published_when_the_hooks_are_done(self):
        assert_that([self.due(), self.due(())], equal_to([False, True]))

    def test_new_claim_is_published_without_a_pause(self):
        assert_that(self.claim_batcher.should_publish(UNSURE, PUBLISHED, ["ip"]), equal_to(True))
