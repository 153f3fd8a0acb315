"""Tests for `flip.reconciler.readiness`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.eligibility import Eligibility
from flip.reconciler.hook_queue import PassScheduler
from flip.reconciler.lifecycle import INDULGENCE
from flip.reconciler.readiness import CANNOT_SETTLE, Readiness
from flip.wire.messages import Status
from tests.configuration import config
from tests.reconciler.bed import Others, StandIn

DELAY, TIMEOUT, PATIENCE = 0.05, 1.5, 5.0


class ReadinessTests(SynchronousTestCase):
    """R1: when a node may act."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.membership = StandIn(config())
        self.turn = PassScheduler(self.clock, self.take_turn)
        self.changes: list[tuple[bool, bool]] = []
        self.unsettled: list[bool] = []
        self.readiness = self.build()

    def take_turn(self) -> None:
        """Write down what has changed since the last one."""
        now = self.readiness.open, self.readiness.isolated
        if now != [(False, False), *self.changes][-1]:
            self.changes.append(now)
        unsettled = self.eligibility.excluded(CANNOT_SETTLE, "ip")
        if unsettled != [False, *self.unsettled][-1]:
            self.unsettled.append(unsettled)

    def build(self, *, new: bool = False, large: bool = False) -> Readiness:
        membership = self.membership.as_membership()
        self.eligibility = Eligibility(self.clock, self.turn, membership, ("ip",))
        return Readiness(
            self.clock,
            membership,
            self.turn,
            self.eligibility,
            delay=DELAY,
            timeout=TIMEOUT,
            patience=PATIENCE,
            large=large,
            new=new,
        )

    def become(self, *, in_touch: bool, settled: bool) -> None:
        self.membership.in_touch, self.membership.settled = in_touch, settled
        self.readiness.update()
        self.clock.advance(0)

    def status(self) -> Status:
        return Status(self.membership.own.record.status)

    def test_start(self) -> None:
        """Joining until it may act, a little after it has settled: others let go for the active."""
        self.become(in_touch=True, settled=False)
        assert_that([self.readiness.open, self.status()], equal_to([False, Status.JOINING]))
        self.become(in_touch=True, settled=True)
        assert_that([self.readiness.open, self.status()], equal_to([False, Status.JOINING]))
        self.clock.advance(DELAY)
        assert_that(self.status(), equal_to(Status.ACTIVE))
        assert_that(self.changes, equal_to([(True, False)]))

    def test_out_of_touch(self) -> None:
        """It closes at once, and says so; isolated is what lasts."""
        self.become(in_touch=True, settled=True)
        self.clock.advance(DELAY)
        self.become(in_touch=False, settled=False)
        assert_that([self.readiness.open, self.readiness.isolated], equal_to([False, False]))
        assert_that(self.status(), equal_to(Status.JOINING))
        self.clock.advance(TIMEOUT)
        assert_that(self.readiness.isolated, equal_to(True))
        self.become(in_touch=True, settled=False)
        assert_that([self.readiness.open, self.readiness.isolated], equal_to([False, False]))
        assert_that(
            self.changes, equal_to([(True, False), (False, False), (False, True), (False, False)])
        )

    def test_short_cut(self) -> None:
        """A cut that ends before the timeout isolates nobody, and the next counts anew."""
        for _ in range(3):
            self.become(in_touch=False, settled=False)
            self.clock.advance(TIMEOUT - 0.1)
            self.become(in_touch=True, settled=True)
        assert_that(self.readiness.isolated, equal_to(False))

    def test_lost_while_opening(self) -> None:
        """It does not open for who is out of touch again."""
        self.become(in_touch=True, settled=True)
        self.become(in_touch=False, settled=False)
        self.clock.advance(1)
        assert_that(self.changes, empty())

    def test_patience(self) -> None:
        """In touch but not settled for long: it says so once, and takes it back on settling."""
        self.become(in_touch=True, settled=False)
        self.become(in_touch=True, settled=False)
        self.clock.advance(PATIENCE)
        self.clock.advance(PATIENCE)
        self.become(in_touch=True, settled=True)
        assert_that(self.unsettled, equal_to([True, False]))

    def test_slow_node_of_a_large_cluster(self) -> None:
        """It has more time while it is slow, but not for ever."""
        self.readiness = self.build(large=True)
        self.membership.health.late(1.0)
        self.assert_indulged()

    def test_new_node_of_a_large_cluster(self) -> None:
        self.readiness = self.build(large=True, new=True)
        self.assert_indulged()

    def test_no_peer_could_take_over(self) -> None:
        self.readiness = self.build(large=True)
        self.become(in_touch=True, settled=False)
        self.clock.pump([PATIENCE] * 2 * INDULGENCE)
        assert_that(self.unsettled, empty())

    def assert_indulged(self) -> None:
        Others(config(), self.membership.roster).say("flip1")
        self.become(in_touch=True, settled=False)
        for _ in range(INDULGENCE - 1):
            self.clock.advance(PATIENCE)
        assert_that(self.unsettled, empty())
        self.clock.advance(PATIENCE)
        assert_that(self.unsettled, equal_to([True]))

    def test_no_patience_out_of_touch(self) -> None:
        """Out of touch the others decide by their votes."""
        self.become(in_touch=True, settled=False)
        self.become(in_touch=False, settled=False)
        self.clock.advance(2 * PATIENCE)
        assert_that(self.unsettled, empty())

    def test_newcomer(self) -> None:
        """Who is new, and not listened to, says so: most have no file with it, nor a vote."""
        self.readiness = self.build(new=True)
        self.become(in_touch=False, settled=False)
        self.clock.advance(TIMEOUT)
        self.become(in_touch=True, settled=True)
        assert_that(self.unsettled, equal_to([True, False]))

    def test_leaving(self) -> None:
        """The status of who leaves is not touched any more."""
        self.become(in_touch=True, settled=True)
        self.membership.amend(status=Status.LEAVING)
        self.readiness.leave()
        self.become(in_touch=False, settled=False)
        self.become(in_touch=True, settled=True)
        assert_that(self.status(), equal_to(Status.LEAVING))

    def test_new_timeouts_apply_to_running_timers(self) -> None:
        self.become(in_touch=False, settled=False)
        self.clock.advance(1)
        self.readiness.switch(delay=9, timeout=3, patience=PATIENCE, large=False)
        self.clock.advance(1.9)
        assert_that(self.readiness.isolated, equal_to(False))
        self.clock.advance(0.2)
        assert_that(self.readiness.isolated, equal_to(True))
        self.become(in_touch=True, settled=True)
        self.clock.advance(1)
        self.readiness.switch(delay=0.5, timeout=3, patience=PATIENCE, large=False)
        self.clock.advance(0)
        assert_that(self.readiness.open, equal_to(True))

    def test_restart_does_not_postpone_isolation(self) -> None:
        self.become(in_touch=False, settled=False)
        self.clock.advance(TIMEOUT - 0.1)
        memory = self.readiness.memory()
        self.readiness.stop()
        self.readiness = self.build()
        self.readiness.resume(memory)
        self.become(in_touch=False, settled=False)
        self.clock.advance(0.2)
        assert_that(self.readiness.isolated, equal_to(True))

    def test_readmitted(self) -> None:
        """A node that became ready while it was removed reports that afterwards."""
        self.readiness.leave()
        self.become(in_touch=True, settled=True)
        self.clock.advance(DELAY)
        self.readiness.stay()
        assert_that([self.readiness.leaving, self.status()], equal_to([False, Status.ACTIVE]))

    def test_stop(self) -> None:
        """No timer is left."""
        self.become(in_touch=True, settled=True)
        self.become(in_touch=False, settled=False)
        self.readiness.stop()
        assert_that(self.clock.getDelayedCalls(), empty())
