"""The tests of `make test-slow` that run one at a time."""

from tests.suites import select


def testSuite():
    """Return the tests that trial runs for this module."""
    return select("lan")
