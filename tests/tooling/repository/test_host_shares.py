"""The shares of the tests on hosts with systemd, of which `.ci/run --full` runs one."""

import io
import os
from contextlib import redirect_stdout
from datetime import date, timedelta
from unittest.mock import patch

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, only_contains
from twisted.trial.runner import TestLoader
from twisted.trial.unittest import SynchronousTestCase

from tests.labs.hosts.suite import SHARE_MINUTES, SHARE_VARIABLE, discover, divide, share_number
from tests.suites import flatten
from tests.support.checkout import ROOT


def load(choice):
    """Return the IDs of the tests that trial finds for a choice, and what it prints."""
    with patch.dict(os.environ, {SHARE_VARIABLE: choice}), redirect_stdout(io.StringIO()) as output:
        suite = TestLoader().findByName("tests.labs.hosts.suite")
    return [test.id() for test in flatten(suite)], output.getvalue()


class ShareTests(SynchronousTestCase):
    def setUp(self):
        self.minutes = discover()
        self.shares = divide(self.minutes)

    def test_every_module_with_a_class_of_tests_is_found(self):
        paths = (ROOT / "tests/labs/hosts").glob("*.py")
        written = {path.stem for path in paths if "Tests(" in path.read_text()}
        found = {name.split(".")[3] for name in load("")[0]}
        assert_that(found, equal_to(written))

    def test_shares_together_have_each_test_once(self):
        numbers = range(1, len(self.shares) + 1)
        shared = [name for number in numbers for name in load(str(number))[0]]
        assert_that(shared, equal_to(load("")[0]))
        assert_that(len(set(shared)), equal_to(len(shared)))

    def test_shares_take_a_similar_time(self):
        durations = [sum(self.minutes[test] for test in share) for share in self.shares]
        assert_that(durations, only_contains(close_to(SHARE_MINUTES, SHARE_MINUTES / 3)))

    def test_consecutive_days_run_every_share(self):
        count = len(self.shares)
        days = [date(2026, 12, 25) + timedelta(days) for days in range(count)]
        numbers = sorted(share_number("today", count, day) for day in days)
        assert_that(numbers, equal_to(list(range(1, count + 1))))

    def test_share_is_printed(self):
        assert_that(load("2")[1], contains_string(f"share 2 of {len(self.shares)} "))

    def test_unknown_share_is_an_error(self):
        for choice in ("0", "-1", str(len(self.shares) + 1), "tomorrow"):
            self.assertRaises(ValueError, load, choice)

    def test_no_test_is_marked_as_skipped(self):
        """`.ci/run` counts a skipped test on hosts as a failure."""
        assert_that([test for test in self.minutes if test.getSkip()[0]], empty())
