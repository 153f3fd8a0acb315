"""Tests for `flip.wire.impairments`."""

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.wire.impairments import Impairments, reported
from flip.wire.messages import Record, Status

SERVERS = [f"n{number}" for number in range(20)]


def record(encoded):
    return Record("n0", 1, 1, Status.ACTIVE, 1, 1, b"", impairments=encoded)


class ImpairmentTests(SynchronousTestCase):
    @given(st.booleans(), st.booleans(), st.frozensets(st.sampled_from(SERVERS)), st.booleans())
    def test_round_trip(self, no_witness, no_grants, indirect, failed):
        """The order in which a node lists its servers does not matter."""
        given = Impairments(no_witness, no_grants, indirect, failed, not failed)
        assert_that(reported(record(given.encode(SERVERS)), SERVERS[::-1]), equal_to(given))

    def test_as_documented(self):
        assert_that(Impairments().encode(SERVERS), equal_to(b""))
        assert_that(Impairments(False, True, frozenset("b")).encode("cba"), equal_to(b"\x02\x02"))

    def test_unknown_bits_are_ignored(self):
        assert_that(reported(record(b"\xf0\xf0"), "abc"), equal_to(Impairments()))
