"""The split of the tests between `make test` and `make test-slow`."""

import re
from functools import cache
from itertools import chain
from pathlib import Path
from unittest import TestSuite

from hamcrest import assert_that, empty, equal_to, has_item
from twisted.trial.runner import ErrorHolder, TestLoader
from twisted.trial.unittest import SynchronousTestCase

from flip.config.settings import ping_timeout
from tests.samples import has_sample
from tests.simulation.directed import DIRECTED
from tests.suites import SUITES, flatten, is_listed, select, suite_of
from tests.suites.lists import LAN, REAL_FAILOVERS, WAITING

ROOT = Path(__file__).resolve().parent.parent
PING_TIMEOUT = re.compile(r'ping_timeout(?:=|": |"\] = )(\d[\d_]*)')


@cache
def load(name):
    return TestLoader().loadByName(name, recurse=True)


def ids(name):
    return [test.id() for test in flatten(load(name))]


class SuiteTests(SynchronousTestCase):
    """The suites, loaded as trial loads them."""

    def test_every_test_is_in_a_suite_and_only_sampled_ones_in_both(self):
        quick = ids("tests.suites.quick")
        slow = [
            name for suite in SUITES.keys() - {"quick"} for name in ids(f"tests.suites.{suite}")
        ]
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
        found = ids("tests")
        names = chain(*SUITES.values(), WAITING)
        stale = [name for name in names if not any(is_listed(test, [name]) for test in found)]
        assert_that(stale, empty())

    def test_a_suite_has_a_test_for_every_safety_rule(self):
        """`.ci/run` fails without any rule that the simulator's tests can switch off."""
        selected = {name for suite in SUITES for name in ids(f"tests.suites.{suite}")}
        assert_that(set(DIRECTED.values()) - selected, empty())

    def test_ci_runs_every_slow_suite(self):
        steps = re.findall(r"(?m)^step .*make (\w+)-suite", (ROOT / ".ci" / "run").read_text())
        assert_that(set(steps), equal_to(SUITES.keys() - {"quick"}))

    def test_quick_suite_has_tests_of_every_package(self):
        packages = {path.parent.name for path in ROOT.glob("flip/*/[a-z]*.py")}
        tested = {name.split(".")[1] for name in ids("tests.suites.quick")}
        assert_that(packages - tested, empty())

    def test_module_that_cannot_be_imported_fails_the_quick_suite(self):
        """Its quick classes would otherwise vanish, because the module itself is slow."""
        broken = ErrorHolder("tests.cluster.test_failover", (ImportError, ImportError(), None))
        self.patch(TestLoader, "loadByName", lambda *args, **kwargs: TestSuite([broken]))
        assert_that(list(select("quick")), equal_to([broken]))

    def test_only_the_timing_suite_shortens_the_ping_timeout_of_real_nodes(self):
        for package in ("tests.end_to_end", *LAN):
            for path in (ROOT / package.replace(".", "/")).glob("*.py"):
                module = f"{package}.{path.stem}"
                timeouts = map(int, PING_TIMEOUT.findall(path.read_text()))
                if any(timeout < ping_timeout({}) for timeout in timeouts):
                    assert_that(suite_of(module), equal_to("timing"), module)

    def test_package_tests_are_not_discovered(self):
        """The tests that need the Debian package run only through their own make targets."""
        found = ids("tests")
        apart = ("tests.hosts.", "tests.package.")
        assert_that([name for name in found if name.startswith(apart)], empty())
