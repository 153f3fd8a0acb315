"""Tests for `flip.reconciler.candidacy.eligibility`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to, none
from twisted.internet.task import Clock
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import EligibilityState, eligibility_state
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config, system
from tests.unit.reconciler.exclusions import admit, exclude, excluded
from tests.unit.reconciler.fakes import FakeMembership


class EligibilityTests(SynchronousTestCase):
    """The eligibility that a node publishes."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.passes = 0
        one = config(system("ip"), system("web"))
        self.membership = FakeMembership(one)
        self.eligibility = Eligibility(
            self.clock,
            PassScheduler(self.clock, self.run_pass),
            self.membership,
            one.systems,
        )

    def run_pass(self) -> None:
        self.passes += 1

    def test_node_is_eligible_by_default(self) -> None:
        assert_that(self.eligibility.ineligible, empty())
        assert_that(self.eligibility.reasons("ip"), none())

    def test_exclusion_covers_the_named_systems_and_expires(self) -> None:
        exclude(self.eligibility, "failing", 60, ("ip",))
        assert_that(self.eligibility.ineligible, equal_to(("ip",)))
        assert_that(self.eligibility.reasons("ip"), equal_to("failing"))
        assert_that(
            [excluded(self.eligibility, "failing", name) for name in ("ip", "web")],
            equal_to([True, False]),
        )
        self.clock.advance(59.9)
        assert_that(self.eligibility.ineligible, equal_to(("ip",)))
        with capturedLogs() as logs:
            self.clock.advance(0.2)
        assert_that([self.eligibility.ineligible, self.passes, len(logs)], equal_to([(), 2, 1]))

    def test_exclusion_covers_all_systems_by_default(self) -> None:
        exclude(self.eligibility, "flapping", 1)
        assert_that(self.eligibility.ineligible, equal_to(("ip", "web")))

    def test_system_is_eligible_again_when_the_last_cause_ends(self) -> None:
        exclude(self.eligibility, "flapping", 1)
        exclude(self.eligibility, "failing", 60, ("ip",))
        self.clock.advance(1)
        assert_that(self.eligibility.ineligible, equal_to(("ip",)))
        admit(self.eligibility, "failing")
        assert_that(self.eligibility.ineligible, empty())

    def test_repeated_cause_restarts_its_timer(self) -> None:
        exclude(self.eligibility, "flapping", 1)
        self.clock.advance(0.9)
        exclude(self.eligibility, "flapping", 2)
        self.clock.advance(1.9)
        assert_that(self.eligibility.ineligible, equal_to(("ip", "web")))
        self.clock.advance(0.2)
        assert_that(self.eligibility.ineligible, empty())

    def test_exclusion_without_a_duration_lasts_until_lifted(self) -> None:
        exclude(self.eligibility, "behind", None)
        self.clock.advance(1e6)
        assert_that(self.eligibility.ineligible, equal_to(("ip", "web")))
        admit(self.eligibility, "behind", "ip")
        assert_that(self.eligibility.ineligible, equal_to(("web",)))

    def published(self) -> list[EligibilityState]:
        """Return the state of both systems in the own record."""
        return [eligibility_state(self.membership.own.record, name) for name in ("ip", "web")]

    def test_worse_state_is_published_at_once_and_better_on_declare(self) -> None:
        exclude(self.eligibility, "drained", None, ("web",), EligibilityState.DRAINED)
        exclude(self.eligibility, "failing", None, ("web",), EligibilityState.FAILING)
        assert_that(self.published(), equal_to([EligibilityState.FIT, EligibilityState.FAILING]))
        admit(self.eligibility, "failing")
        assert_that(self.published(), equal_to([EligibilityState.FIT, EligibilityState.FAILING]))
        self.eligibility.declare()
        assert_that(self.published(), equal_to([EligibilityState.FIT, EligibilityState.DRAINED]))

    def test_stop_cancels_all_timers(self) -> None:
        exclude(self.eligibility, "flapping", 1)
        self.clock.advance(0)
        self.eligibility.stop()
        assert_that(self.clock.getDelayedCalls(), empty())
