"""Tests for the pure parts of the cloud benchmark."""

from hamcrest import assert_that, contains_exactly, contains_string, empty, has_item
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.cloud.results import Figures, misses, table


def figures(drain, crash, calls):
    outages = {("drain", "keepalived"): [0.5, 1.5], ("crash", "keepalived"): [4.0]}
    outages |= {("drain", "flip"): [drain], ("crash", "flip"): [crash]}
    return {"aws": Figures(outages, {20: calls}, {20: 60})}


class ResultTests(SynchronousTestCase):
    def test_each_target_is_checked(self):
        assert_that(list(misses(figures(0.25, 2.6, 400))), empty())
        expected = map(contains_string, ("drain", "crash", "calls"))
        assert_that(list(misses(figures(0.26, 2.7, 401))), contains_exactly(*expected))

    def test_table_has_the_mean_and_the_range(self):
        row = "| drain, keepalived: seconds lost | 1.00 (0.50-1.50) |"
        assert_that(list(table(figures(0, 2, 347))), has_item(row))
