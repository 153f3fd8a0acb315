"""Tests for `flip.base.log`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.abbreviation import few


class FewTests(SynchronousTestCase):
    """Lists in log messages do not grow with the cluster."""

    def test_short_list_is_shown_in_full(self) -> None:
        assert_that(few([1, 2, 3], 3), equal_to("1, 2, 3"))

    def test_long_list_is_truncated_with_a_count(self) -> None:
        assert_that(few([1, 2, 3, 4, 5], 3), equal_to("1, 2, 3 and 2 more"))
