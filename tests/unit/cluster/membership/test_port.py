"""Tests for `flip.cluster.membership.port`."""

from __future__ import annotations

import errno
import socket
from types import SimpleNamespace
from typing import Any

from hamcrest import (
    assert_that,
    calling,
    contains_exactly,
    empty,
    equal_to,
    has_item,
    has_length,
    less_than,
)
from hamcrest import raises as fails
from twisted.internet.error import ConnectionDone
from twisted.internet.protocol import DatagramProtocol, Factory
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactorClock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.port import (
    BURST,
    CS6,
    LEAST,
    LONGEST,
    RECEIVE_BUFFER,
    SO_RCVBUFFORCE,
    STALE,
    TIME_SLICE,
    GossipPort,
    SyncPort,
    enlarge,
    listen_udp,
    mark,
)
from tests.support.sockets import FakeSocket

PEER = ("10.0.0.2", 2200)


class BsdSocket(FakeSocket):
    """A socket with a buffer of 42,080 bytes that refuses more than `most`."""

    most = 212_992

    def setsockopt(self, level: int, option: int, value: Any, /) -> None:
        if value > self.most:
            raise OSError(errno.ENOBUFS, "No buffer space available")
        super().setsockopt(level, option, value)

    def getsockopt(self, level: int, option: int, /) -> int:
        return 42_080


class Listener(DatagramProtocol):
    """Records datagrams, and raises an exception for `b"trip"`."""

    def __init__(self) -> None:
        self.received: list[bytes] = []
        self.failures: list[OSError] = []
        self.late = 0
        self.takes = 0.0  # seconds per datagram
        self.clock: Clock | None = None

    def datagramReceived(self, datagram: bytes, addr: Any) -> None:
        self.received.append(datagram)
        if self.clock is not None:
            self.clock.rightNow += self.takes
        if datagram == b"trip":
            raise ZeroDivisionError

    def passed_over(self) -> None:
        self.late += 1

    def receive_failed(self, error: OSError) -> None:
        self.failures.append(error)


class GossipPortTests(SynchronousTestCase):
    """Reading and writing."""

    def setUp(self) -> None:
        self.listener = Listener()
        self.reactor = MemoryReactorClock()
        self.listener.clock = self.reactor
        self.port = GossipPort(2200, self.listener, "10.0.0.1", 8192, self.reactor)
        self.socket = FakeSocket()
        self.port.socket = self.socket
        self.port._readable = SimpleNamespace(poll=lambda timeout: self.socket.queue)

    def arrive(self, *arrivals: bytes | OSError) -> None:
        """Queue datagrams or errors in the socket."""
        self.socket.queue.extend(
            one if isinstance(one, OSError) else (one, PEER) for one in arrivals
        )

    def test_flood_of_empty_datagrams_is_read_in_bursts(self) -> None:
        self.arrive(*[b""] * (BURST + 7))
        self.port.doRead()
        assert_that(self.listener.received, has_length(BURST))
        self.port.doRead()
        assert_that(self.listener.received, has_length(BURST + 7))

    def test_slow_handling_yields_to_timers_and_resumes_next_turn(self) -> None:
        self.listener.takes = TIME_SLICE / 4
        self.arrive(*(b"%d" % number for number in range(LEAST + 2)))
        self.port.doRead()
        assert_that(self.listener.received, has_length(LEAST))
        self.reactor.advance(0)
        assert_that(self.listener.received, has_length(LEAST + 2))
        assert_that(self.reactor.getDelayedCalls(), empty())

    def test_one_turn_lasts_at_most_the_time_limit(self):
        self.listener.takes = LONGEST / 2
        self.arrive(*[b""] * LEAST)
        self.port.doRead()
        assert_that(self.listener.received, has_length(2))

    def test_sustained_overload_keeps_latency_low(self):
        """The node gets twice as many datagrams as it can handle. It handles a full queue in less
        than `STALE`, so the backlog would grow in the socket.
        """
        self.listener.takes = 0.9 * STALE / BURST
        self.arrive(*[b"0"] * 4 * BURST)
        for _ in range(100):
            self.listener.received.clear()
            self.arrive(*[b"%f" % self.reactor.seconds()] * 2 * LEAST)
            self.port.doRead()
        oldest = min(map(float, self.listener.received))
        assert_that(self.reactor.seconds() - oldest, less_than(STALE / 10))

    def test_short_backlog_is_handled_completely_and_in_order(self):
        self.listener.takes = TIME_SLICE / 100
        burst = [b"%d" % number for number in range(3 * BURST)]
        self.arrive(*burst)
        for _ in range(30):
            self.port.doRead()
        assert_that(self.listener.received, equal_to(burst))

    def test_stale_datagrams_are_skipped(self) -> None:
        """Their senders no longer wait for a response."""
        self.listener.takes = STALE
        self.arrive(*[b"old"] * 6)
        self.port.doRead()
        self.arrive(b"new")
        self.listener.received.clear()
        self.reactor.advance(0)
        assert_that(self.listener.received, equal_to([b"new"]))
        assert_that(self.listener.late, equal_to(5))

    def test_closing_between_turns_cancels_the_pending_read(self) -> None:
        self.listener.takes = TIME_SLICE
        self.arrive(*[b""] * (LEAST + 1))
        self.port.doRead()
        self.listener.numPorts = 1
        self.port.fileno = lambda: 9
        self.port.connectionLost()
        assert_that(self.reactor.getDelayedCalls(), empty())

    def test_receive_error_does_not_close_the_port(self) -> None:
        error = OSError(errno.EHOSTUNREACH, "No route to host")
        self.arrive(error, b"later")
        self.port.doRead()
        self.port.doRead()
        assert_that(self.listener.failures, contains_exactly(error))
        assert_that(self.listener.received, equal_to([b"later"]))

    def test_error_without_a_datagram_does_not_close_the_port(self) -> None:
        """`ss -K` causes such an error, which the reactor takes for a disconnect."""
        error = OSError(errno.ECONNABORTED, "Software caused connection abort")
        self.arrive(error)
        self.port.connectionLost(Failure(ConnectionDone()))
        assert_that(self.listener.failures, contains_exactly(error))
        assert_that(set(self.reactor.readers), equal_to({self.port}))
        self.port.write(b"datagram", PEER)
        assert_that(self.socket.sent, has_length(1))

    def test_handler_exception_is_logged_and_reading_continues(self) -> None:
        self.arrive(b"trip", b"later")
        self.port.doRead()
        self.port.doRead()
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        assert_that(self.listener.received, equal_to([b"trip", b"later"]))

    def test_write_sends_to_the_address_and_requires_one(self) -> None:
        self.port.write(b"datagram", PEER)
        assert_that(self.socket.sent, equal_to([(b"datagram", PEER)]))
        assert_that(calling(self.port.write).with_args(b"datagram"), fails(ValueError))


class SyncPortTests(SynchronousTestCase):
    """The TCP port."""

    def test_reset_socket_listens_again_once(self) -> None:
        """`ss -K` resets a listening socket."""
        self.patch(__import__("sys"), "platform", "linux")

        class Listening(FakeSocket):
            """A listening socket that has been reset."""

            def listen(self, backlog: int) -> None:
                self.options[socket.SOL_SOCKET, socket.SO_ACCEPTCONN] = 1
                backlogs.append(backlog)

            def accept(self) -> None:
                raise BlockingIOError(errno.EAGAIN, "no pending connection")

        backlogs: list[int] = []
        port = SyncPort(2200, Factory(), interface="10.0.0.1", reactor=MemoryReactorClock())
        sock = Listening()
        sock.options[socket.SOL_SOCKET, socket.SO_ACCEPTCONN] = 0
        port.socket = sock
        port.numberAccepts = 1
        port.doRead()
        port.doRead()
        assert_that(backlogs, equal_to([port.backlog]))


class ListenTests(SynchronousTestCase):
    """The choice of port implementation."""

    def test_reactor_without_sockets_provides_its_own_port(self) -> None:
        asked: list[tuple[Any, ...]] = []

        class Reactor(Clock):
            def listenUDP(self, *args: Any, **named: Any) -> str:
                asked.append((*args, named["interface"]))
                return "a port"

        listener = Listener()
        assert_that(listen_udp(Reactor(), 2200, listener, "10.0.0.1"), equal_to("a port"))
        assert_that(asked, contains_exactly((2200, listener, "10.0.0.1")))


class SocketTests(SynchronousTestCase):
    """Options of the socket."""

    def test_privileged_process_forces_the_receive_buffer_size(self) -> None:
        self.patch(__import__("sys"), "platform", "linux")
        sock = FakeSocket()
        enlarge(sock)
        assert_that(sock.options, equal_to({(socket.SOL_SOCKET, SO_RCVBUFFORCE): RECEIVE_BUFFER}))

    def test_unprivileged_process_falls_back_to_so_rcvbuf(self) -> None:
        self.patch(__import__("sys"), "platform", "linux")
        sock = FakeSocket()
        sock.unsettable[SO_RCVBUFFORCE] = PermissionError(errno.EPERM, "Operation not permitted")
        enlarge(sock)
        assert_that(sock.options, equal_to({(socket.SOL_SOCKET, socket.SO_RCVBUF): RECEIVE_BUFFER}))

    def test_bsd_retries_smaller_buffers_but_never_shrinks_the_buffer(self) -> None:
        self.patch(__import__("sys"), "platform", "freebsd14")
        sock = BsdSocket()
        enlarge(sock)
        assert_that(sock.options, equal_to({(socket.SOL_SOCKET, socket.SO_RCVBUF): 131_072}))
        sock = BsdSocket()
        sock.most = 0
        enlarge(sock)
        assert_that(sock.options, empty())

    def test_both_families_are_marked_cs6_and_failure_is_ignored(self) -> None:
        four, six = FakeSocket(), FakeSocket(socket.AF_INET6)
        for sock in (four, six):
            mark(sock)
        assert_that(four.options, equal_to({(socket.IPPROTO_IP, socket.IP_TOS): CS6}))
        assert_that(six.options, equal_to({(socket.IPPROTO_IPV6, socket.IPV6_TCLASS): CS6}))
        four.unsettable[socket.IP_TOS] = PermissionError(errno.EPERM, "Operation not permitted")
        mark(four)

    def test_real_socket_accepts_the_buffer_size_and_mark(self) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            before = sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF)
            enlarge(sock)
            mark(sock)
            assert_that(sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) >= before)
            assert_that([sock.getsockopt(socket.IPPROTO_IP, socket.IP_TOS)], has_item(CS6))
