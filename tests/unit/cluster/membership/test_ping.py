"""Tests for `flip.cluster.membership.ping` and `ping_socket`."""

from __future__ import annotations

import errno
import os
import random
import socket
import struct
from typing import Any

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_entry,
    has_length,
    matches_regexp,
    none,
)
from twisted.internet.testing import MemoryReactorClock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership import icmp
from flip.cluster.membership.ping import (
    BURST,
    IP_RECVERR,
    Pinger,
    PingSocket,
    asked,
    complaint,
    open_ping_socket,
)
from flip.cluster.membership.port import CS6
from flip.errors import CannotPing
from tests.support.sockets import FakeSocket
from tests.unit.cluster.membership.echoes import answer

GATEWAY, GATEWAY6 = "10.0.0.254", "fd00::1"


class PingTests(SynchronousTestCase):
    """Pings over fake sockets."""

    raw = False

    def setUp(self) -> None:
        self.reactor = MemoryReactorClock()
        self.sockets: dict[int, FakeSocket] = {}
        self.open_error: Exception | None = None
        self.replies: list[tuple[str, int]] = []
        self.ping = Pinger(self.reactor, random.Random(1), self.open)
        self.ping.start(lambda address, nonce: self.replies.append((address, nonce)))

    def open(self, family: int) -> PingSocket:
        if self.open_error is not None:
            raise self.open_error
        opened: Any = FakeSocket(family)
        self.sockets[family] = opened
        return PingSocket(opened, self.raw)

    @property
    def socket(self) -> FakeSocket:
        """The IPv4 socket."""
        return self.sockets[socket.AF_INET]

    def read(self) -> None:
        """Notify all readers, as the reactor would."""
        for reader in self.reactor.getReaders():
            reader.doRead()

    def reply(self, at: int = -1, address: str = GATEWAY) -> None:
        """Deliver the reply to a request that was sent."""
        packet = answer(icmp.V4, self.socket.sent[at][0])
        header = b"\x45" + bytes(19) if self.raw else b""
        self.socket.queue.append((header + packet, (address, 0)))
        self.read()

    def report(self, address: str) -> None:
        """Queue an ICMP host-unreachable error for an address."""
        data = struct.pack("=IBBBBII", errno.EHOSTUNREACH, 2, 3, 1, 0, 0, 0) + bytes(16)
        controls = [(socket.IPPROTO_IP, IP_RECVERR, data)]
        self.socket.reports.append((b"", (controls, 0, (address, 0))))

    def test_ping_is_sent_and_its_reply_reported(self) -> None:
        self.ping.ask(GATEWAY, 42)
        assert_that(self.socket.sent[0][1], equal_to((GATEWAY, 0)))
        self.reply()
        assert_that([self.replies, self.ping.trouble], equal_to([[(GATEWAY, 42)], None]))

    def test_ipv6_uses_its_own_socket_and_message_types(self) -> None:
        self.ping.ask(GATEWAY, 1)
        self.ping.ask(GATEWAY6, 2)
        assert_that({*self.sockets}, equal_to({socket.AF_INET, socket.AF_INET6}))
        packet, address = self.sockets[socket.AF_INET6].sent[0]
        assert_that([packet[0], address], equal_to([128, (GATEWAY6, 0)]))
        self.sockets[socket.AF_INET6].queue.append((answer(icmp.V6, packet), (GATEWAY6, 0, 0, 0)))
        self.read()
        assert_that(self.replies, equal_to([(GATEWAY6, 2)]))

    def test_link_local_reply_is_reported_with_its_scope(self) -> None:
        name = socket.if_indextoname(1)
        self.ping.ask(f"fe80::1%{name}", 2)
        packet, destination = self.sockets[socket.AF_INET6].sent[0]
        assert_that(destination, equal_to(("fe80::1", 0, 0, 1)))
        self.sockets[socket.AF_INET6].queue.append((answer(icmp.V6, packet), ("fe80::1", 0, 0, 1)))
        self.read()
        assert_that(self.replies, equal_to([(f"fe80::1%{name}", 2)]))

    def test_missing_interface_of_a_link_local_address_is_reported(self) -> None:
        self.ping.ask("fe80::1%absent0", 1)
        # Python's wording depends on its version.
        reason = matches_regexp("fe80::1%absent0: (No such device|no interface)")
        assert_that(str(self.ping.trouble), reason)

    def test_reply_from_an_interface_that_has_vanished_raises_no_error(self) -> None:
        assert_that(asked(("fe80::1", 0, 0, 2**30)), equal_to(f"fe80::1%{2**30}"))

    def test_sequence_number_increments(self) -> None:
        for nonce in range(3):
            self.ping.ask(GATEWAY, nonce)
        numbers = [int.from_bytes(packet[6:8], "big") for packet, _ in self.socket.sent]
        assert_that(numbers, equal_to([0, 1, 2]))

    def test_flood_of_junk_is_ignored_and_read_in_bursts(self) -> None:
        self.ping.ask(GATEWAY, 1)
        self.socket.queue += [(b"rubbish" * n, ("192.0.2.1", 0)) for n in range(3 * BURST)]
        self.read()
        assert_that(self.socket.queue, has_length(2 * BURST))
        assert_that(self.replies, empty())

    def test_missing_permission_is_reported_and_retried(self) -> None:
        """The operator may set the sysctl in the meantime."""
        self.open_error = CannotPing("CAP_NET_RAW is required")
        self.ping.ask(GATEWAY, 1)
        assert_that(str(self.ping.trouble), contains_string("CAP_NET_RAW"))
        self.open_error = None
        self.ping.ask(GATEWAY, 2)
        self.reply()
        assert_that([self.replies, self.ping.trouble], equal_to([[(GATEWAY, 2)], None]))

    def test_send_error_is_reported_until_the_next_reply(self) -> None:
        self.ping.ask(GATEWAY, 1)
        for number in (errno.ENETUNREACH, errno.EPERM, errno.ENOBUFS, errno.EHOSTUNREACH):
            self.socket.refusals.append(OSError(number, os.strerror(number)))
            self.ping.ask(GATEWAY, 2)
            assert_that(self.ping.trouble, equal_to(f"{GATEWAY}: {os.strerror(number)}"))
        self.reply()
        assert_that(self.ping.trouble, none())

    def test_icmp_error_is_reported_and_the_socket_is_still_read(self) -> None:
        self.ping.ask(GATEWAY, 1)
        self.report(GATEWAY)
        (reader,) = self.reactor.getReaders()
        self.reactor.removeReader(reader)  # the reactor takes the error for a disconnect
        reader.connectionLost(Failure(ConnectionError()))
        assert_that(self.ping.trouble, equal_to(f"{GATEWAY}: No route to host"))
        self.reply()
        assert_that([self.replies, self.ping.trouble], equal_to([[(GATEWAY, 1)], None]))

    def test_icmp_error_for_another_address_is_ignored(self) -> None:
        self.ping.ask(GATEWAY, 1)
        self.report("192.0.2.1")
        self.socket.queue.append(OSError(errno.EHOSTUNREACH, "No route to host"))
        self.read()
        assert_that([self.ping.trouble, [*self.socket.reports]], equal_to([None, []]))

    def test_stop_closes_the_sockets_and_sends_nothing_more(self) -> None:
        self.ping.ask(GATEWAY, 1)
        (reader,) = self.reactor.getReaders()
        self.ping.stop()
        self.ping.ask(GATEWAY, 2)
        reader.connectionLost(Failure(ConnectionError()))
        assert_that(self.socket.closed, equal_to(False))  # no descriptor reuse in this turn
        self.reactor.advance(0)
        assert_that([self.socket.closed, len(self.socket.sent)], equal_to([True, 1]))
        assert_that(self.reactor.getReaders(), empty())


class RawPingTests(PingTests):
    """The same tests over raw sockets, which receive the replies to all processes."""

    raw = True

    def test_reply_with_another_identifier_is_ignored_despite_its_nonce(self) -> None:
        self.ping.ask(GATEWAY, 42)
        packet = bytearray(self.socket.sent[0][0])
        theirs = icmp.request(icmp.V4, int.from_bytes(packet[4:6], "big") ^ 1, 0, 42)
        self.socket.sent.append((theirs, (GATEWAY, 0)))
        self.reply()
        assert_that(self.replies, empty())
        self.reply(at=0)
        assert_that(self.replies, equal_to([(GATEWAY, 42)]))


class FakeKernel:
    """Replaces `socket.socket`, and refuses the given socket types."""

    def __init__(self, case: SynchronousTestCase, **refusals: int) -> None:
        self.refusals = refusals
        self.opened: list[tuple[int, int, int]] = []
        case.patch(socket, "socket", self.open)

    def open(self, family: int, kind: int, protocol: int) -> FakeSocket:
        name = "dgram" if kind == socket.SOCK_DGRAM else "raw"
        if name in self.refusals:
            number = self.refusals[name]
            raise OSError(number, os.strerror(number))
        self.opened.append((family, kind, protocol))
        return FakeSocket(family)


class SocketTests(SynchronousTestCase):
    """The choice of socket type."""

    def test_ping_socket_is_marked_cs6_and_receives_errors(self) -> None:
        kernel = FakeKernel(self)
        opened, raw = open_ping_socket(socket.AF_INET)
        assert_that(raw, equal_to(False))
        expected = (socket.AF_INET, socket.SOCK_DGRAM, socket.IPPROTO_ICMP)
        assert_that(kernel.opened, equal_to([expected]))
        options = {(socket.IPPROTO_IP, socket.IP_TOS): CS6, (socket.IPPROTO_IP, IP_RECVERR): 1}
        assert_that(opened.options, equal_to(options))

    def test_ipv6_ping_socket_is_marked_cs6(self) -> None:
        kernel = FakeKernel(self)
        opened, _ = open_ping_socket(socket.AF_INET6)
        expected = (socket.AF_INET6, socket.SOCK_DGRAM, socket.IPPROTO_ICMPV6)
        assert_that(kernel.opened, equal_to([expected]))
        assert_that(opened.options, has_entry((socket.IPPROTO_IPV6, socket.IPV6_TCLASS), CS6))

    def test_falls_back_to_a_raw_socket(self) -> None:
        for number in (errno.EACCES, errno.EPERM, errno.EPROTONOSUPPORT):
            FakeKernel(self, dgram=number)
            assert_that(open_ping_socket(socket.AF_INET).raw, equal_to(True))

    def test_permission_error_names_the_capability_sysctl_and_groups(self) -> None:
        FakeKernel(self, dgram=errno.EACCES, raw=errno.EPERM)
        self.patch(os, "getegid", lambda: 4321)
        self.patch(os, "getgroups", lambda: [1234])
        found = self.assertRaises(CannotPing, open_ping_socket, socket.AF_INET)
        for word in ("CAP_NET_RAW", "1234, 4321", "sysctl -w net.ipv4.ping_group_range="):
            assert_that(str(found), contains_string(word))
        assert_that(complaint([socket.AF_INET]), equal_to(str(found)))

    def test_missing_ipv6_support_is_reported(self) -> None:
        FakeKernel(self, dgram=errno.EAFNOSUPPORT)
        text = str(complaint([socket.AF_INET6]))
        assert_that(text, contains_string("Address family not supported"))

    def test_no_warning_when_pinging_is_permitted(self) -> None:
        FakeKernel(self)
        assert_that(complaint([socket.AF_INET, socket.AF_INET6]), none())
