"""Tests for the TCP framing in `flip.cluster.membership.sync`."""

from __future__ import annotations

import socket
import struct

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_length,
    less_than,
)
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.internet.defer import CancelledError
from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership import sync as frames
from flip.cluster.membership.port import CS6
from flip.cluster.membership.sync import CHUNK, LAST, MORE, TIME_LIMIT, SyncProtocol
from flip.cluster.wire.messages import Ping, SyncMessage, SyncRequest, SyncResponse, Update, encode
from flip.cluster.wire.seal import Opened, Seal, Transport
from flip.errors import (
    MalformedPacket,
    ReplayedPacket,
    SyncFailed,
    UnauthenticPacket,
    UnknownProtocolVersion,
    UnknownSender,
)
from tests.unit.cluster.membership.streams import Wire, framed, seal
from tests.unit.cluster.wire.samples import sync_messages


def large(size: int) -> SyncResponse:
    """Return a message of about `size` bytes."""
    return SyncResponse(1, 2, (Update("b", claims=bytes(size)),))


class SyncProtocolTests(SynchronousTestCase):
    """One connection, to node a from member b."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.addCleanup(lambda: assert_that(self.clock.getDelayedCalls(), empty()))
        self.protocol, self.transport = self.connect(seal("a"))
        self.b = seal("b")

    def connect(self, seal: Seal) -> tuple[SyncProtocol, Wire]:
        protocol, wire = SyncProtocol(self.clock, seal), Wire()
        wire.protocol = protocol
        protocol.makeConnection(wire)
        self.addCleanup(self.end, protocol, wire)
        return protocol, wire

    def end(self, protocol: SyncProtocol, wire: Wire) -> None:
        """End the connection if it is still open."""
        protocol.message.addErrback(lambda _: None)
        wire.lose()

    def test_real_socket_is_marked_as_network_control(self) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as real:
            wire = Wire()
            wire.getHandle = lambda: real  # type: ignore[attr-defined]
            protocol = SyncProtocol(self.clock, seal("a"))
            protocol.makeConnection(wire)
            assert_that(real.getsockopt(socket.IPPROTO_IP, socket.IP_TOS), equal_to(CS6))
            self.end(protocol, wire)
            protocol.connectionLost()

    def frame(self, chunk: bytes, more: bytes = LAST, by: Seal | None = None) -> bytes:
        """Return one encrypted frame of a message."""
        return framed((by or self.b).seal(more + chunk, Transport.TCP))

    def assert_refused(self, error: type[Exception], words: str = "") -> None:
        """Assert that the message failed with this error and the connection was aborted."""
        failure = self.failureResultOf(self.protocol.message, error)
        assert_that(str(failure.value), contains_string(words))
        assert_that(self.transport.aborting, equal_to(True))

    @settings(max_examples=40)
    @given(sync_messages, st.integers(1, 50))
    def test_message_round_trips_in_pieces_of_any_size(
        self, message: SyncMessage, step: int
    ) -> None:
        sender, wire = self.connect(seal("b", 2))
        receiver, other = self.connect(seal("a"))
        sender.send(message)
        sent = wire.value()
        for at in range(0, len(sent), step):
            receiver.dataReceived(sent[at : at + step])
        assert_that(self.successResultOf(receiver.message), equal_to(("b", message)))
        assert_that(receiver.peer, equal_to(("b", 2)))
        self.end(sender, wire)
        self.end(receiver, other)

    def test_large_message_is_split_into_bounded_frames(self) -> None:
        for size in (CHUNK - 100, CHUNK, 3 * CHUNK + 1):
            sender, wire = self.connect(seal("b", size))
            receiver, _ = self.connect(seal("a"))
            sender.send(large(size))
            (first,) = struct.unpack(">I", wire.value()[:4])
            assert_that(first, less_than(SyncProtocol.MAX_LENGTH))
            receiver.dataReceived(wire.value())
            assert_that(self.successResultOf(receiver.message), equal_to(("b", large(size))))

    def test_message_that_exactly_fills_a_frame_is_complete(self) -> None:
        message = large(CHUNK - (len(encode(large(CHUNK))) - CHUNK))
        assert_that(encode(message), has_length(CHUNK))
        sender, wire = self.connect(self.b)
        sender.send(message)
        self.protocol.dataReceived(wire.value())
        assert_that(self.successResultOf(self.protocol.message), equal_to(("b", message)))

    def test_slow_sender_is_disconnected_at_the_time_limit(self) -> None:
        for _ in range(int(TIME_LIMIT) - 1):
            self.clock.advance(1)
            self.protocol.dataReceived(self.frame(b"x", MORE))
        self.assertNoResult(self.protocol.message)
        self.clock.advance(1)
        self.assert_refused(SyncFailed, "10 s")

    def test_oversized_frame_is_refused_by_its_length_prefix(self) -> None:
        self.protocol.dataReceived(struct.pack(">I", SyncProtocol.MAX_LENGTH + 1))
        self.assert_refused(MalformedPacket, "61025")

    def test_oversized_message_is_refused_even_from_a_member(self) -> None:
        self.patch(frames, "LARGEST", 2 * CHUNK)
        for _ in range(2):
            self.protocol.dataReceived(self.frame(bytes(CHUNK), MORE))
        self.assertNoResult(self.protocol.message)
        self.protocol.dataReceived(self.frame(b"x", MORE))
        self.assert_refused(MalformedPacket, "120000")

    def test_connection_lost_in_mid_message_fails_the_sync(self) -> None:
        self.protocol.dataReceived(self.frame(b"x", MORE))
        self.transport.lose()
        failure = self.failureResultOf(self.protocol.message, SyncFailed)
        assert_that(str(failure.value), contains_string("closed cleanly"))
        self.successResultOf(self.protocol.ended)

    def test_frames_from_two_senders_or_runs_are_refused(self) -> None:
        for other in (seal("c"), seal("b", 9)):
            self.protocol, self.transport = self.connect(seal("a"))
            self.protocol.dataReceived(self.frame(b"x", MORE))
            self.protocol.dataReceived(self.frame(b"x", by=other))
            self.assert_refused(MalformedPacket, "two senders")

    def test_unauthenticated_client_is_refused_at_the_first_frame(self) -> None:
        for frame, error in (
            (framed(b""), MalformedPacket),
            (framed(b"GET / HTTP/1.1"), UnknownProtocolVersion),
            (framed(b"\1" + self.b.seal(LAST, Transport.TCP)[1:]), UnknownProtocolVersion),
            (framed(b"\x01\x01"), MalformedPacket),
            (framed(b"\x02\x01\x01xGET / HTTP/1.1" + bytes(40)), UnknownSender),
            (self.frame(b"", by=seal("b", 3, bytes([1]) * 32)), UnauthenticPacket),
            (framed(self.b.seal(LAST, Transport.UDP)), MalformedPacket),
        ):
            self.protocol, self.transport = self.connect(seal("a"))
            self.protocol.dataReceived(frame)
            self.assert_refused(error)
            assert_that(self.protocol.peer, equal_to(None))

    def test_http_request_is_refused_as_an_oversized_frame(self) -> None:
        self.protocol.dataReceived(b"GET / HTTP/1.1\r\n")
        self.assert_refused(MalformedPacket, "1195725856")

    def test_frame_replayed_on_another_connection_is_refused(self) -> None:
        frame = self.frame(encode(SyncRequest(1, 2)))
        node = seal("a")
        first, _ = self.connect(node)
        first.dataReceived(frame)
        self.successResultOf(first.message)
        self.protocol, self.transport = self.connect(node)
        self.protocol.dataReceived(frame)
        self.assert_refused(ReplayedPacket)

    def test_authentic_frame_without_a_sync_message_is_refused(self) -> None:
        for chunk in (b"", b"\xc1", encode(Ping(1, 1, 1)), bytes(1000)):
            self.protocol, self.transport = self.connect(seal("a"))
            self.protocol.dataReceived(self.frame(chunk))
            self.assert_refused(MalformedPacket)

    def test_unknown_continuation_flag_is_refused(self) -> None:
        self.protocol.dataReceived(self.frame(b"x", b"\x02"))
        self.assert_refused(MalformedPacket, "continuation")

    def test_data_after_a_refusal_or_complete_message_is_not_decrypted(self) -> None:
        opened: list[bytes] = []
        node = seal("a")
        unseal = node.unseal

        def observed(packet: bytes, channel: Transport) -> Opened:
            opened.append(packet)
            return unseal(packet, channel)

        self.patch(node, "unseal", observed)
        for first in (framed(b"x"), self.frame(encode(SyncRequest(1, 2)))):
            self.protocol, self.transport = self.connect(node)
            opened.clear()
            self.protocol.dataReceived(first + framed(b"x") * 1000)
            assert_that(opened, has_length(1))

    def test_cancelling_the_message_aborts_the_connection(self) -> None:
        self.transport.protocol = None  # a real transport reports the loss in a later turn
        self.protocol.message.cancel()
        assert_that(self.transport.aborting, equal_to(True))
        self.protocol.connectionLost(Failure(ConnectionDone()))
        self.failureResultOf(self.protocol.message, CancelledError)

    @settings(max_examples=60)
    @given(st.binary(max_size=300))
    def test_random_bytes_neither_raise_nor_authenticate(self, data: bytes) -> None:
        protocol, wire = self.connect(seal("a"))
        protocol.dataReceived(data)
        assert_that(protocol.peer, equal_to(None))
        self.end(protocol, wire)

    def test_unauthenticated_client_can_buffer_at_most_one_frame(self) -> None:
        self.protocol.dataReceived(struct.pack(">I", SyncProtocol.MAX_LENGTH))
        for _ in range(SyncProtocol.MAX_LENGTH // 1000):
            self.protocol.dataReceived(bytes(1000))
        self.assertNoResult(self.protocol.message)
        self.protocol.dataReceived(bytes(1000))
        self.assert_refused(UnknownProtocolVersion)
