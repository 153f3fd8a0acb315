"""Tests for `flip.simulation.report.series`."""

from __future__ import annotations

from hamcrest import assert_that, close_to, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.report.series import Interval, Series, common, total, union, without

INTERVALS = st.lists(
    st.tuples(st.integers(0, 50), st.integers(1, 20)).map(
        lambda pair: Interval(float(pair[0]), float(pair[0] + pair[1]))
    ),
    max_size=8,
)


class SeriesTests(SynchronousTestCase):
    """A value and the times at which it changed."""

    def setUp(self) -> None:
        self.series = Series("a")
        self.series.set(2, "b")
        self.series.set(5, "a")

    def test_spans_cover_each_value_up_to_the_given_end(self) -> None:
        expected = [(Interval(0, 2), "a"), (Interval(2, 5), "b"), (Interval(5, 9), "a")]
        assert_that(list(self.series.spans(9)), equal_to(expected))
        assert_that(list(self.series.spans(4)), equal_to([*expected[:1], (Interval(2, 4), "b")]))

    def test_when_returns_every_interval_of_a_value(self) -> None:
        assert_that(self.series.when("a", 9), equal_to([Interval(0, 2), Interval(5, 9)]))

    def test_new_value_applies_at_the_time_of_its_change(self) -> None:
        found = [self.series.at(time) for time in (0, 1.9, 2, 4.9, 5, 100)]
        assert_that(found, equal_to(["a", "a", "b", "b", "a", "a"]))

    def test_setting_the_same_value_records_no_change(self) -> None:
        self.series.set(7, "a")
        assert_that(len(self.series.changes), equal_to(3))

    def test_simultaneous_changes_collapse_to_the_last(self) -> None:
        self.series.set(7, "b")
        self.series.set(7, "c")
        assert_that(self.series.changes[-1], equal_to((7, "c")))
        self.series.set(7, "a")
        assert_that(self.series.changes[-1], equal_to((5, "a")))

    def test_change_at_time_zero_is_recorded(self) -> None:
        series = Series("a")
        series.set(0, "b")
        assert_that(len(series.changes), equal_to(2))
        assert_that(list(series.spans(1)), equal_to([(Interval(0, 1), "b")]))


class IntervalTests(SynchronousTestCase):
    """Operations on sets of intervals."""

    def test_union_intersection_and_difference_match_examples(self) -> None:
        some = [Interval(5, 7), Interval(0, 2), Interval(2, 3), Interval(6, 9)]
        assert_that(union(some), equal_to([Interval(0, 3), Interval(5, 9)]))
        assert_that(common(some, [Interval(1, 6)]), equal_to([Interval(1, 3), Interval(5, 6)]))
        assert_that(without(Interval(1, 10), some), equal_to([Interval(3, 5), Interval(9, 10)]))

    @given(INTERVALS)
    def test_intersection_and_difference_partition_an_interval(self, parts: list[Interval]) -> None:
        whole = Interval(10, 40)
        covered, left = common([whole], parts), without(whole, parts)
        assert_that(total(covered) + total(left), close_to(30, 1e-9))
        assert_that(common(covered, left), equal_to([]))

    @given(INTERVALS, INTERVALS)
    def test_intersection_is_symmetric(self, one: list[Interval], two: list[Interval]) -> None:
        assert_that(common(one, two), equal_to(common(two, one)))

    @given(INTERVALS)
    def test_union_is_idempotent(self, some: list[Interval]) -> None:
        assert_that(union(union(some)), equal_to(union(some)))
