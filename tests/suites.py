"""Divides all tests into suites by their marks, for example for `trial tests.suites.lan`.

Two suites make up `make test`, and the others `make test-slow`. Each filters what trial discovers,
so every test is in one of them. A quick test with a sample (`tests.support.samples`) is also in
`slow`, because `make test` runs only a part of the sample.

For CI, each suite of `make test-slow` is divided again into two tiers.
"""

import os
from unittest import TestSuite

from twisted.trial.runner import ErrorHolder, TestLoader

from tests.support import marks
from tests.support.samples import has_sample

MAKE_TEST = ("quick", "processes")  # wholly in the first tier
REAL = ("nodes", "lan", "timing", "restart")  # their tests are below tests/real
SUITES = (*MAKE_TEST, "slow", *REAL)
TIERS = ("first", "second")
TIER_VARIABLE = "FLIP_TEST_TIER"


def __getattr__(name):
    """Load a suite only when trial asks for it, because that imports the tests."""
    if name not in SUITES:
        raise AttributeError(f"{name!r} is not one of the suites {', '.join(SUITES)}")
    return select(name)


def suite_of(test):
    """Return the suite that meets the needs of a test."""
    marked = marks.marks_of(test)
    if marks.needs_quiet_cpu in marked:
        return "timing"
    if marks.needs_prompt_restart in marked:
        # These two suites run side by side, so only one of them may have a LAN.
        return "timing" if marks.needs_lan in marked else "restart"
    if marks.needs_lan in marked:
        return "lan"
    if marks.needs_nodes in marked:
        return "processes" if marks.quick in marked else "nodes"
    if marks.slow in marked and marks.quick not in marked:
        return "slow"
    return "processes" if marks.needs_processes in marked else "quick"


def runs_in(test, suite):
    """Return whether a suite runs a test."""
    own_suite = suite_of(test)
    if own_suite == "quick" and suite == "slow":
        return has_sample(test)
    return own_suite == suite


def tier_of(test, suite):
    """Return the tier in which a suite runs one of its tests."""
    is_first = suite in MAKE_TEST or marks.first_tier in marks.marks_of(test)
    return "first" if is_first else "second"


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
        return runs_in(test, suite) and (not tier or tier == tier_of(test, suite))

    package = "tests.real" if suite in REAL else "tests"  # importing all modules takes seconds
    loader = TestLoader()
    found = flatten(loader.loadByName(package, recurse=True))
    return loader.suiteFactory(filter(is_chosen, found))


def flatten(suite):
    """Yield the tests of a nested suite, or a single test."""
    if not isinstance(suite, TestSuite):
        yield suite
        return
    for test in suite:
        yield from flatten(test)
