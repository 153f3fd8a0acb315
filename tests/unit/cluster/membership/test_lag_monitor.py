"""Tests for `LagMonitor` and `repeating`."""

from __future__ import annotations

import random

from hamcrest import assert_that, close_to, empty, equal_to, has_length
from twisted.internet.task import Clock, LoopingCall

from flip.cluster.membership.health import LagMonitor
from flip.cluster.membership.repeat import repeating
from tests.support.matchers import contains_exactly
from tests.unit.cluster.membership.samples import ClockTestCase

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

    def test_schedule_is_that_of_a_plain_looping_call(self):
        def schedule(make, start, interval):
            clock, rng, times = Clock(), random.Random(1), []
            clock.advance(start)
            loop = make(clock, lambda: times.append(clock.seconds()))
            loop.clock = clock
            loop.start(interval)
            for _ in range(300):
                (call,) = clock.getDelayedCalls()
                lag = rng.choice([0, 0, 0, rng.uniform(0, 3 * interval)])
                clock.advance(call.getTime() - clock.seconds() + lag)
                if rng.random() < 0.02:
                    loop.reset()
            return times

        for case in ((0, 1.0), (1000, 0.1), (1e6, 0.05), (1.7e9, 1 / 3)):
            plain = schedule(lambda clock, call: LoopingCall(call), *case)
            found = schedule(lambda clock, call: repeating(clock, call, "the test"), *case)
            assert_that(found, equal_to(plain), str(case))

    def test_call_that_restarts_the_loop_leaves_one_timer(self):
        def restart():
            loop.stop()
            loop.start(2.0, now=False)

        loop = repeating(self.clock, restart, "the test")
        loop.start(1.0)
        assert_that([call.getTime() for call in self.clock.getDelayedCalls()], equal_to([1002]))
        loop.stop()
        loop.stop()  # harmless
