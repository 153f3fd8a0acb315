"""Tests for `flip.adapters.timers`, under its released name."""

from __future__ import annotations

from flip.exclusive.timers import Timers
from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase


class TimersTests(SynchronousTestCase):
    """Named one-shot timers."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(100)
        self.timers = Timers(self.clock)
        self.fired: list[float] = []

    def at(self, time: float, name: str = "one") -> None:
        self.timers.at(name, time, lambda: self.fired.append(self.clock.seconds()))

    def test_timer_set_repeatedly_fires_once_at_the_earliest_time(self) -> None:
        for time in (103.0, 101.0, 102.0):
            self.at(time)
        self.clock.pump([0.5] * 10)
        assert_that(self.fired, equal_to([101.0]))

    def test_fired_timer_is_unset_and_can_be_set_again(self) -> None:
        assert_that(self.timers.is_set("one"), equal_to(False))
        self.at(101)
        assert_that(self.timers.is_set("one"), equal_to(True))
        self.clock.advance(1)
        assert_that(self.timers.is_set("one"), equal_to(False))
        self.at(102)
        self.clock.advance(1)
        assert_that(self.fired, equal_to([101.0, 102.0]))

    def test_timers_with_different_names_are_independent(self) -> None:
        self.at(101, "one")
        self.at(102, "two")
        self.clock.pump([1, 1])
        assert_that(self.fired, equal_to([101.0, 102.0]))

    def test_time_in_the_past_fires_in_the_next_turn(self) -> None:
        self.at(5)
        assert_that(self.fired, empty())
        self.clock.advance(0)
        assert_that(self.fired, equal_to([100.0]))

    def test_no_timer_fires_or_can_be_set_after_stop(self) -> None:
        self.at(101)
        self.timers.stop()
        self.at(101, "two")
        self.clock.advance(5)
        assert_that([self.fired, self.clock.getDelayedCalls()], equal_to([[], []]))
