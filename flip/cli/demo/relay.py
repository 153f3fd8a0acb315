"""Relays between the demo's nodes, which simulate a partition without privileges."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred, gatherResults, maybeDeferred
from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IAddress
from twisted.internet.protocol import DatagramProtocol, Factory, Protocol, connectionDone
from twisted.python.failure import Failure

HOST = "127.0.0.1"
LARGEST_DATAGRAM = 65536  # bytes; Twisted silently truncates datagrams above its limit
TRIES = 20  # attempts to find a port that is free for both UDP and TCP


class Relay:
    """The link from one node to another: a port that forwards UDP and TCP.

    :param reactor: provides UDP and TCP.
    :ivar port: the port that the sender uses; set by `listen`.
    :ivar destination: the receiver's port.
    :ivar dropped: the number of datagrams dropped, normally because the link was down.
    :ivar ends: both ends of every open relayed connection.
    """

    def __init__(self, reactor: Any) -> None:
        self.port = 0
        self.destination = 0
        self.dropped = 0
        self.is_partitioned = False
        self.ends: set[_End] = set()
        self._reactor = reactor
        self._datagrams = _Datagrams(self)
        self._connections = _Connections(self)
        self._ports: list[Any] = []

    def listen(self) -> None:
        """Open the port.

        :raises CannotListenError: no port was free for both UDP and TCP.
        """
        for attempt in range(1, TRIES + 1):
            tcp = self._reactor.listenTCP(0, self._connections, interface=HOST)
            self.port = tcp.getHost().port
            try:
                udp = self._reactor.listenUDP(
                    self.port, self._datagrams, interface=HOST, maxPacketSize=LARGEST_DATAGRAM
                )
            except CannotListenError:
                tcp.stopListening()
                if attempt == TRIES:
                    raise
            else:
                self._ports = [tcp, udp]
                return

    def partition(self) -> None:
        """Drop all traffic silently, leaving TCP connections open."""
        self.is_partitioned = True

    def heal(self) -> None:
        """Resume forwarding, and abort the open connections because they may have lost data."""
        self._abort()
        self.is_partitioned = False

    def close(self) -> Deferred[Any]:
        """Close the port and all connections."""
        self._abort()
        ports = self._ports
        self._ports = []
        return gatherResults([maybeDeferred(port.stopListening) for port in ports])

    def endpoint(self) -> TCP4ClientEndpoint:
        """Return a client endpoint for the receiver's TCP port."""
        return TCP4ClientEndpoint(self._reactor, HOST, self.destination)

    def _abort(self) -> None:
        for end in list(self.ends):
            end.transport.abortConnection()


class _Datagrams(DatagramProtocol):
    """The UDP side of a link."""

    noisy = False
    transport: Any

    def __init__(self, link: Relay) -> None:
        self._link = link

    def datagramReceived(self, datagram: bytes, addr: Any) -> None:
        if self._link.is_partitioned:
            self._link.dropped += 1
            return
        try:
            self.transport.write(datagram, (HOST, self._link.destination))
        except OSError:
            # The buffer is full; a real network would drop this datagram too.
            self._link.dropped += 1


class _End(Protocol):
    """One of the two ends of a connection that passes through a link."""

    transport: Any

    def __init__(self, link: Relay, peer: _End | None = None) -> None:
        self.peer = peer
        self._link = link

    def connectionMade(self) -> None:
        self._link.ends.add(self)

    def dataReceived(self, data: bytes) -> None:
        if self.peer is not None and not self._link.is_partitioned:
            self.peer.transport.write(data)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._link.ends.discard(self)
        if self.peer is not None:
            self.peer.transport.loseConnection()

    def join(self, peer: _End) -> None:
        """Forward received data to `peer`, and throttle `peer` when this end's buffer fills."""
        self.peer = peer
        self.transport.registerProducer(peer.transport, True)


class _Incoming(_End):
    """The sender-facing end of a connection, which opens the connection to the receiver."""

    def connectionMade(self) -> None:
        super().connectionMade()
        # Do not read until the outgoing connection is established.
        self.transport.pauseProducing()
        if not self._link.is_partitioned:
            outgoing = _End(self._link, self)
            connecting = connectProtocol(self._link.endpoint(), outgoing)
            connecting.addCallbacks(self._connected, lambda _: self.transport.abortConnection())

    def _connected(self, outgoing: _End) -> None:
        if self not in self._link.ends:
            outgoing.transport.abortConnection()
            return
        self.join(outgoing)
        outgoing.join(self)
        self.transport.resumeProducing()


class _Connections(Factory):
    """The TCP side of a link."""

    noisy = False

    def __init__(self, link: Relay) -> None:
        self._link = link

    def buildProtocol(self, addr: IAddress | None) -> Protocol:
        return _Incoming(self._link)
