"""The split of the tests between `make test` and `make test-slow`, and between CI's tiers."""

import os
import re
from collections import defaultdict
from functools import cache
from unittest import TestSuite
from unittest.mock import patch

from hamcrest import assert_that, empty, equal_to, has_item, not_, starts_with
from twisted.trial.runner import ErrorHolder, TestLoader
from twisted.trial.unittest import SynchronousTestCase

from flip.config.settings import ping_timeout
from tests.simulated.mutations.directed import DIRECTED
from tests.suites import MAKE_TEST, SUITES, TIER_VARIABLE, TIERS, flatten, select, suite_of
from tests.support import marks
from tests.support.checkout import ROOT
from tests.support.samples import has_sample

MARKS = [marks.slow, marks.first_tier]

PING_TIMEOUT = re.compile(r'ping_timeout(?:=|": |"\] = )(\d[\d_]*)')
SLOW_SUITES = {*SUITES} - {*MAKE_TEST}
WITH_REAL_NODES = (
    "tests.real.cloud.test_faults",
    "tests.real.differential",
    "tests.real.end_to_end",
    "tests.real.interop",
    "tests.real.network",
)


@cache
def load(name, tier=""):
    with patch.dict(os.environ, {TIER_VARIABLE: tier}):
        return TestLoader().loadByName(name, recurse=True)


def ids(name, tier=""):
    return [test.id() for test in flatten(load(name, tier))]


def ids_in(suites, tier=""):
    return [name for suite in suites for name in ids(f"tests.suites.{suite}", tier)]


def is_within(test_id, names):
    """Return whether `names` has this test, or its class, module or package."""
    return f"{test_id}.".startswith(tuple(f"{name}." for name in names))


class SuiteTests(SynchronousTestCase):
    """The suites, loaded as trial loads them."""

    def test_every_test_is_in_a_suite_and_only_sampled_ones_in_both(self):
        quick = ids_in(MAKE_TEST)
        slow = ids_in(SLOW_SUITES)
        tests = list(flatten(load("tests")))
        both = {test.id() for test in tests if has_sample(test)}.intersection(quick)
        assert_that(len(quick) + len(slow) - len(both), equal_to(len(tests)))
        assert_that(set(quick) & set(slow), equal_to(both))
        assert_that(
            both,
            has_item(
                "tests.simulated.scenarios.test_failover.FailoverTests"
                ".test_failover_follows_a_crash_within_the_detection_time"
            ),
        )
        assert_that(
            both,
            has_item(
                "tests.unit.cluster.wire.test_messages.MalformedMessageTests.test_random_values_do_not_crash"
            ),
        )
        assert_that(quick, has_item(starts_with("tests.real.end_to_end.test_daemon.FailoverTests")))
        assert_that(slow, has_item(self.id()))

    def test_no_real_node_runs_beside_the_workers_that_keep_the_cpus_busy(self):
        busy = ids_in(["quick", "slow"])
        assert_that([name for name in busy if is_within(name, WITH_REAL_NODES)], empty())

    def test_quick_suite_has_tests_of_every_package(self):
        packages = {path.parent.name for path in ROOT.glob("flip/*/[a-z]*.py")}
        tested = {name.split(".")[2] for name in ids("tests.suites.quick")}
        assert_that(packages - tested, empty())

    def test_module_that_cannot_be_imported_fails_the_quick_suite(self):
        """Its quick classes would otherwise vanish, because the module itself is slow."""
        broken = ErrorHolder(
            "tests.simulated.scenarios.test_failover", (ImportError, ImportError(), None)
        )
        self.patch(TestLoader, "loadByName", lambda *args, **kwargs: TestSuite([broken]))
        assert_that(list(select("quick")), equal_to([broken]))

    def test_only_the_timing_suite_shortens_the_ping_timeout_of_real_nodes(self):
        suites = defaultdict(set)
        for test in flatten(load("tests.real")):
            suites[type(test).__module__].add(suite_of(test))
        for package in WITH_REAL_NODES:
            for path in (ROOT / package.replace(".", "/")).glob("*.py"):
                module = f"{package}.{path.stem}"
                timeouts = map(int, PING_TIMEOUT.findall(path.read_text()))
                if any(timeout < ping_timeout({}) for timeout in timeouts):
                    assert_that(suites[module], equal_to({"timing"}), module)

    def test_package_tests_are_not_discovered(self):
        """The tests that need the Debian package run only through their own make targets."""
        found = ids("tests")
        apart = ("tests.labs.hosts.", "tests.tooling.package.")
        assert_that([name for name in found if name.startswith(apart)], empty())


class TierTests(SynchronousTestCase):
    """The first tier is what `.ci/run` runs of the suites."""

    def test_tiers_divide_each_suite(self):
        for suite in SLOW_SUITES:
            first, second = (ids_in([suite], tier) for tier in TIERS)
            assert_that(sorted(first + second), equal_to(sorted(ids_in([suite]))))
            assert_that(first, not_(empty()), suite)

    def test_first_tier_has_a_test_for_every_safety_rule(self):
        """`.ci/run` fails without any rule that the simulator's tests can switch off."""
        saved_schedules = ids("tests.simulated.scenarios.test_saved_schedules")
        missing = {*DIRECTED.values(), *saved_schedules} - {*ids_in(SUITES, "first")}
        assert_that(missing, empty())

    def test_first_tier_has_every_test_that_the_guarantees_cite(self):
        page = (ROOT / "docs" / "internals" / "guarantee-tests.md").read_text()
        cited = re.findall(r"`(tests\.\w+\.\w+\.[^`]+)`", page)
        wanted = {name for name in ids("tests") if is_within(name, cited)}
        assert_that(wanted, has_item(starts_with("tests.simulated.scenarios.test_guarantees.")))
        assert_that(wanted - {*ids_in(SUITES, "first")}, empty())

    def test_ci_runs_every_slow_suite(self):
        steps = re.findall(r"\bstep\w* make (\w+)-suite", (ROOT / ".ci" / "run").read_text())
        assert_that(set(steps), equal_to({*SLOW_SUITES, "package"}))

    def test_unknown_tier_is_an_error(self):
        with patch.dict(os.environ, {TIER_VARIABLE: "1"}):
            self.assertRaises(ValueError, select, "lan")
