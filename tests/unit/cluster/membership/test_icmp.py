"""Tests for `flip.cluster.membership.icmp`: encoding echo requests and parsing replies."""

from __future__ import annotations

import struct

from hamcrest import assert_that, equal_to, none
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.base.checksum import checksum
from flip.cluster.membership.icmp import (
    V4,
    V6,
    EchoReply,
    Kind,
    read_reply,
    request,
    without_ip_header,
)
from tests.unit.cluster.membership.echoes import answer

NONCES = st.integers(0, 2**64 - 1)
WORDS = st.integers(0, 2**16 - 1)
KINDS = st.sampled_from((V4, V6))


class EchoTests(SynchronousTestCase):
    """Requests and their answers."""

    def test_ipv4_request_has_the_expected_bytes_and_checksum(self) -> None:
        packet = request(V4, 0x1234, 0x0102, 0x0A0B0C0D0E0F1011)
        expected = "0800 e0b4 1234 0102 666c6970 0a0b0c0d0e0f1011"
        assert_that(packet.hex(), equal_to(expected.replace(" ", "")))

    def test_ipv6_request_leaves_the_checksum_to_the_kernel(self) -> None:
        """The ICMPv6 checksum covers the addresses."""
        packet = request(V6, 0x1234, 0x0102, 1)
        assert_that(packet[:8].hex(), equal_to("8000000012340102"))

    @given(KINDS, WORDS, st.integers(0, 2**20), NONCES)
    def test_reply_yields_the_identifier_and_nonce(
        self, kind: Kind, identifier: int, sequence: int, nonce: int
    ) -> None:
        packet = request(kind, identifier, sequence, nonce)
        assert_that(read_reply(kind, answer(kind, packet)), equal_to(EchoReply(identifier, nonce)))

    @given(KINDS, NONCES)
    def test_request_is_not_taken_for_a_reply(self, kind: Kind, nonce: int) -> None:
        """A raw socket on the loopback interface receives its own requests."""
        assert_that(read_reply(kind, request(kind, 1, 1, nonce)), none())

    @given(NONCES, st.integers(0, 19), st.integers(1, 255))
    def test_reply_with_any_corrupted_byte_is_ignored(self, nonce: int, at: int, flip: int) -> None:
        packet = bytearray(answer(V4, request(V4, 7, 7, nonce)))
        packet[at] ^= flip
        assert_that(read_reply(V4, bytes(packet)), none())

    @given(KINDS, st.binary(max_size=100))
    def test_random_bytes_are_ignored(self, kind: Kind, packet: bytes) -> None:
        tag = packet[8:12]
        if len(packet) != 20 or tag != b"flip":
            assert_that(read_reply(kind, packet), none())

    def test_reply_to_another_programs_ping_is_ignored(self) -> None:
        foreign = request(V4, 7, 7, 1).replace(b"flip", b"ping")
        assert_that(read_reply(V4, answer(V4, foreign)), none())

    def test_icmp_error_that_quotes_the_request_is_ignored(self) -> None:
        inner = request(V4, 7, 7, 1)
        blank = bytes([3, 1, 0, 0, 0, 0, 0, 0]) + inner
        packet = blank[:2] + struct.pack(">H", checksum(blank)) + blank[4:]
        assert_that(read_reply(V4, packet), none())


class HeaderTests(SynchronousTestCase):
    """Raw sockets deliver the IPv4 header."""

    def test_header_without_options_is_stripped(self) -> None:
        assert_that(without_ip_header(b"\x45" + bytes(19) + b"icmp"), equal_to(b"icmp"))

    def test_header_with_options_is_stripped(self) -> None:
        assert_that(without_ip_header(b"\x4f" + bytes(59) + b"icmp"), equal_to(b"icmp"))

    def test_short_or_non_ipv4_header_yields_no_payload(self) -> None:
        for packet in (b"", b"\x45", b"\x44" + bytes(30), b"\x65" + bytes(30)):
            assert_that(without_ip_header(packet), equal_to(b""))


class ChecksumTests(SynchronousTestCase):
    """RFC 1071."""

    def test_checksum_matches_the_rfc_example(self) -> None:
        data = bytes.fromhex("0001f203f4f5f6f7")
        assert_that(checksum(data), equal_to(~0xDDF2 & 0xFFFF))

    @given(st.binary(min_size=2, max_size=64).filter(lambda data: len(data) % 2 == 0))
    def test_data_including_its_checksum_sums_to_zero(self, data: bytes) -> None:
        blank = b"\0\0" + data
        assert_that(checksum(struct.pack(">H", checksum(blank)) + data), equal_to(0))
