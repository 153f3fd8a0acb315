"""Tests for `flip.base.timers`, and for the backoff in `flip.base.durations`."""

import math

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.base.durations import backoff
from flip.base.timers import Timers


class TimersTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.timers = Timers(self.clock)
        self.calls = []

    def record(self, *args):
        self.calls.append((self.clock.seconds(), *args))

    def run_clock(self):
        self.clock.pump([0] + [1] * 10)

    def test_start_replaces_the_pending_call(self):
        self.timers.start(1, self.record)
        self.timers.start(3, self.record)
        self.run_clock()
        assert_that(self.calls, equal_to([(3,)]))

    def test_ensure_keeps_the_pending_call(self):
        self.timers.ensure(3, self.record)
        self.timers.ensure(1, self.record)
        self.run_clock()
        assert_that(self.calls, equal_to([(3,)]))

    def test_by_advances_a_call_but_never_postpones_it(self):
        for time in (5, 2, 7):
            self.timers.by(time, self.record)
        assert_that(self.timers.deadline(self.record), equal_to(2))
        self.run_clock()
        assert_that(self.calls, equal_to([(2,)]))

    def test_past_time_means_now_and_infinity_means_never(self):
        self.timers.by(-5, self.record, "past")
        self.timers.start(1, self.record, "never")
        self.timers.start(math.inf, self.record, "never")
        self.run_clock()
        assert_that(self.calls, equal_to([(0, "past")]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_different_arguments_are_different_timers(self):
        for name in "abc":
            self.timers.start(1, self.record, name)
        self.timers.cancel(self.record, "b")
        self.run_clock()
        assert_that(self.calls, equal_to([(1, "a"), (1, "c")]))

    def test_running_call_is_not_pending_and_can_schedule_itself(self):
        def repeat():
            self.record(self.timers.pending(repeat), self.timers.deadline(repeat))
            self.timers.ensure(4, repeat)

        self.timers.start(4, repeat)
        self.run_clock()
        assert_that(self.calls, equal_to([(4, False, None), (8, False, None)]))

    def test_stop_cancels_every_call_and_ignores_later_requests(self):
        self.timers.start(1, self.record, "a")
        self.timers.start(2, self.record, "b")
        self.timers.stop()
        for request in (self.timers.start, self.timers.ensure, self.timers.by):
            request(1, self.record)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_clear_cancels_every_call_but_accepts_later_requests(self):
        self.timers.start(1, self.record)
        self.timers.clear()
        self.timers.ensure(2, self.record)
        self.run_clock()
        assert_that(self.calls, equal_to([(2,)]))


class BackoffTests(SynchronousTestCase):
    def test_delay_doubles_up_to_the_limit_without_overflow(self):
        delays = [backoff(doublings, 0.5, 3.0) for doublings in (0, 1, 2, 3, 10**6)]
        assert_that(delays, equal_to([0.5, 1.0, 2.0, 3.0, 3.0]))
