"""Divides all tests into suites: `quick` for `make test`, and the others for `make test-slow`.

Each filters what trial discovers, so every test is in one of them. A quick test with a sample
(`tests.samples`) is also in `slow`, because `make test` runs only a part of the sample.
"""

from unittest import TestSuite

from twisted.trial.runner import ErrorHolder, TestLoader

from tests.samples import has_sample
from tests.suites.lists import LAN, QUICK, RESTART, SLOW, TIMING, WAITING

SUITES = {"quick": QUICK, "slow": SLOW, "lan": LAN, "timing": TIMING, "restart": RESTART}
_SUITE_BY_NAME = {name: suite for suite, names in SUITES.items() for name in names}


def is_listed(test_id, names):
    """Return whether `names` has this test, or its class, module or package."""
    return f"{test_id}.".startswith(tuple(f"{name}." for name in names))


def suite_of(name):
    """Return the suite of the test, class, module or package with this dotted name."""
    while name and name not in _SUITE_BY_NAME:
        name = name.rpartition(".")[0]
    return _SUITE_BY_NAME.get(name, "quick")


def runs_in(test, suite):
    """Return whether a suite runs a test."""
    own_suite = suite_of(test.id())
    if own_suite == "quick" and suite == "slow":
        return has_sample(test)
    return own_suite == suite


def select(suite):
    """Return one of the `SUITES`. A module that cannot be imported fails in each of them."""
    loader = TestLoader()
    found = flatten(loader.loadByName("tests", recurse=True))
    chosen = (test for test in found if isinstance(test, ErrorHolder) or runs_in(test, suite))
    return loader.suiteFactory(interleave(chosen))


def interleave(tests):
    """Spread the waiting tests over the first quarter, so that not all workers wait at once."""
    ordered, waiting = [], []
    for test in tests:
        (waiting if is_listed(test.id(), WAITING) else ordered).append(test)
    step = len(ordered) // 4 // max(1, len(waiting))
    for number, test in enumerate(waiting):
        ordered.insert(number * (step + 1), test)
    return ordered


def flatten(suite):
    """Yield the tests of a nested suite."""
    for test in suite:
        yield from flatten(test) if isinstance(test, TestSuite) else [test]
