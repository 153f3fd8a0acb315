"""Tests for `flip.cluster.wire.impairments`."""

import zlib

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.impairments import (
    NAMED,
    Defects,
    Impairments,
    calls_stranded,
    has_lost_first_path,
    lacks_voters,
    reported,
)
from flip.cluster.wire.messages import Record, Status
from flip.config.sections.cloud import MOST_VIPS

KINDS = len(Defects._fields)
SERVERS = [f"n{number}" for number in range(20)]
POINTS = [(system, f"d{number}") for system in ("ip", "web") for number in range(6)]


def record(encoded):
    return Record("n0", 1, 1, Status.ACTIVE, 1, 1, b"", impairments=encoded)


class ImpairmentTests(SynchronousTestCase):
    @given(
        st.builds(
            Impairments,
            st.booleans(),
            st.booleans(),
            st.frozensets(st.sampled_from(SERVERS)),
            st.booleans(),
            st.builds(Defects, *[st.frozensets(st.sampled_from(POINTS), max_size=NAMED)] * KINDS),
            no_voters=st.just(frozenset()),
            detoured=st.just(frozenset()),
            stranded=st.just(frozenset()),
        )
    )
    def test_round_trip_is_independent_of_server_and_data_point_order(self, given):
        decoded = reported(record(given.encode(SERVERS)), SERVERS[::-1], POINTS[::-1])
        assert_that(decoded, equal_to(given))

    def test_servers_are_named_without_being_taken_for_defects(self):
        encoded = Impairments(detoured=frozenset({"n1"}), stranded=frozenset({"n2"})).encode(
            SERVERS
        )
        named = record(encoded)
        assert_that([id for id in SERVERS if has_lost_first_path(named, id)], equal_to(["n1"]))
        assert_that([id for id in SERVERS if calls_stranded(named, id)], equal_to(["n2"]))
        assert_that(reported(named, SERVERS, POINTS), equal_to(Impairments()))

    def test_encoding_matches_the_documented_format(self):
        assert_that(Impairments().encode(SERVERS), equal_to(b""))
        given = Impairments(False, True, frozenset("b"), defects=Defects(stray={("ip", "x")}))
        tag = zlib.crc32(b"ip\0x").to_bytes(4, "little")[:3]
        assert_that(given.encode("cba"), equal_to(b"\x02\x01\x03" + tag + b"\x02"))

    def test_lacked_voters_are_an_entry_that_is_no_defect(self):
        lacking = record(Impairments(no_voters=frozenset({("b", "a")})).encode("ab"))
        tag = zlib.crc32(b"a\0b").to_bytes(4, "little")[:3]
        assert_that(lacking.impairments, equal_to(b"\x00\x01\xff" + tag))
        assert_that(lacks_voters(lacking, ("a", "b")) and not lacks_voters(lacking, ("a", "c")))
        assert_that(reported(lacking, "ab", POINTS), equal_to(Impairments()))

    def test_size_is_bounded(self):
        capped = Defects._fields.index("unrouted")
        encoded = Impairments(defects=Defects(*[frozenset(POINTS)] * capped)).encode(SERVERS)
        assert_that(len(encoded), equal_to(194))
        assert_that(len(reported(record(encoded), (), POINTS).defects.missing), equal_to(NAMED))

    def test_every_data_point_in_a_cloud_is_named(self):
        points = frozenset(("ip", f"d{number}") for number in range(MOST_VIPS))
        defects = Defects(*[points] * KINDS)._replace(routing=(), unrouted=(), diverted=())
        given = Impairments(defects=defects)
        decoded = reported(record(given.encode(SERVERS)), (), points).defects
        assert_that([decoded.route_unknown, decoded.lingering], equal_to([points, points]))

    def test_unknown_parts_are_ignored(self):
        assert_that(
            reported(record(b"\xc0\x01\x7fabc\xf0"), "abc", POINTS), equal_to(Impairments())
        )

    @given(st.binary(max_size=20))
    def test_arbitrary_bytes_decode_without_error(self, encoded):
        assert_that(reported(record(encoded), "abc", POINTS).indirect <= set("abc"))
