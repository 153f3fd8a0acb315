"""Tests for `flip.cluster.membership.probe`: retries, indirect probes and the verdict."""

from __future__ import annotations

from hamcrest import assert_that, close_to, empty, equal_to, has_length

from flip.cluster.membership.health import LATE
from flip.cluster.membership.probe import Probe, Verdict
from tests.support.matchers import contains_exactly
from tests.unit.cluster.membership.samples import ClockTestCase

TIMEOUT = 1.5


class ProbeTests(ClockTestCase):
    """One probe of 1.5 s."""

    def setUp(self) -> None:
        super().setUp()
        self.pings: list[float] = []
        self.requests: list[float] = []
        self.doubts: list[float] = []
        self.verdicts: list[Verdict] = []
        self.probe = self.make()
        self.addCleanup(lambda: self.probe.stop())

    def make(self, **options) -> Probe:
        return Probe(
            self.clock,
            "b",
            5,
            TIMEOUT,
            ping=lambda probe: self.pings.append(self.elapsed),
            ask_others=lambda probe: self.requests.append(self.elapsed),
            doubt=lambda probe: self.doubts.append(self.elapsed),
            **options,
        )

    @property
    def elapsed(self) -> float:
        return round(self.clock.seconds() - self.probe.began, 2)

    def start(self) -> None:
        self.probe.start().addCallback(self.verdicts.append)

    def test_silent_target_is_missed_after_six_tries(self) -> None:
        """The last four tries also use helpers, and suspicion begins at a third of the timeout."""
        self.start()
        self.run_for(TIMEOUT - 0.02)
        assert_that(self.pings, contains_exactly(*(close_to(n / 4, 0.02) for n in range(6))))
        assert_that(self.requests, contains_exactly(*(close_to(n / 4, 0.02) for n in range(2, 6))))
        assert_that(self.doubts, contains_exactly(close_to(TIMEOUT / 3, 0.02)))
        assert_that(self.verdicts, empty())
        self.run_for(0.04)
        assert_that(self.verdicts, equal_to([Verdict.MISSED]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_overdue_ack_adds_a_try_without_moving_the_deadline(self):
        self.probe = self.make(overdue=0.05, alert=True)
        self.start()
        self.run_for(TIMEOUT - 0.02)
        assert_that(self.pings[:3], contains_exactly(*(close_to(t, 0.02) for t in (0, 0.05, 0.25))))
        assert_that(self.requests[:2], contains_exactly(close_to(0.05, 0.02), close_to(0.5, 0.02)))
        assert_that((len(self.pings), self.verdicts), equal_to((7, [])))
        self.run_for(0.04)
        assert_that(self.verdicts, equal_to([Verdict.MISSED]))

    def test_single_try_probe_sends_one_ping(self):
        """Retries are pointless for a probe that cannot lead to a vote."""
        self.probe = self.make(once=True)
        self.start()
        self.run_for(TIMEOUT + 0.02)
        assert_that((self.pings, self.requests), equal_to(([0.0], [])))
        assert_that(self.verdicts, equal_to([Verdict.MISSED]))

    def test_ack_ends_the_probe_and_cancels_its_timers(self) -> None:
        self.start()
        self.run_for(0.3)
        self.probe.answered()
        assert_that(self.verdicts, equal_to([Verdict.ANSWERED]))
        assert_that(self.clock.getDelayedCalls(), empty())
        assert_that(self.requests + self.doubts, empty())

    def test_synchronous_ack_leaves_no_timers(self) -> None:
        self.probe = Probe(
            self.clock,
            "b",
            5,
            TIMEOUT,
            ping=lambda probe: probe.answered(),
            ask_others=lambda probe: None,
            doubt=lambda probe: None,
        )
        self.start()
        assert_that(self.verdicts, equal_to([Verdict.ANSWERED]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_ack_after_the_verdict_is_ignored(self) -> None:
        self.start()
        self.run_for(TIMEOUT + 0.1)
        self.probe.answered()
        assert_that(self.verdicts, equal_to([Verdict.MISSED]))

    def test_stopped_probe_is_unjudged(self) -> None:
        self.start()
        self.probe.stop()
        assert_that(self.verdicts, equal_to([Verdict.UNJUDGED]))

    def test_nudge_pings_at_most_once_between_two_tries(self) -> None:
        self.start()
        self.run_for(0.1)
        self.probe.nudge()
        self.probe.nudge()
        assert_that(self.pings, equal_to([0.0, 0.1]))
        self.run_for(0.2)
        self.probe.nudge()
        assert_that(self.pings, has_length(4))

    def test_stall_past_the_deadline_leaves_the_probe_unjudged(self) -> None:
        self.start()
        self.run_for(1.4)
        self.clock.rightNow += 10
        self.clock.advance(0)
        assert_that(self.verdicts, equal_to([Verdict.UNJUDGED]))

    def test_ack_queued_during_a_stall_does_not_count_as_a_miss(self) -> None:
        self.start()
        self.run_for(1.4)
        # After a stall the reactor runs the due timers first, then reads the sockets.
        self.clock.callLater(0.1 + LATE, lambda: self.clock.callLater(0, self.probe.answered))
        self.clock.advance(5)
        assert_that(self.verdicts, equal_to([Verdict.UNJUDGED]))

    def test_socket_is_read_before_the_verdict(self) -> None:
        self.clock.callLater(TIMEOUT, lambda: self.clock.callLater(0, self.probe.answered))
        self.start()
        self.run_for(TIMEOUT + 0.02)
        assert_that(self.verdicts, equal_to([Verdict.ANSWERED]))

    def test_stall_that_skips_most_tries_leaves_the_probe_unjudged(self) -> None:
        """A single unanswered ping is not enough evidence."""
        self.start()
        self.run_for(0.1)
        self.clock.advance(1.35)
        self.run_for(0.1)
        assert_that(self.verdicts, equal_to([Verdict.UNJUDGED]))

    def test_one_skipped_try_still_allows_a_miss(self) -> None:
        self.start()
        self.run_for(0.2)
        self.clock.advance(0.35)
        self.run_for(1.0)
        assert_that((len(self.pings), self.verdicts), equal_to((5, [Verdict.MISSED])))

    def test_exception_in_ping_is_logged_and_leaves_the_probe_unjudged(self) -> None:

        def ping(probe: Probe) -> None:
            raise ZeroDivisionError

        self.probe = Probe(
            self.clock,
            "b",
            5,
            TIMEOUT,
            ping=ping,
            ask_others=lambda probe: None,
            doubt=lambda probe: None,
        )
        self.start()
        self.run_for(TIMEOUT + 0.1)
        assert_that(self.verdicts, equal_to([Verdict.UNJUDGED]))
        assert_that(self.errors(ZeroDivisionError), has_length(1))
