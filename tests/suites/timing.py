"""The tests of `make test-slow` that need an idle machine."""

from tests.suites import select


def testSuite():
    """Return the tests that trial runs for this module."""
    return select("timing")
