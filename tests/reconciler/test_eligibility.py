"""Tests for `flip.reconciler.eligibility`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to, none
from twisted.internet.task import Clock
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.eligibility import Eligibility
from flip.reconciler.hook_queue import PassScheduler
from flip.wire.eligibility import EligibilityState, standing
from tests.configuration import config, system
from tests.reconciler.bed import StandIn


class FitnessTests(SynchronousTestCase):
    """What a node declares about itself."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.turns = 0
        one = config(system("ip"), system("web"))
        self.membership = StandIn(one)
        self.eligibility = Eligibility(
            self.clock,
            PassScheduler(self.clock, self.take_turn),
            self.membership.as_membership(),
            one.systems,
        )

    def take_turn(self) -> None:
        self.turns += 1

    def test_fit(self) -> None:
        """A node is eligible for everything until it says otherwise."""
        assert_that(self.eligibility.ineligible, empty())
        assert_that(self.eligibility.reasons("ip"), none())

    def test_one_system(self) -> None:
        """An exclusion is for the systems named, and ends by itself."""
        self.eligibility.exclude("failing", 60, ("ip",))
        assert_that(self.eligibility.ineligible, equal_to(("ip",)))
        assert_that(self.eligibility.reasons("ip"), equal_to("failing"))
        assert_that(
            [self.eligibility.excluded("failing", name) for name in ("ip", "web")],
            equal_to([True, False]),
        )
        self.clock.advance(59.9)
        assert_that(self.eligibility.ineligible, equal_to(("ip",)))
        with capturedLogs() as logs:
            self.clock.advance(0.2)
        assert_that([self.eligibility.ineligible, self.turns, len(logs)], equal_to([(), 2, 1]))

    def test_all_systems(self) -> None:
        """Without a name it is for all."""
        self.eligibility.exclude("flapping", 1)
        assert_that(self.eligibility.ineligible, equal_to(("ip", "web")))

    def test_several_causes(self) -> None:
        """A system is eligible again when the last cause is gone."""
        self.eligibility.exclude("flapping", 1)
        self.eligibility.exclude("failing", 60, ("ip",))
        self.clock.advance(1)
        assert_that(self.eligibility.ineligible, equal_to(("ip",)))
        self.eligibility.admit("failing")
        assert_that(self.eligibility.ineligible, empty())

    def test_again(self) -> None:
        """The same cause again counts from now."""
        self.eligibility.exclude("flapping", 1)
        self.clock.advance(0.9)
        self.eligibility.exclude("flapping", 2)
        self.clock.advance(1.9)
        assert_that(self.eligibility.ineligible, equal_to(("ip", "web")))
        self.clock.advance(0.2)
        assert_that(self.eligibility.ineligible, empty())

    def test_without_end(self) -> None:
        """Some exclusions last until they are taken back."""
        self.eligibility.exclude("behind", None)
        self.clock.advance(1e6)
        assert_that(self.eligibility.ineligible, equal_to(("ip", "web")))
        self.eligibility.admit("behind", "ip")
        assert_that(self.eligibility.ineligible, equal_to(("web",)))

    def said(self) -> list[EligibilityState]:
        """What the record says of both systems."""
        return [standing(self.membership.own.record, name) for name in ("ip", "web")]

    def test_declared(self) -> None:
        """The worst is said at once, what is better only when it is declared."""
        self.eligibility.exclude("drained", None, ("web",), EligibilityState.DRAINED)
        self.eligibility.exclude("failing", None, ("web",), EligibilityState.FAILING)
        assert_that(self.said(), equal_to([EligibilityState.FIT, EligibilityState.FAILING]))
        self.eligibility.admit("failing")
        assert_that(self.said(), equal_to([EligibilityState.FIT, EligibilityState.FAILING]))
        self.eligibility.declare()
        assert_that(self.said(), equal_to([EligibilityState.FIT, EligibilityState.DRAINED]))

    def test_stop(self) -> None:
        """No timer is left but that of the keeper's turn."""
        self.eligibility.exclude("flapping", 1)
        self.clock.advance(0)
        self.eligibility.stop()
        assert_that(self.clock.getDelayedCalls(), empty())
