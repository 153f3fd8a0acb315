"""Tests for `UniqueQueue` and the passes that it schedules."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.local.hook_queue import SHARE, PassScheduler, UniqueQueue
from tests.support.samples import examples


class UniqueQueueTests(SynchronousTestCase):
    """Marked items are taken once, in order and in batches."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.batches: list[list[str]] = []
        self.scheduler = PassScheduler(self.clock, lambda: self.batches.append(self.due.take()))
        self.due = UniqueQueue(self.scheduler)

    def taken(self) -> list[str]:
        """Run all pending passes and return the items taken."""
        self.clock.advance(0)
        return [datum for batch in self.batches for datum in batch]

    def test_repeatedly_marked_item_is_taken_once(self) -> None:
        self.due.mark(["b", "a"])
        self.due.mark(["a", "c"])
        self.clock.advance(0)
        assert_that(self.batches, equal_to([["b", "a", "c"]]))
        assert_that(self.due.take(), empty())

    def test_empty_mark_schedules_no_pass(self) -> None:
        self.due.mark([])
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_many_items_are_spread_over_several_passes(self) -> None:
        data = [f"d{n}" for n in range(2 * SHARE + 1)]
        self.due.mark(data)
        assert_that(self.taken(), equal_to(data))
        assert_that([len(batch) for batch in self.batches], equal_to([SHARE, SHARE, 1]))

    def test_repeatedly_marked_items_do_not_starve_others(self) -> None:
        busy, waiting = [f"r{n}" for n in range(SHARE)], ["p"]
        self.due.mark(busy + waiting)
        self.due.take()
        self.due.mark(busy)
        assert_that(self.due.take()[0], equal_to("p"))

    def test_stopped_scheduler_runs_no_pass(self) -> None:
        self.due.mark("a")
        self.scheduler.stop()
        self.due.mark("b")
        assert_that([self.taken(), self.clock.getDelayedCalls()], equal_to([[], []]))

    @examples(100)
    @given(st.lists(st.lists(st.integers(0, 3 * SHARE).map(str), max_size=40), max_size=20))
    def test_every_marked_item_is_taken(self, marks: list[list[str]]) -> None:
        self.setUp()
        for data in marks:
            self.due.mark(data)
        assert_that(set(self.taken()), equal_to({datum for data in marks for datum in data}))
