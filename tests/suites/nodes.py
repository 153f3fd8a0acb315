"""The tests of `make test-slow` with real nodes on the loopback interface."""

from tests.suites import select


def testSuite():
    """Return the tests that trial runs for this module."""
    return select("nodes")
