"""Divides all tests into `tests.suites.quick` (`make test`) and `tests.suites.slow`.

Both filter what trial discovers by one predicate, so every test is in one of them. A quick test
with a sample (`tests.samples`) is in both, because `make test` runs only a part of the sample.
"""

from unittest import TestSuite

from twisted.trial.runner import TestLoader

from tests.samples import has_sample

# Packages, modules, classes or tests. Everything else is quick.
SLOW = (
    "tests.benchmarks",
    "tests.end_to_end",
    "tests.interop",
    "tests.models",
    "tests.network",
    "tests.simulation",
)
# Exceptions: a few failovers of real processes and, as root, of real addresses.
REAL_FAILOVERS = (
    "tests.end_to_end.test_daemon.StoryTests.test_killed_and_back",
    "tests.end_to_end.test_daemon.StoryTests.test_leaves_in_order",
    "tests.network.test_cluster.MovingTests.test_killed_and_left",
    "tests.network.test_provider.LifeTests.test_life",
)


def is_slow(test_id):
    """Return whether the test with this dotted name belongs to the slow suite."""
    listed = any(f"{test_id}.".startswith(f"{name}.") for name in SLOW)
    return listed and test_id not in REAL_FAILOVERS


def select(*, slow):
    """Return one of the two suites. A module that cannot be imported is a failing test in it."""
    loader = TestLoader()
    tests = flatten(loader.loadByName("tests", recurse=True))
    return loader.suiteFactory(
        test for test in tests if is_slow(test.id()) == slow or (slow and has_sample(test))
    )


def flatten(suite):
    """Yield the tests of a nested suite."""
    for test in suite:
        yield from flatten(test) if isinstance(test, TestSuite) else [test]
