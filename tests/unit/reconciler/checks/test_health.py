"""Tests for `flip.reconciler.checks.health`: rise, fall, timing and stalls."""

from __future__ import annotations

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_length,
    string_contains_in_order,
)
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.task import Clock
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.member import Change
from flip.cluster.wire.eligibility import EligibilityState, eligibility_state
from flip.config import Check
from flip.errors import CheckFailed
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.checks.health import HealthChecks
from flip.reconciler.checks.schedule import STUCK_AFTER
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config, system
from tests.support.samples import examples
from tests.unit.reconciler.checks.fakes import Prober
from tests.unit.reconciler.exclusions import FAILS, UNKNOWN
from tests.unit.reconciler.fakes import FakeMembership

INTERVAL, TIMEOUT, RISE, FALL = 1.0, 0.5, 2, 3


def check(rise: int = RISE, fall: int = FALL) -> Check:
    return Check("tcp", "127.0.0.1:80", 200, INTERVAL, TIMEOUT, rise, fall)


class HealthCase(SynchronousTestCase):
    """The check of one system."""

    def setUp(self) -> None:
        self.build()

    def build(self, *, rise: int = RISE, fall: int = FALL) -> None:
        self.clock = Clock()
        self.events: list[tuple[str, str]] = []
        self.published: list[EligibilityState] = []
        one = config(system(check=check(rise, fall)))
        membership = FakeMembership(one)
        membership.roster.subscribe(self.changed)
        turn = PassScheduler(self.clock, lambda: self.eligibility.declare())
        self.eligibility = Eligibility(self.clock, turn, membership, ("ip",))
        self.prober = Prober()
        self.health = HealthChecks(
            one,
            self.clock,
            lambda: self.prober,
            self.eligibility,
            lambda kind, text, about: self.events.append((kind, text)),
        )
        self.addCleanup(self.health.stop)
        self.health.start()

    def changed(self, change: Change) -> None:
        """Record each change of the state that this node publishes."""
        state = eligibility_state(change.record, "ip")
        if self.published[-1:] != [state]:
            self.published.append(state)

    def state(self) -> EligibilityState:
        return self.eligibility.state("ip")

    def pass_time(self, seconds: float) -> None:
        """Advance the clock in small steps, so that no stall is detected."""
        for _ in range(round(seconds / 0.05) + 1):
            self.clock.advance(0.05)

    def end(self, good: bool, reason: str = "refused") -> None:
        """Complete the running check, and wait for the next one to start."""
        probe = self.prober.pending.pop()
        if good:
            probe.callback(None)
        else:
            probe.errback(CheckFailed(reason))
        self.pass_time(INTERVAL)

    def results(self, outcomes: str) -> list[EligibilityState]:
        """Return the state after each result: "+" is a success, "-" a failure."""
        found = []
        for result in outcomes:
            self.end(result == "+")
            found.append(self.state())
        return found


class RiseAndFallTests(HealthCase):
    """The number of results that changes the state."""

    def test_state_is_unknown_until_the_first_result(self) -> None:
        assert_that(self.state(), equal_to(EligibilityState.UNKNOWN))
        assert_that(self.eligibility.reasons("ip"), equal_to(UNKNOWN))

    def test_first_success_makes_the_node_healthy(self) -> None:
        self.end(True)
        assert_that(self.published, equal_to([EligibilityState.UNKNOWN, EligibilityState.FIT]))

    def test_first_failure_makes_the_node_unhealthy_without_a_healthy_phase(self) -> None:
        self.end(False)
        assert_that(self.published, equal_to([EligibilityState.UNKNOWN, EligibilityState.UNFIT]))
        assert_that(self.eligibility.reasons("ip"), equal_to(FAILS))

    def test_fall_consecutive_failures_make_the_node_unhealthy(self) -> None:
        healthy, unhealthy = EligibilityState.FIT, EligibilityState.UNFIT
        assert_that(self.results("+--+--"), equal_to([healthy] * 6))
        assert_that(self.results("-"), equal_to([unhealthy]))
        assert_that(self.events[-1][0], equal_to("unfit"))
        assert_that(self.events[-1][1], string_contains_in_order("3 times", "refused"))

    def test_rise_consecutive_successes_make_the_node_healthy(self) -> None:
        healthy, unhealthy = EligibilityState.FIT, EligibilityState.UNFIT
        assert_that(self.results("-+-++"), equal_to([unhealthy] * 4 + [healthy]))
        assert_that(self.events[-1][0], equal_to("fit"))

    @examples(100)
    @given(st.integers(1, 4), st.integers(1, 4), st.text("+-", min_size=1, max_size=40))
    def test_state_follows_a_counter_of_consecutive_results(
        self, rise: int, fall: int, results: str
    ) -> None:
        self.build(rise=rise, fall=fall)
        healthy, expected = results[0] == "+", []
        for end in range(1, len(results) + 1):
            if healthy and results[:end].endswith("-" * fall):
                healthy = False
            elif not healthy and results[1:end].endswith("+" * rise):
                healthy = True
            expected.append(EligibilityState.FIT if healthy else EligibilityState.UNFIT)
        assert_that(self.results(results), equal_to(expected))


class TimingTests(HealthCase):
    """Checks start on schedule, and never overlap."""

    def test_interval_counts_from_the_start_of_a_check(self) -> None:
        self.pass_time(0.4)
        self.prober.pending.pop().callback(None)
        self.pass_time(0.4)
        assert_that(self.prober.begun, equal_to(1))
        self.pass_time(0.1)
        assert_that(self.prober.begun, equal_to(2))

    def test_next_check_waits_for_a_slow_one(self) -> None:
        self.pass_time(2.5)
        assert_that(self.prober.begun, equal_to(1))
        self.prober.pending.pop().callback(None)
        self.pass_time(0.05)
        assert_that(self.prober.begun, equal_to(2))

    def test_unkillable_check_fails_repeatedly_and_no_other_starts(self) -> None:
        self.end(True)
        self.pass_time(TIMEOUT + STUCK_AFTER + (FALL - 1) * INTERVAL + 0.2)
        assert_that([self.state(), self.prober.begun], equal_to([EligibilityState.UNFIT, 2]))
        assert_that(self.health.condition("ip").reason, contains_string("killed"))
        self.prober.pending.pop().callback(None)
        self.pass_time(0.1)
        assert_that(self.prober.begun, equal_to(3))

    def test_stop_cancels_the_check_without_changing_the_state(self) -> None:
        self.end(True)
        with capturedLogs() as logs:
            self.health.stop()
        assert_that([self.prober.cancelled, self.state()], equal_to([1, EligibilityState.FIT]))
        assert_that(logs, empty())
        assert_that(self.clock.getDelayedCalls(), empty())


class StallTests(HealthCase):
    """Checks can fail during a stall of this node although the service is healthy."""

    def test_failure_after_a_stall_is_ignored_and_rechecked_at_once(self) -> None:
        self.end(True)
        self.clock.advance(8)  # stopped and continued: all timers fire at once
        with capturedLogs() as logs:
            self.prober.pending.pop().errback(CheckFailed("no response within 0.5 s"))
        assert_that(self.health.condition("ip").failures, equal_to(0))
        assert_that(logs, has_length(1))
        self.clock.advance(0)
        assert_that(self.prober.begun, equal_to(3))

    def test_failure_after_a_stall_does_not_make_a_check_unstable(self) -> None:
        self.end(True)
        self.clock.advance(8)
        self.prober.pending.pop().errback(CheckFailed("no response within 0.5 s"))
        assert_that(self.health.memory().checks[0].recent_failures, equal_to(0))

    def test_constant_stalls_do_not_excuse_failures_forever(self) -> None:
        self.end(True)
        for _ in range(2 * FALL):
            assert_that(self.state(), equal_to(EligibilityState.FIT))
            self.clock.advance(8)
            self.prober.pending.pop().errback(CheckFailed("refused"))
            self.clock.advance(0)
        assert_that(self.state(), equal_to(EligibilityState.UNFIT))

    def test_one_long_stall_is_ignored_even_with_fall_1(self) -> None:
        self.build(fall=1)
        self.end(True)
        self.clock.advance(60)
        self.prober.pending.pop().errback(CheckFailed("no response within 0.5 s"))
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_success_after_a_stall_counts(self) -> None:
        self.end(False)
        for _ in range(RISE):
            self.clock.advance(8)
            self.prober.pending.pop().callback(None)
            self.clock.advance(0)
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_stall_before_a_check_does_not_excuse_its_failure(self) -> None:
        self.end(True)
        self.clock.advance(8)
        self.prober.pending.pop().callback(None)
        self.pass_time(1)
        for _ in range(FALL):
            self.end(False)
        assert_that(self.state(), equal_to(EligibilityState.UNFIT))


class UnexpectedErrorTests(HealthCase):
    """Unexpected exceptions do not end the checks."""

    def test_unexpected_error_is_logged_and_counts_as_a_failure(self) -> None:
        self.prober.pending.pop().errback(KeyError("a bug"))
        self.pass_time(1)
        assert_that([self.state(), self.prober.begun], equal_to([EligibilityState.UNFIT, 2]))
        assert_that(self.flushLoggedErrors(KeyError), has_length(1))

    def test_synchronous_exception_counts_as_a_failure(self) -> None:
        self.end(True)
        self.prober.error = ZeroDivisionError()
        self.end(True)
        self.pass_time(4 * INTERVAL)
        assert_that(self.state(), equal_to(EligibilityState.UNFIT))
        assert_that(len(self.flushLoggedErrors(ZeroDivisionError)) >= FALL, equal_to(True))
        self.prober.error = None
        self.pass_time(INTERVAL)
        assert_that(self.prober.pending, has_length(1))

    def test_checks_continue_after_an_error_in_handling_a_result(self) -> None:
        self.broken = self.patch(self.eligibility, "remove", self.fail_once)
        self.end(True)
        assert_that(self.prober.begun, equal_to(2))
        assert_that(self.flushLoggedErrors(RuntimeError), has_length(1))

    def fail_once(self, *exclusion) -> None:
        self.broken.restore()
        raise RuntimeError("a bug")
