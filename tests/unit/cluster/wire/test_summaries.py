"""Tests for `flip.cluster.wire.summaries`."""

import contextlib
import zlib

from hamcrest import assert_that, equal_to, none, not_
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire import summaries
from flip.cluster.wire.messages import Record, Status
from flip.cluster.wire.summaries import (
    COMPLETE,
    ConfigSummary,
    SystemSummary,
    changes_fingerprint,
    comparison_of,
    decode_summary,
    encode_comparisons,
    encode_summary,
)
from flip.errors import MalformedPacket
from tests.support.samples import examples

SUMMARY = ConfigSummary(3, b"digest", {"ip": SystemSummary(("a",), ("me",), b"hash", {"a": b""})})


class SummaryTests(SynchronousTestCase):
    def test_round_trip(self):
        assert_that(decode_summary(encode_summary(SUMMARY)), equal_to(SUMMARY))

    @examples(200)
    @given(st.binary(max_size=40))
    def test_other_content_raises_only_the_documented_error(self, content):
        for candidate in (content, zlib.compress(content)):
            with contextlib.suppress(MalformedPacket):
                assert_that(type(decode_summary(candidate)), equal_to(ConfigSummary))

    def test_content_that_inflates_beyond_the_limit_is_refused(self):
        self.patch(summaries, "LARGEST_INFLATED", 10)
        self.assertRaises(MalformedPacket, decode_summary, encode_summary(SUMMARY))


class ComparisonTests(SynchronousTestCase):
    def test_fingerprint_identifies_a_set(self):
        assert_that(changes_fingerprint([]), equal_to(COMPLETE))
        assert_that(changes_fingerprint("ab"), equal_to(changes_fingerprint("ba")))
        assert_that(changes_fingerprint("ab"), not_(equal_to(changes_fingerprint("a"))))

    def test_record_has_a_fingerprint_per_system(self):
        comparisons = encode_comparisons({"ip": COMPLETE, "db": b"1234"})
        record = Record("a", 1, 1, Status.ACTIVE, 1, 1, b"", comparisons=comparisons)
        assert_that(comparison_of(record, "ip"), equal_to(COMPLETE))
        assert_that(comparison_of(record, "db"), equal_to(b"1234"))
        assert_that(comparison_of(record, "web"), none())
