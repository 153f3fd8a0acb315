"""Garbage collection during startup and takeovers."""

import gc
import weakref

from hamcrest import assert_that, equal_to, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.process import heap
from flip.process.heap import MOST, YOUNG_OBJECTS, collector_paused, size_collector
from tests.support.marks import slow

MARKS = [slow]


class Cycle:
    def __init__(self):
        self.itself = self


class CollectorTests(SynchronousTestCase):
    def setUp(self):
        self.patch(gc, "freeze", lambda: None)
        self.addCleanup(gc.set_threshold, *gc.get_threshold())

    def test_garbage_is_collected_before_the_freeze(self):
        alive = weakref.WeakSet()
        with collector_paused():
            for _ in range(10 * YOUNG_OBJECTS):
                alive.add(Cycle())
            left = len(alive)
        assert_that(left, less_than(2 * YOUNG_OBJECTS))

    def test_threshold_follows_the_data_points_within_bounds(self):
        self.patch(heap, "FEWEST", 700)  # the test process may have a different default
        older = gc.get_threshold()[1:]
        for points, expected in ((1000, 20_000), (10**6, MOST), (1, 700), (0, 700)):
            size_collector(points)
            assert_that(gc.get_threshold(), equal_to((expected, *older)))

    def test_thresholds_are_restored(self):
        before = gc.get_threshold()
        with collector_paused():
            pass
        assert_that(gc.get_threshold(), equal_to(before))
