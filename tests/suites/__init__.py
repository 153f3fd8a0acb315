"""Divides all tests into suites: two for `make test`, and the others for `make test-slow`.

Each filters what trial discovers, so every test is in one of them. A quick test with a sample
(`tests.support.samples`) is also in `slow`, because `make test` runs only a part of the sample.

For CI, each suite of `make test-slow` is divided again into two *tiers*; see `first_tier`.
"""

import os
from unittest import TestSuite

from twisted.trial.runner import ErrorHolder, TestLoader

from tests.suites.first_tier import FIRST_TIER
from tests.suites.lists import LAN, NODES, PROCESSES, QUICK, RESTART, SLOW, TIMING
from tests.support.samples import has_sample

SUITES = {
    "quick": QUICK,
    "processes": PROCESSES,
    "slow": SLOW,
    "nodes": NODES,
    "lan": LAN,
    "timing": TIMING,
    "restart": RESTART,
}
MAKE_TEST = ("quick", "processes")  # the suites of `make test`, which are wholly in the first tier
TIERS = ("first", "second")
TIER_VARIABLE = "FLIP_TEST_TIER"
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


def tier_of(test_id, suite):
    """Return the tier in which a suite runs one of its tests."""
    return "first" if suite in MAKE_TEST or is_listed(test_id, FIRST_TIER) else "second"


def select(suite):
    """Return one of the `SUITES`, or its part in the tier that FLIP_TEST_TIER names.

    A module that cannot be imported fails in each suite that may have a test of it.

    :raises ValueError: the tier is unknown.
    """
    tier = os.environ.get(TIER_VARIABLE)
    if tier and tier not in TIERS:
        raise ValueError(f"{TIER_VARIABLE} must be 'first', 'second' or unset, not {tier!r}")

    def is_chosen(test):
        if isinstance(test, ErrorHolder):
            return True
        return runs_in(test, suite) and (not tier or tier == tier_of(test.id(), suite))

    # Only these two have unlisted tests, and importing all modules takes seconds.
    names = ["tests"] if suite in ("quick", "slow") else SUITES[suite]
    loader = TestLoader()
    found = (test for name in names for test in flatten(loader.loadByName(name, recurse=True)))
    return loader.suiteFactory(filter(is_chosen, found))


def flatten(suite):
    """Yield the tests of a nested suite, or a single test."""
    if not isinstance(suite, TestSuite):
        yield suite
        return
    for test in suite:
        yield from flatten(test)
