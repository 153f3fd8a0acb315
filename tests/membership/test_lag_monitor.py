"""Tests for `LagMonitor` and `repeating`."""

from __future__ import annotations

from hamcrest import assert_that, close_to, empty, equal_to, has_length

from flip.membership.health import LagMonitor
from flip.membership.repeat import repeating
from tests.matchers import contains_exactly
from tests.membership.samples import ClockTestCase

PERIOD = 0.25


class LagMonitorTests(ClockTestCase):
    """A monitor that ticks every 0.25 s."""

    def setUp(self) -> None:
        super().setUp()
        self.late: list[float] = []
        self.lag_monitor = LagMonitor(self.clock, PERIOD, self.late.append)
        self.lag_monitor.start()
        self.addCleanup(self.lag_monitor.stop)

    def test_punctual_ticks_report_no_lag(self) -> None:
        self.run_for(10, 0.05)
        assert_that(self.late, empty())

    def test_lag_under_100_ms_is_tolerated(self) -> None:
        for _ in range(8):
            self.clock.advance(PERIOD + 0.09)
        assert_that(self.late, empty())

    def test_lag_over_100_ms_is_reported(self) -> None:
        self.clock.advance(PERIOD + 0.11)
        assert_that(self.late, contains_exactly(close_to(PERIOD + 0.11, 0.001)))

    def test_stall_is_reported_once(self) -> None:
        self.run_for(1)
        self.clock.advance(2.0)
        self.run_for(3, 0.05)
        assert_that(self.late, contains_exactly(close_to(2.0, PERIOD)))

    def test_stall_right_after_a_tick_is_reported_in_full(self) -> None:
        self.clock.advance(PERIOD)
        self.clock.advance(1.5)
        assert_that(self.late, equal_to([1.5]))

    def test_check_reports_a_stall_before_the_next_tick_and_only_once(self) -> None:
        self.run_for(1)
        self.clock.rightNow += 5.0  # a stall, after which the timers have not run yet
        self.lag_monitor.check()
        assert_that(self.late, has_length(1))
        self.clock.advance(0)
        self.run_for(1, 0.05)
        assert_that(self.late, has_length(1))

    def test_period_change_right_after_a_stall_still_reports_it(self) -> None:
        self.run_for(1)
        self.clock.rightNow += 5.0
        self.lag_monitor.switch(2 * PERIOD)
        assert_that(self.late, has_length(1))
        self.run_for(1, 0.05)
        assert_that(self.late, has_length(1))

    def test_stopped_monitor_reports_nothing(self) -> None:
        self.lag_monitor.stop()
        self.clock.advance(10)
        self.lag_monitor.check()
        assert_that(self.late, empty())

    def test_observer_exception_does_not_stop_the_monitor(self) -> None:

        def late(silence: float) -> None:
            self.late.append(silence)
            raise ZeroDivisionError

        lag_monitor = LagMonitor(self.clock, PERIOD, late)
        lag_monitor.start()
        self.addCleanup(lag_monitor.stop)
        self.late.clear()
        self.clock.advance(3)
        self.clock.advance(3)
        assert_that(self.errors(ZeroDivisionError), has_length(2))


class RepeatingTests(ClockTestCase):
    """A loop that ends only when it is stopped."""

    def test_exception_is_logged_and_the_loop_continues(self) -> None:
        rounds: list[float] = []

        def call() -> None:
            rounds.append(self.clock.seconds())
            if len(rounds) == 2:
                raise ZeroDivisionError

        loop = repeating(self.clock, call, "the test")
        loop.start(1.0)
        self.clock.pump([1.0] * 3)
        loop.stop()
        assert_that(rounds, equal_to([1000, 1001, 1002, 1003]))
        assert_that(self.errors(ZeroDivisionError), has_length(1))
