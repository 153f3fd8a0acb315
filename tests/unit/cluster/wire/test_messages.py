"""Tests for `flip.cluster.wire.messages`."""

from __future__ import annotations

from typing import Any

import msgspec
from hamcrest import assert_that, calling, equal_to, instance_of, raises
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.member import supersedes
from flip.cluster.wire.messages import (
    INCARNATIONS,
    LONGEST_LEASE,
    Ack,
    CanGrant,
    ClaimNumber,
    Datagram,
    Gossip,
    GrantAnswer,
    GrantPoll,
    GrantQuery,
    GrantRelease,
    GrantRequest,
    Nack,
    Ping,
    PingReq,
    ProbeReport,
    ProbeRequest,
    Record,
    Status,
    SummaryPart,
    SummaryRequest,
    SyncMessage,
    SyncRequest,
    SyncResponse,
    Update,
    decode_datagram,
    decode_sync,
    encode,
)
from flip.errors import MalformedPacket
from tests.support.samples import examples
from tests.unit.cluster.wire.samples import datagrams, nonsense, sync_messages

pack = msgspec.msgpack.encode
unpack = msgspec.msgpack.decode

BARE_RECORD = ["a", 5, 6, 1, 4, 3, b"config"]


class CodecTests(SynchronousTestCase):
    """Encoding and decoding."""

    @examples(100)
    @given(datagrams)
    def test_udp_messages_round_trip(self, message: Datagram) -> None:
        assert_that(decode_datagram(encode(message)), equal_to(message))

    @examples(100)
    @given(sync_messages)
    def test_tcp_messages_round_trip(self, message: SyncMessage) -> None:
        assert_that(decode_sync(encode(message)), equal_to(message))

    def test_encoding_matches_the_documented_format(self) -> None:
        """The arrays are those of docs/internals/protocol.md."""
        record = Record("a", 5, 6, Status.ACTIVE, 4, 3, b"config", 2, b"hash", ("ip",), 1, b"\4")
        update = Update("a", record, b"claims", 5, ("b",))
        raw_record = [
            "a",
            5,
            6,
            1,
            4,
            3,
            b"config",
            2,
            b"hash",
            ["ip"],
            1,
            b"\4",
            0,
            0,
            b"",
            0,
            b"",
            b"",
            b"",
            b"",
            b"",
            b"",
            b"",
            b"",
            [],
            b"",
        ]
        raw = [["a", raw_record, b"claims", 5, ["b"]]]
        points = (("x", ClaimNumber(7, 2)),)
        for message, expected in (
            (Ping(5, 9, 8, (update,), 3), [1, 5, 9, 8, raw, 3]),
            (Ack(5, 9, 8, "b", 7, (update,), 3), [2, 5, 9, 8, "b", 7, raw, 3]),
            (PingReq(5, 9, 8, "b", (update,)), [3, 5, 9, 8, "b", raw]),
            (Nack(5, 9, 8, (update,)), [4, 5, 9, 8, raw]),
            (Gossip(5, 9, (update,)), [5, 5, 9, raw]),
            (SummaryRequest(5, 9, 8, 7, (update,)), [21, 5, 9, 8, 7, raw]),
            (SummaryPart(5, 9, 8, b"sum", 7, b"x", (update,)), [22, 5, 9, 8, b"sum", 7, b"x", raw]),
            (
                GrantRequest(5, 9, 8, "ip", b"hash", 5000, points, (update,)),
                [8, 5, 9, 8, "ip", b"hash", 5000, [["x", [7, 2]]], raw, False],
            ),
            (
                GrantAnswer(5, 9, 8, "ip", points, (("y", ClaimNumber(7, 3)),), (update,)),
                [9, 5, 9, 8, "ip", [["x", [7, 2]]], [["y", [7, 3]]], raw],
            ),
            (GrantRelease(5, 9, "ip", points, (update,)), [10, 5, 9, "ip", [["x", [7, 2]]], raw]),
            (GrantPoll(5, 9, 8, "ip", (update,)), [19, 5, 9, 8, "ip", raw, False]),
            (CanGrant(5, 9, 8, "ip", (update,)), [20, 5, 9, 8, "ip", raw]),
            (GrantQuery(5, 9, "ip", points, (update,)), [11, 5, 9, "ip", [["x", [7, 2]]], raw]),
            (
                ProbeRequest(5, 9, 8, "ip", 2, (b"vip",), b"own", (update,)),
                [17, 5, 9, 8, "ip", 2, [b"vip"], b"own", raw],
            ),
            (
                ProbeReport(5, 9, 8, b"me", (b"",), (update,)),
                [18, 5, 9, 8, b"me", [b""], raw],
            ),
            (SyncRequest(5, 8, (update,), (b"list",)), [6, 5, 8, raw, [b"list"]]),
            (SyncResponse(5, 8, (update,), {b"list": ("x",)}), [7, 5, 8, raw, {b"list": ["x"]}]),
        ):
            assert_that(unpack(encode(message)), equal_to(expected))

    def test_message_on_the_wrong_transport_is_refused(self) -> None:
        assert_that(
            calling(decode_datagram).with_args(encode(SyncRequest(1, 1))), raises(MalformedPacket)
        )
        assert_that(calling(decode_sync).with_args(encode(Ping(1, 1, 1))), raises(MalformedPacket))


class RollingUpgradeTests(SynchronousTestCase):
    """Compatibility with older and newer versions."""

    @examples(100)
    @given(datagrams, st.lists(nonsense, min_size=1, max_size=3))
    def test_extra_fields_in_udp_messages_are_ignored(
        self, message: Datagram, more: list[Any]
    ) -> None:
        assert_that(decode_datagram(pack([*unpack(encode(message)), *more])), equal_to(message))

    @examples(100)
    @given(sync_messages, st.lists(nonsense, min_size=1, max_size=3))
    def test_extra_fields_in_tcp_messages_are_ignored(
        self, message: SyncMessage, more: list[Any]
    ) -> None:
        assert_that(decode_sync(pack([*unpack(encode(message)), *more])), equal_to(message))

    def test_extra_fields_in_updates_and_records_are_ignored(self) -> None:
        record = [
            *BARE_RECORD,
            0,
            b"",
            [],
            2,
            b"",
            0,
            0,
            b"",
            0,
            b"",
            b"",
            b"",
            b"",
            b"",
            b"",
            b"",
            b"",
            [],
            b"",
            {"new": "field"},
        ]
        update = ["a", record, None, 0, [], b"new", ["field"]]
        message = decode_datagram(pack([5, 5, 9, [update], "new field"]))
        expected = Record("a", 5, 6, Status.ACTIVE, 4, 3, b"config", protocol=2)
        assert_that(message, equal_to(Gossip(5, 9, (Update("a", expected),))))

    def test_complete_record_supersedes_one_truncated_by_an_older_node(self) -> None:
        record = Record("a", 5, 6, Status.ACTIVE, 4, 3, b"config", ineligible=("ip",))
        for changes in (
            {"standings": b"\0"},
            {"features": 1},
            {"comparisons": bytes(8)},
            {"subnets": b"\x90"},
            {"other_subnets": b"\x90"},
            {"draining": b"\x78"},
            {"silences": b"\x80"},
            {"fault_ages": (0,)},
            {"overloads": b"\1tag"},
            {"files": bytes(8)},
            {"revision": 1},
            {"revision": 1 << 40},
        ):
            whole = replace(record, **changes)
            assert_that(supersedes(whole, record), equal_to(True))
            assert_that(supersedes(record, whole), equal_to(False))

    def test_missing_message_fields_get_defaults(self) -> None:
        for raw, expected in (
            ([1, 5, 9, 8], Ping(5, 9, 8, ())),
            ([2, 5, 9, 8, "b", 7], Ack(5, 9, 8, "b", 7, ())),
            ([3, 5, 9, 8, "b"], PingReq(5, 9, 8, "b", ())),
            ([4, 5, 9, 8], Nack(5, 9, 8, ())),
            ([5, 5, 9], Gossip(5, 9, ())),
        ):
            assert_that(decode_datagram(pack(raw)), equal_to(expected))
        assert_that(decode_sync(pack([6, 5, 8])), equal_to(SyncRequest(5, 8, (), ())))
        assert_that(decode_sync(pack([7, 5, 8])), equal_to(SyncResponse(5, 8, (), {})))

    def test_missing_update_and_record_fields_get_defaults(self) -> None:
        """A record without a protocol version implies version 1."""
        message = decode_datagram(pack([5, 5, 9, [["a", BARE_RECORD], ["b"]]]))
        record = Record("a", 5, 6, Status.ACTIVE, 4, 3, b"config", 0, b"", (), 1)
        assert_that(
            message.updates,
            equal_to((Update("a", record, None, 0, ()), Update("b", None, None, 0, ()))),
        )


class DigestTests(SynchronousTestCase):
    """Digests must match between versions."""

    def test_digest_covers_only_the_eleven_fields_of_version_1(self) -> None:
        record = Record("a", 5, 6, Status.ACTIVE, 4, 3, b"config", 2, b"hash", ("ip",), 1)
        raw = ["a", 5, 6, 1, 4, 3, b"config", 2, b"hash", ["ip"], 1]
        assert_that(unpack(encode(record.first_fields)), equal_to(raw))


class MalformedMessageTests(SynchronousTestCase):
    """An authentic but invalid payload raises `MalformedPacket` and no other exception."""

    def decode(self, payload: bytes) -> None:
        """Decode as either kind of message."""
        for decode in (decode_datagram, decode_sync):
            try:
                message = decode(payload)
            except MalformedPacket:
                continue
            assert_that(message, instance_of(msgspec.Struct))

    def assert_refused(self, payload: bytes) -> None:
        """Assert that both decoders refuse a payload."""
        for decode in (decode_datagram, decode_sync):
            assert_that(calling(decode).with_args(payload), raises(MalformedPacket))

    @settings(max_examples=200)
    @given(st.binary(max_size=60))
    def test_random_bytes_decode_or_are_refused(self, payload: bytes) -> None:
        self.decode(payload)

    @examples(200)
    @given(st.integers(0, 12), st.lists(nonsense, max_size=9))
    def test_random_values_do_not_crash(self, tag: int, fields: list[Any]) -> None:
        self.decode(pack([tag, *fields]))

    @examples(200)
    @given(datagrams | sync_messages, st.data())
    def test_corrupted_or_truncated_messages_decode_or_are_refused(
        self, message: Any, data: st.DataObject
    ) -> None:
        payload = bytearray(encode(message))
        at = data.draw(st.integers(0, len(payload) - 1))
        payload[at] = data.draw(st.integers(0, 255))
        self.decode(bytes(payload))
        self.decode(bytes(payload[:at]))

    def test_name_with_invalid_utf8_is_refused(self) -> None:
        self.assert_refused(pack([3, 1, 1, 1, "@", []]).replace(b"@", b"\xff"))
        self.assert_refused(pack([6, 1, 1, [["@"]], []]).replace(b"@", b"\xff"))

    def test_deep_nesting_in_an_ignored_field_is_refused(self) -> None:
        for opening in (b"\x91", b"\x81\xa1a"):
            self.assert_refused(b"\x96\x01\x01\x01\x01\x90" + opening * 100_000)

    def test_huge_declared_lengths_are_refused(self) -> None:
        """They must not cause an allocation of that size."""
        self.assert_refused(b"\x95\x01\x01\x01\x01\xdd\xff\xff\xff\xff")
        self.assert_refused(b"\x95\x07\x01\x01\x90\xdf\xff\xff\xff\xff")
        self.assert_refused(b"\x96\x03\x01\x01\x01\xdb\xff\xff\xff\xff\x90")

    def test_out_of_range_incarnations_names_and_digests_are_refused(self) -> None:
        decode_datagram(pack([5, INCARNATIONS - 1, 0, [["a", None, None, INCARNATIONS - 1]]]))
        for incarnation in (-1, INCARNATIONS, 2**64 - 1):
            self.assert_refused(pack([5, incarnation, 0]))
            self.assert_refused(pack([5, 0, 0, [["a", None, None, incarnation]]]))
            self.assert_refused(pack([5, 0, 0, [["a", ["a", incarnation, *BARE_RECORD[2:]]]]]))
        for name in ("x" * 256, "ü" * 256):
            self.assert_refused(pack([5, 0, 0, [[name]]]))
            self.assert_refused(pack([5, 0, 0, [["a", None, None, 0, [name]]]]))
        self.assert_refused(pack([5, 0, 0, [["a", [*BARE_RECORD[:6], bytes(65)]]]]))
        self.assert_refused(pack([5, 0, 0, [["a", [*BARE_RECORD, 0, bytes(65)]]]]))

    def test_out_of_range_fields_in_grant_messages_are_refused(self) -> None:
        request = [8, 0, 0, 0, "ip", b"hash", 5000, [["x", [7, 2]]]]
        decode_datagram(pack(request))
        decode_datagram(pack([*request[:6], LONGEST_LEASE, [["x" * 256, [0, 0]]]]))
        wrong_values: dict[int, list[Any]] = {
            4: ["x" * 256, 7],
            5: [bytes(65), "hash"],
            6: [0, -1, LONGEST_LEASE + 1, 1.5],
            7: [
                [["x" * 257, [7, 2]]],
                [["x", [7]]],
                [["x", [-1, 2]]],
                [["x", [7, -1]]],
                [["x", [INCARNATIONS, 2]]],
                [["x", [7, INCARNATIONS]]],
                [["x", 7]],
                [["x"]],
                None,
            ],
        }
        for place, values in wrong_values.items():
            for value in values:
                wrong = [*request[:place], value, *request[place + 1 :]]
                self.assert_refused(pack(wrong))
                if place == 7:
                    self.assert_refused(pack([9, 0, 0, 0, "ip", value]))
                    self.assert_refused(pack([9, 0, 0, 0, "ip", [], value]))
                    self.assert_refused(pack([10, 0, 0, "ip", value]))
                    self.assert_refused(pack([11, 0, 0, "ip", value]))

    def test_unknown_status_is_refused(self) -> None:
        self.assert_refused(pack([5, 0, 0, [["a", [*BARE_RECORD[:3], 4, *BARE_RECORD[4:]]]]]))
