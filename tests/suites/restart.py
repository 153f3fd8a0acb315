"""The tests of `make test-slow` in which a real node must restart in time."""

from tests.suites import select


def testSuite():
    """Return the tests that trial runs for this module."""
    return select("restart")
