"""The division of the tests between `make test` and `make test-slow`."""

from hamcrest import assert_that, empty, equal_to, has_item
from twisted.trial.runner import TestLoader
from twisted.trial.unittest import SynchronousTestCase

from tests.suites import REAL_FAILOVERS, flatten


def load(name):
    return TestLoader().loadByName(name, recurse=True)


class SuiteTests(SynchronousTestCase):
    """The suites, loaded as trial loads them."""

    def test_division(self):
        """Every test is in exactly one suite, and the quick one has its real failovers."""
        quick, slow = (
            [test.id() for test in flatten(load(f"tests.suites.{name}"))]
            for name in ("quick", "slow")
        )
        assert_that(len(quick) + len(slow), equal_to(load("tests").countTestCases()))
        assert_that(set(quick) & set(slow), empty())
        assert_that(set(REAL_FAILOVERS) - set(quick), empty())
        assert_that(quick, has_item(self.id()))

    def test_package_tests_apart(self):
        """The tests that need the Debian package run only through their own make targets."""
        found = [test.id() for test in flatten(load("tests"))]
        apart = ("tests.hosts.", "tests.package.")
        assert_that([name for name in found if name.startswith(apart)], empty())
