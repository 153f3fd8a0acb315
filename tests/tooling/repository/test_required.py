"""Tests for `tests.support.required`."""

from __future__ import annotations

import os
from unittest import SkipTest, mock

from hamcrest import assert_that, contains_string
from twisted.trial.unittest import SynchronousTestCase

from tests.support.required import STRICT, require


class RequireTests(SynchronousTestCase):
    """A test that needs an external program."""

    def test_missing_program_skips_the_test_but_fails_it_in_ci(self):
        for strict, outcome in (("", SkipTest), ("1", AssertionError)):
            with mock.patch.dict(os.environ, {STRICT: strict}):
                error = self.assertRaises(outcome, require, "sh", "no-such-program")
            assert_that(str(error), contains_string("PATH: no-such-program"))
