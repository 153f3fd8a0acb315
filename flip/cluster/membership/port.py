"""A node's port: UDP for gossip and TCP for state exchanges, hardened against floods and resets."""

from __future__ import annotations

import errno
import math
import select
import socket
import struct
import sys
from collections import deque
from typing import Any

from twisted.internet import tcp
from twisted.internet.defer import gatherResults, maybeDeferred
from twisted.internet.error import CannotListenError, ConnectionDone
from twisted.internet.interfaces import IListeningPort, IReactorFDSet
from twisted.internet.protocol import DatagramProtocol, Factory
from twisted.internet.udp import Port
from twisted.python.failure import Failure

from flip.base.container import Remedy
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.membership.second_path import Detour
from flip.config import Config
from flip.config.lost_address import lost_address_advice
from flip.errors import CannotListen

LARGEST = 8192  # bytes in the largest datagram; `max_packet` cannot be set higher
BURST = 512  # datagrams read from the socket at once; a burst of junk costs 2 ms
TIME_SLICE = 0.02  # seconds for which datagrams are normally handled before timers may run
LEAST = 32  # datagrams to handle even after `TIME_SLICE`, so that a slow node drains its queue
LONGEST = 0.25  # seconds after which a slice always ends, because a longer one would be a stall
CONGESTED = 0.5  # seconds of continuous backlog after which the newest datagram is handled first
STALE = 1.5  # seconds after which a queued datagram is discarded; its sender has already retried

RECEIVE_BUFFER = 4 * 1024 * 1024  # bytes; buffers about 10,000 datagrams during a stall
SO_RCVBUFFORCE = 33  # Linux, <asm-generic/socket.h>: root may exceed net.core.rmem_max
CS6 = 0xC0  # network control (RFC 2474, RFC 4594): gossip must not queue behind bulk data

_PACKET_INFO = struct.Struct("=i4s4x")  # in_pktinfo: the interface index, and the source address

_log = Logger()


class GossipPort(Port):
    """Twisted's UDP `Port`, adapted to high packet rates.

    Twisted's implementation reads 256 KiB before any timer runs, which is thousands of pings or
    unlimited empty datagrams. It closes on an unknown error, or on an error without data. It also
    parses the address of every outgoing datagram three times, a fifth of the cost of answering a
    ping.

    An overloaded node handles the newest datagrams first, and discards the oldest. If it processed
    them all in order, every reply would be late, so its peers would never stop retrying.

    Besides `datagramReceived`, the protocol must have two methods (see
    `flip.cluster.membership.datagram`): `passed_over()` for each discarded datagram, and
    `receive_failed(error)` for a socket error.
    """

    def __init__(self, port: int, protocol: DatagramProtocol, *options: Any) -> None:
        super().__init__(port, protocol, *options)
        self._seconds = self.reactor.seconds  # type: ignore[attr-defined]
        # Oldest first: the time of reading, and the datagram with its source address.
        self._waiting: deque[tuple[float, tuple[bytes, Any]]] = deque()
        self._backlog_since = math.inf  # the start of the present backlog; infinite without one
        self._timers = Timers(self.reactor)  # type: ignore[arg-type]

    def startListening(self) -> None:
        """Open the socket with a large receive buffer and CS6 marking, where the host allows."""
        super().startListening()
        self._readable = select.poll()
        self._readable.register(self.socket, select.POLLIN)
        enlarge(self.socket)
        mark(self.socket)

    def doRead(self) -> None:
        """Handle pending datagrams for `TIME_SLICE`, or for up to `LONGEST` on a slow node."""
        try:
            self._read()
        except Exception:  # noqa: BLE001 - it must not close the port
            _log.failure("unexpected error while receiving a datagram")

    def _read(self) -> None:
        """Fill the queue from the socket, and handle datagrams until the time slice is over.

        What remains in the queue waits for the reactor's next iteration.
        """
        waiting = self._waiting
        protocol = self.protocol
        now = self._seconds()
        began = now
        congested = now - self._backlog_since > CONGESTED
        # A datagram's time in the socket is unknown, so a lasting backlog must not stay there.
        self._receive(BURST if congested else BURST - len(waiting), now)
        handled = 0
        try:
            while waiting:
                elapsed = now - began
                has_done_its_share = handled >= LEAST and elapsed >= TIME_SLICE
                if has_done_its_share or elapsed >= LONGEST:
                    break
                arrived, (datagram, address) = waiting.pop() if congested else waiting.popleft()
                if now - arrived < STALE:
                    handled += 1
                    protocol.datagramReceived(datagram, address)
                else:
                    protocol.passed_over()
                now = self._seconds()
        finally:
            if waiting:
                self._backlog_since = min(self._backlog_since, began)
                self._timers.ensure(0, self.doRead)
            else:
                self._backlog_since = math.inf

    def _receive(self, count: int, now: float) -> None:
        """Move up to `count` datagrams from the socket to the queue, which keeps the newest."""
        waiting = self._waiting
        try:
            for _ in range(count):
                waiting.append((now, self.socket.recvfrom(LARGEST)))
                if len(waiting) > BURST:
                    waiting.popleft()
                    self.protocol.passed_over()
                if not self._readable.poll(0):  # cheaper than the exception
                    break
        except BlockingIOError:
            pass
        except OSError as error:
            self.protocol.receive_failed(error)

    def connectionLost(self, reason: Failure | None = None) -> None:
        """Close the port, unless the reactor mistook a pending socket error for a disconnect.

        `ss -K` leaves such an error on a socket that is still usable.
        """
        if reason is not None and reason.check(ConnectionDone):
            self.startReading()
            self.doRead()
        else:
            self._timers.clear()
            self._waiting.clear()
            super().connectionLost(reason)

    def write(self, datagram: bytes, addr: tuple[str, int] | None = None) -> None:
        """Send a datagram to a numeric address.

        :raises OSError: the kernel rejects the packet, or the address family does not match.
        """
        if addr is None:
            raise ValueError("a datagram needs an address: this port is not connected")
        self.socket.sendto(datagram, addr)

    def write_on(self, detour: Detour, datagram: bytes, addr: tuple[str, int]) -> None:
        """Send a datagram out of a link, whatever the routes say.

        :raises OSError: the kernel rejects the packet.
        """
        info = _PACKET_INFO.pack(detour.number, detour.source.packed)
        control = socket.IPPROTO_IP, socket.IP_PKTINFO, info
        self.socket.sendmsg([datagram], [control], socket.MSG_DONTROUTE, addr)


def listen_udp(reactor: Any, port: int, protocol: DatagramProtocol, interface: str) -> Any:
    """Listen like `IReactorUDP.listenUDP`, using a `GossipPort` if the reactor has real sockets.

    :raises twisted.internet.error.CannotListenError: the address cannot be bound.
    """
    if not IReactorFDSet.providedBy(reactor):
        return reactor.listenUDP(port, protocol, interface=interface, maxPacketSize=LARGEST)
    listening = GossipPort(port, protocol, interface, LARGEST, reactor)
    listening.startListening()
    return listening


def enlarge(sock: socket.socket) -> None:
    """Enlarge the receive buffer, as far as permitted, so that datagrams survive a stall."""
    if sys.platform == "linux":
        try:
            sock.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, RECEIVE_BUFFER)
        except PermissionError:
            pass  # needs CAP_NET_ADMIN; without it, net.core.rmem_max applies
        else:
            return
    size = RECEIVE_BUFFER
    while size > sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF):
        try:
            # Linux silently caps the size; BSD rejects a size that is too large.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            size //= 2
        else:
            return


def mark(sock: socket.socket) -> None:
    """Mark a socket's outgoing packets as network control (DSCP CS6); log a warning on failure."""
    try:
        if sock.family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_TCLASS, CS6)
        else:
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, CS6)
    except OSError as error:
        _log.warn("cannot mark cluster traffic as high priority (DSCP CS6): {error}", error=error)


class SyncPort(tcp.Port):
    """Twisted's TCP port, extended to resume listening after an external reset (`ss -K`).

    Twisted's implementation would spin forever on a failing accept, logging each failure.
    """

    def doRead(self) -> None:
        """Accept pending connections, listening again first if the socket was reset."""
        linux = sys.platform == "linux"  # other systems may lack SO_ACCEPTCONN, and have no `ss`
        if linux and not self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            _log.warn("TCP port {port} was reset externally; listening again", port=self.port)
            self.socket.listen(self.backlog)
        super().doRead()


def listen_tcp(reactor: Any, port: int, factory: Factory, interface: str) -> IListeningPort:
    """Open a TCP port whose connections are marked CS6 from their first packet.

    Packets that the kernel sends before a connection is accepted carry the listener's mark.

    :raises twisted.internet.error.CannotListenError: the address cannot be bound.
    """
    if not IReactorFDSet.providedBy(reactor):
        simulated: IListeningPort = reactor.listenTCP(port, factory, interface=interface)
        return simulated
    listening = SyncPort(port, factory, interface=interface, reactor=reactor)
    listening.startListening()
    mark(listening.socket)
    return listening


class MarkingConnector:
    """A reactor for `ClientCreator` whose connections are marked CS6 from their first packet."""

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor
        self.callLater = reactor.callLater

    def connectTCP(self, *arguments: Any, **options: Any) -> Any:
        """Create the socket and mark it; Twisted connects it in the next iteration."""
        connector = self._reactor.connectTCP(*arguments, **options)
        handle = getattr(getattr(connector, "transport", None), "socket", None)
        if isinstance(handle, socket.socket):  # simulated networks have no socket
            mark(handle)
        return connector


class NodeSockets:
    """The UDP and TCP sockets of a running node.

    :param gossip: receives the datagrams.
    :param states: accepts the TCP connections.
    """

    def __init__(self, reactor: Any, gossip: DatagramProtocol, states: Factory) -> None:
        self._reactor = reactor
        self._gossip = gossip
        self._states = states
        self._ports: list[Any] = []

    def listen(self, config: Config) -> None:
        """Open both sockets.

        :raises CannotListen: the address is not local to this host, or the port is in use.
        """
        address, port = _bind_address(config)
        try:
            self._ports.append(listen_udp(self._reactor, port, self._gossip, address))
            self._ports.append(listen_tcp(self._reactor, port, self._states, address))
        except CannotListenError as error:
            while self._ports:
                self._ports.pop().stopListening()
            message = (
                f"({address} port {port}: {error.socketError}) Check that servers.{config.id}.ip is"
                f" an address of this host and that the port is free. {Remedy.BIND}."
            )
            if getattr(error.socketError, "errno", None) == errno.EADDRNOTAVAIL:
                message += f" {lost_address_advice(len(config.servers))}"
            raise CannotListen(message) from error

    async def move(self, before: Config, after: Config) -> None:
        """Rebind the sockets if the new configuration has a different address or port.

        :raises CannotListen: the new address cannot be bound; the previous one is restored.
        """
        if _bind_address(before) == _bind_address(after):
            return
        await self.close()  # a wildcard address conflicts with any other on the same port
        try:
            self.listen(after)
        except CannotListen:
            self.listen(before)
            raise

    async def close(self) -> None:
        """Close both sockets."""
        ports = self._ports
        self._ports = []
        await gatherResults([maybeDeferred(port.stopListening) for port in ports])


def _bind_address(config: Config) -> tuple[str, int]:
    return config.bind or config.me.ip, config.me.port
