"""Tests for `flip.reconciler.candidacy.readiness`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.messages import Status
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.lifecycle import GRACE_PERIODS
from flip.reconciler.candidacy.readiness import Readiness
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config
from tests.unit.reconciler.exclusions import CANNOT_SETTLE, excluded
from tests.unit.reconciler.fakes import FakeMembership, FakePeers

DELAY, TIMEOUT, PATIENCE = 0.05, 1.5, 5.0


class ReadinessTests(SynchronousTestCase):
    """R1: the conditions under which a node may act."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.membership = FakeMembership(config())
        self.scheduler = PassScheduler(self.clock, self.run_pass)
        self.changes: list[tuple[bool, bool]] = []
        self.unsettled: list[bool] = []
        self.readiness = self.build()

    def run_pass(self) -> None:
        """Record the changes since the last pass."""
        now = self.readiness.open, self.readiness.isolated
        if now != [(False, False), *self.changes][-1]:
            self.changes.append(now)
        unsettled = excluded(self.eligibility, CANNOT_SETTLE, "ip")
        if unsettled != [False, *self.unsettled][-1]:
            self.unsettled.append(unsettled)

    def build(self, *, new: bool = False, large: bool = False) -> Readiness:
        membership = self.membership
        self.eligibility = Eligibility(self.clock, self.scheduler, membership, ("ip",))
        return Readiness(
            self.clock,
            membership,
            self.scheduler,
            self.eligibility,
            delay=DELAY,
            timeout=TIMEOUT,
            patience=PATIENCE,
            large=large,
            new=new,
        )

    def become(self, *, has_quorum: bool, ready: bool) -> None:
        self.membership.has_quorum, self.membership.ready = has_quorum, ready
        self.readiness.update()
        self.clock.advance(0)

    def status(self) -> Status:
        return Status(self.membership.own.record.status)

    def test_node_becomes_active_a_delay_after_the_initial_sync(self) -> None:
        """The node is joining until then, because peers release resources to an active node."""
        self.become(has_quorum=True, ready=False)
        assert_that([self.readiness.open, self.status()], equal_to([False, Status.JOINING]))
        self.become(has_quorum=True, ready=True)
        assert_that([self.readiness.open, self.status()], equal_to([False, Status.JOINING]))
        self.clock.advance(DELAY)
        assert_that(self.status(), equal_to(Status.ACTIVE))
        assert_that(self.changes, equal_to([(True, False)]))

    def test_quorum_loss_deactivates_at_once_and_isolates_later(self) -> None:
        self.become(has_quorum=True, ready=True)
        self.clock.advance(DELAY)
        self.become(has_quorum=False, ready=False)
        assert_that([self.readiness.open, self.readiness.isolated], equal_to([False, False]))
        assert_that(self.status(), equal_to(Status.JOINING))
        self.clock.advance(TIMEOUT)
        assert_that(self.readiness.isolated, equal_to(True))
        self.become(has_quorum=True, ready=False)
        assert_that([self.readiness.open, self.readiness.isolated], equal_to([False, False]))
        assert_that(
            self.changes, equal_to([(True, False), (False, False), (False, True), (False, False)])
        )

    def test_short_partitions_do_not_add_up_to_an_isolation(self) -> None:
        for _ in range(3):
            self.become(has_quorum=False, ready=False)
            self.clock.advance(TIMEOUT - 0.1)
            self.become(has_quorum=True, ready=True)
        assert_that(self.readiness.isolated, equal_to(False))

    def test_quorum_loss_during_the_delay_prevents_activation(self) -> None:
        self.become(has_quorum=True, ready=True)
        self.become(has_quorum=False, ready=False)
        self.clock.advance(1)
        assert_that(self.changes, empty())

    def test_overdue_sync_excludes_the_node_until_it_completes(self) -> None:
        self.become(has_quorum=True, ready=False)
        self.become(has_quorum=True, ready=False)
        self.clock.advance(PATIENCE)
        self.clock.advance(PATIENCE)
        self.become(has_quorum=True, ready=True)
        assert_that(self.unsettled, equal_to([True, False]))

    def test_slow_node_of_a_large_cluster_gets_a_bounded_extension(self) -> None:
        self.readiness = self.build(large=True)
        self.membership.health.late(1.0)
        self.assert_extended()

    def test_new_node_of_a_large_cluster_gets_a_bounded_extension(self) -> None:
        self.readiness = self.build(large=True, new=True)
        self.assert_extended()

    def test_overdue_node_stays_eligible_if_no_peer_could_take_over(self) -> None:
        self.readiness = self.build(large=True)
        self.become(has_quorum=True, ready=False)
        self.clock.pump([PATIENCE] * 2 * GRACE_PERIODS)
        assert_that(self.unsettled, empty())

    def assert_extended(self) -> None:
        FakePeers(config(), self.membership.roster).publish("flip1")
        self.become(has_quorum=True, ready=False)
        for _ in range(GRACE_PERIODS - 1):
            self.clock.advance(PATIENCE)
        assert_that(self.unsettled, empty())
        self.clock.advance(PATIENCE)
        assert_that(self.unsettled, equal_to([True]))

    def test_sync_is_not_overdue_without_quorum(self) -> None:
        """Peers decide by failure votes in that case."""
        self.become(has_quorum=True, ready=False)
        self.become(has_quorum=False, ready=False)
        self.clock.advance(2 * PATIENCE)
        assert_that(self.unsettled, empty())

    def test_isolated_new_node_excludes_itself(self) -> None:
        """Most peers do not have it in their configuration, and so cannot vote against it."""
        self.readiness = self.build(new=True)
        self.become(has_quorum=False, ready=False)
        self.clock.advance(TIMEOUT)
        self.become(has_quorum=True, ready=True)
        assert_that(self.unsettled, equal_to([True, False]))

    def test_leaving_status_is_not_overwritten(self) -> None:
        self.become(has_quorum=True, ready=True)
        self.membership.own.amend(status=Status.LEAVING)
        self.readiness.leave()
        self.become(has_quorum=False, ready=False)
        self.become(has_quorum=True, ready=True)
        assert_that(self.status(), equal_to(Status.LEAVING))

    def test_new_timeouts_apply_to_running_timers(self) -> None:
        self.become(has_quorum=False, ready=False)
        self.clock.advance(1)
        self.readiness.switch(delay=9, timeout=3, patience=PATIENCE, large=False)
        self.clock.advance(1.9)
        assert_that(self.readiness.isolated, equal_to(False))
        self.clock.advance(0.2)
        assert_that(self.readiness.isolated, equal_to(True))
        self.become(has_quorum=True, ready=True)
        self.clock.advance(1)
        self.readiness.switch(delay=0.5, timeout=3, patience=PATIENCE, large=False)
        self.clock.advance(0)
        assert_that(self.readiness.open, equal_to(True))

    def test_restart_does_not_postpone_isolation(self) -> None:
        self.become(has_quorum=False, ready=False)
        self.clock.advance(TIMEOUT - 0.1)
        memory = self.readiness.memory()
        self.readiness.stop()
        self.readiness = self.build()
        self.readiness.resume(memory)
        self.become(has_quorum=False, ready=False)
        self.clock.advance(0.2)
        assert_that(self.readiness.isolated, equal_to(True))

    def test_readmitted_node_publishes_readiness_gained_while_removed(self) -> None:
        self.readiness.leave()
        self.become(has_quorum=True, ready=True)
        self.clock.advance(DELAY)
        self.readiness.stay()
        assert_that([self.readiness.leaving, self.status()], equal_to([False, Status.ACTIVE]))

    def test_stop_cancels_all_timers(self) -> None:
        self.become(has_quorum=True, ready=True)
        self.become(has_quorum=False, ready=False)
        self.readiness.stop()
        assert_that(self.clock.getDelayedCalls(), empty())
