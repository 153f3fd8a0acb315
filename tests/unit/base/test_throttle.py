"""Tests for `flip.base.throttle`."""

import math

from hamcrest import assert_that, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.base.throttle import Throttle


class ThrottleTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.throttle = Throttle(self.clock.seconds, 60)

    def allowed_after(self, *steps):
        results = []
        for seconds in steps:
            self.clock.advance(seconds)
            results.append(self.throttle.allows())
        return results

    def test_refusals_do_not_prolong_the_interval(self):
        allowed = self.allowed_after(0, 30, 29, 1, 0)
        assert_that(allowed, equal_to([True, False, False, True, False]))

    def test_each_topic_has_its_own_interval(self):
        allowed = [self.throttle.allows(topic) for topic in ("a", "b", "a")]
        assert_that(allowed, equal_to([True, True, False]))

    def test_clock_that_is_set_back_does_not_silence_a_topic(self):
        assert_that(self.allowed_after(5000, -3600, 1), equal_to([True, True, False]))

    def test_elapsed_time_counts_from_the_last_allowed_call(self):
        assert_that(self.throttle.elapsed(), equal_to(math.inf))
        self.allowed_after(10, 20)
        assert_that(self.throttle.elapsed(), equal_to(20))
