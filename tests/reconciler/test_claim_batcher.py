"""Tests for `flip.reconciler.claim_batcher`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.claim_batcher import PASSES, PAUSE, ClaimBatcher
from flip.reconciler.hook_queue import PassScheduler
from flip.wire.claims import Phase

TOLD = {"ip": {"a": Phase.TAKING, "b": Phase.TAKING}}
UNSURE = {"ip": dict.fromkeys("ab", Phase.UNSURE)}
RELEASING = {"ip": dict.fromkeys("ab", Phase.RELEASING)}
HELD = {"ip": {"a": Phase.HELD, "b": Phase.TAKING}}


class BulletinTests(SynchronousTestCase):
    """Claims were told a moment ago, and many hooks are to come."""

    def setUp(self) -> None:
        self.clock, self.turns = Clock(), []
        turn = PassScheduler(self.clock, lambda: self.turns.append(self.due(HELD)))
        self.claim_batcher = ClaimBatcher(self.clock, turn)
        self.claim_batcher.is_due({}, TOLD, ["ip"])

    def due(self, claims, crowded=("ip",)) -> bool:
        return self.claim_batcher.is_due(TOLD, claims, crowded)

    def test_held(self) -> None:
        """That one is held is told a little later, even if no other hook ends."""
        assert_that(self.due(HELD), equal_to(False))
        self.clock.advance(PAUSE)
        assert_that(self.turns, equal_to([True]))

    def test_at_once(self) -> None:
        """A claim that begins or ends never waits, nor does anything of few hooks."""
        new = {"c": Phase.TAKING}
        others = ({"ip": TOLD["ip"] | new}, {"ip": {"a": Phase.TAKING}}, TOLD | {"job": new}, {})
        found = [*map(self.due, others), self.due(HELD, ()), self.due(HELD, ["job"])]
        assert_that(set(found), equal_to({True}))


class BackoffTests(SynchronousTestCase):
    """A node of a large cluster that pauses between passes."""

    def setUp(self):
        self.clock, self.turns = Clock(), []
        turn = PassScheduler(self.clock, lambda: self.turns.append(self.due()), lambda: 1.0)
        self.claim_batcher = ClaimBatcher(self.clock, turn)

    def due(self, crowded=("ip",)):
        return self.claim_batcher.is_due(UNSURE, RELEASING, crowded)

    def test_cleanup_is_published_after_the_pause(self):
        assert_that([self.due(), self.due()], equal_to([False, False]))
        self.clock.advance(PASSES)
        assert_that(self.turns, equal_to([True]))

    def test_cleanup_is_published_when_the_hooks_are_done(self):
        assert_that([self.due(), self.due(())], equal_to([False, True]))

    def test_new_claim(self):
        assert_that(self.claim_batcher.is_due(UNSURE, TOLD, ["ip"]), equal_to(True))
