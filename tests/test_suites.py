"""The split of the tests between `make test` and `make test-slow`."""

from functools import cache

from hamcrest import assert_that, empty, equal_to, has_item
from twisted.trial.runner import TestLoader
from twisted.trial.unittest import SynchronousTestCase

from tests.samples import has_sample
from tests.simulation.directed import DIRECTED
from tests.suites import REAL_FAILOVERS, RULE_TESTS, SLOW, WAITING, flatten, is_slow


@cache
def load(name):
    return TestLoader().loadByName(name, recurse=True)


class SuiteTests(SynchronousTestCase):
    """The suites, loaded as trial loads them."""

    def test_every_test_is_in_a_suite_and_only_sampled_ones_in_both(self):
        quick, parallel, lan = (
            [test.id() for test in flatten(load(f"tests.suites.{name}"))]
            for name in ("quick", "slow", "lan")
        )
        slow = parallel + lan
        tests = list(flatten(load("tests")))
        both = {test.id() for test in tests if has_sample(test)}.intersection(quick)
        assert_that(len(quick) + len(slow) - len(both), equal_to(len(tests)))
        assert_that(set(quick) & set(slow), equal_to(both))
        assert_that(
            both,
            has_item(
                "tests.cluster.test_failover.FailoverTests"
                ".test_failover_follows_a_crash_within_the_detection_time"
            ),
        )
        assert_that(
            both,
            has_item(
                "tests.wire.test_messages.MalformedMessageTests.test_random_values_do_not_crash"
            ),
        )
        assert_that(set(REAL_FAILOVERS) - set(quick), empty())
        assert_that(slow, has_item(self.id()))

    def test_every_listed_name_selects_a_test(self):
        found = [test.id() for test in flatten(load("tests"))]
        names = (*SLOW, *RULE_TESTS, *WAITING)
        stale = [name for name in names if not any(one.startswith(name) for one in found)]
        assert_that(stale, empty())

    def test_quick_suite_has_a_test_for_every_safety_rule(self):
        """`make test` fails without any rule that the simulator's tests can switch off."""
        assert_that([name for name in DIRECTED.values() if is_slow(name)], empty())

    def test_package_tests_are_not_discovered(self):
        """The tests that need the Debian package run only through their own make targets."""
        found = [test.id() for test in flatten(load("tests"))]
        apart = ("tests.hosts.", "tests.package.")
        assert_that([name for name in found if name.startswith(apart)], empty())
