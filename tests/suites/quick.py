"""The tests of `make test` that keep the CPUs busy."""

from tests.suites import select


def testSuite():
    """Return the tests that trial runs for this module."""
    return select("quick")
