"""Tests for `flip.base.steps`."""

from functools import partial

from hamcrest import assert_that, equal_to, has_length, less_than
from twisted.internet.defer import CancelledError
from twisted.trial.unittest import SynchronousTestCase

from flip.base.steps import LONGEST_SLICE, POINTS, PORTION, Backlog, Pace, Stepper
from flip.base.time_slicer import SLICE
from tests.support.steps import TurnClock


class StepperCase(SynchronousTestCase):
    def setUp(self):
        self.clock = TurnClock()
        self.stepper = Stepper(self.clock)
        self.taken = []

    def take(self, name, seconds=1.1 * SLICE):
        self.clock.rightNow += seconds
        self.taken.append(name)

    def steps(self, name, count):
        for _ in range(count):
            self.take(name)
            yield
        return name

    def finish(self):
        while self.clock.calls:
            self.clock.turn()


class StepperTests(StepperCase):
    def test_short_computation_finishes_at_once(self):
        assert_that(
            self.successResultOf(self.stepper.run(self.steps("a", 0), "one")), equal_to("a")
        )

    def test_all_computations_share_one_slice(self):
        for name in "abc":
            self.stepper.run(self.steps(name, 5), queue=name)
        assert_that(self.taken, has_length(1))
        self.clock.turn()
        assert_that(self.taken, has_length(2))

    def test_long_turns_lengthen_the_slice_up_to_a_limit(self):
        self.stepper.run(self.steps("a", 100), "one")
        self.clock.rightNow += 10
        self.clock.turn()
        assert_that(self.taken, has_length(2 + int(LONGEST_SLICE / (1.1 * SLICE))))

    def test_one_queue_keeps_its_order_and_queues_take_turns(self):
        for name, queue in ("a", "one"), ("b", "one"), ("c", "two"):
            self.stepper.run(self.steps(name, 3), queue)
        self.finish()
        assert_that(self.taken.index("c"), less_than(3))
        assert_that([name for name in self.taken if name != "c"], equal_to([*"aaabbb"]))

    def test_cancelled_computation_takes_no_further_step(self):
        first, second = (self.stepper.run(self.steps(name, 2), "one") for name in "ab")
        first.cancel()
        self.finish()
        self.failureResultOf(first, CancelledError)
        self.successResultOf(second)
        assert_that(self.taken, equal_to([*"abb"]))

    def test_failure_ends_only_its_computation(self):
        failing = self.stepper.run((1 / 0 for _ in "a"), "one")
        self.failureResultOf(failing, ZeroDivisionError)
        self.successResultOf(self.stepper.run(self.steps("b", 0), "one"))


class BacklogTests(StepperCase):
    def add(self, backlog, count):
        for number in range(count):
            backlog.add(partial(self.take, number))

    def test_calls_beyond_a_portion_wait_in_their_order(self):
        backlog = Backlog(self.stepper)
        self.add(backlog, 3 * PORTION)
        assert_that(self.taken, has_length(PORTION + 1))
        self.clock.turn()
        backlog.add(partial(self.take, "late"))
        self.finish()
        assert_that(self.taken, equal_to([*range(3 * PORTION), "late"]))

    def test_flush_makes_the_waiting_calls_despite_an_error(self):
        backlog = Backlog(self.stepper)
        self.add(backlog, 2 * PORTION)
        backlog.add(lambda: 1 / 0)
        backlog.add(partial(self.take, "last"))
        backlog.flush()
        assert_that(self.taken, equal_to([*range(2 * PORTION), "last"]))
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))


class PaceTests(SynchronousTestCase):
    def test_pause_is_due_after_many_systems_or_many_data_points(self):
        pace = Pace()
        pauses = [len(pace.after(1)) for _ in range(PORTION)]
        assert_that(pauses, equal_to([0] * (PORTION - 1) + [1]))
        assert_that(pace.after(POINTS), has_length(1))
