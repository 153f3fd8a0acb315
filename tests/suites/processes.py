"""The tests of `make test` that wait for real processes."""

from tests.suites import select


def testSuite():
    """Return the tests that trial runs for this module."""
    return select("processes")
