"""Simulated TCP: ordered delivery, retransmission, and resets when a process dies.

A `Connector` creates a pair of `Stream` objects, one for each end. A stream queues its writes and
its close as callbacks for the peer, and has at most one batch of them in flight, which preserves
their order.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from twisted.internet.address import IPv4Address
from twisted.internet.error import (
    ConnectionAborted,
    ConnectionDone,
    ConnectionLost,
    ConnectionRefusedError,
    TimeoutError,
)
from twisted.internet.interfaces import ITCPTransport
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.base.durations import backoff
from flip.simulation.network import Address, Network, Reactor

RETRANSMISSION = 0.2  # seconds, as in Linux; doubles with each retry
LONGEST_BACKOFF = 60.0  # seconds; the sender gives up once its backoff exceeds this
SYN_RETRY = 1.0  # seconds until a SYN is retransmitted; doubles with each retry
_CLIENT_PORT = 1  # any port will do, because streams are paired directly


def _address(host: str, port: int) -> IPv4Address:
    return IPv4Address("TCP", host, port)


class Connector:
    """An outgoing connection attempt."""

    def __init__(
        self, network: Network, reactor: Reactor, factory: Any, target: Address, timeout: float
    ) -> None:
        self._network = network
        self._reactor = reactor
        self._factory = factory
        self._target = target
        self._over = False  # the attempt has succeeded or failed
        self._stream: Stream | None = None
        self._retries = 0
        self._timeout = reactor.callLater(timeout, self.fail, TimeoutError())
        factory.doStart()
        factory.startedConnecting(self)
        self._send_syn()

    def getDestination(self) -> IPv4Address:
        return _address(*self._target)

    def _send_syn(self) -> None:
        """Send a SYN, and retransmit it until it is answered or the attempt times out."""
        network = self._network
        if self._over or self._reactor.dead:
            return
        if network.carries(self._reactor.address, self._target[0]):
            network.schedule(2 * network.delay(), self._answer)
        else:
            network.schedule(backoff(self._retries, SYN_RETRY, math.inf), self._send_syn)
            self._retries += 1

    def _answer(self) -> None:
        """Complete the handshake, or refuse the connection if no process listens."""
        listener = self._network.listener(self._target)
        reactor = self._reactor
        here = self._reactor.address
        if self._over or reactor.dead:
            return
        if listener is None:
            reactor.deliver(partial(self.fail, ConnectionRefusedError()))
            return
        stream = Stream(self._network, reactor, self._target[0])
        peer = Stream(self._network, listener.reactor, here)
        stream.peer = peer
        peer.peer = stream
        listener.reactor.deliver(
            lambda: peer.open(listener.factory.buildProtocol(_address(here, _CLIENT_PORT)))
        )
        reactor.deliver(partial(self.succeed, stream))

    def succeed(self, stream: Stream) -> None:
        if self._finish():
            self._stream = stream
            stream.open(self._factory.buildProtocol(_address(*self._target)))
        else:
            stream.abortConnection()  # the attempt has already timed out or been stopped

    def fail(self, error: Exception) -> None:
        if self._finish():
            self._factory.clientConnectionFailed(self, Failure(error))

    def stopConnecting(self) -> None:
        self.fail(ConnectionAborted())

    def disconnect(self) -> None:
        if self._stream is not None:
            self._stream.loseConnection()
        self.stopConnecting()

    def _finish(self) -> bool:
        """End the attempt; return False if it had already ended."""
        if self._over:
            return False
        self._over = True
        if self._timeout.active():
            self._timeout.cancel()
        return True


@implementer(ITCPTransport)
class Stream:
    """One end of a connection."""

    disconnecting = False

    def __init__(self, network: Network, reactor: Reactor, peer_address: str) -> None:
        self.peer: Stream  # the other end, which `Connector` sets once both exist
        self._network = network
        self._reactor = reactor
        self._peer_address = peer_address
        self._protocol: Any = None
        self._early: list[bytes] = []  # data that arrived before the protocol was attached
        self._closed = False
        self._queue: list[Callable[[], None]] = []  # events not yet sent to the peer, in order
        self._largest = 0  # the bytes of the largest write among those
        self._sending = False  # true while a transmission is under way
        self._retries = 0
        reactor.streams[self] = None

    def open(self, protocol: Any) -> None:
        """Attach a protocol; None means that the factory has refused the connection."""
        if protocol is None:
            self.abortConnection()
            return
        self._protocol = protocol
        protocol.makeConnection(self)
        for data in self._early:
            protocol.dataReceived(data)

    def write(self, data: bytes) -> None:
        if not self._closed and not self.disconnecting and not self._reactor.dead:
            self._network.sent_bytes[self._reactor.address] += len(data)
            self._largest = max(self._largest, len(data))
            self._send(partial(self.peer._receive, data))

    def writeSequence(self, data: Iterable[bytes]) -> None:
        self.write(b"".join(data))

    def loseConnection(self) -> None:
        if not self.disconnecting:
            self.disconnecting = True
            self._send(partial(self.peer._end, ConnectionDone()))
            self._reactor.callLater(0, self._end, ConnectionDone())

    def abortConnection(self) -> None:
        if not self._closed:
            self.break_off()
            self._reactor.callLater(0, self._end, ConnectionAborted())

    def break_off(self, *, silently: bool = False) -> None:
        """Discard unsent data and send a reset, or send nothing if `silently` is true."""
        self._queue.clear()
        self._largest = 0
        if not silently:
            self._send(partial(self.peer._end, ConnectionLost()))

    def getPeer(self) -> IPv4Address:
        return _address(self._peer_address, 0)

    def getHost(self) -> IPv4Address:
        return _address(self._reactor.address, 0)

    def getTcpNoDelay(self) -> bool:
        return True

    getTcpKeepAlive = getTcpNoDelay

    def setTcpNoDelay(self, enabled: bool) -> None:
        pass

    setTcpKeepAlive = setTcpNoDelay

    def loseWriteConnection(self) -> None:
        raise NotImplementedError("flip never half-closes")

    def _send(self, arrival: Callable[[], None]) -> None:
        self._queue.append(arrival)
        if not self._sending:
            self._sending = True
            self._transmit()

    def _transmit(self) -> None:
        """Send everything that is queued, or retry later if the network drops it.

        After the last retry, the stream stays stalled without an error, and sends nothing more.
        """
        network = self._network
        if network.carries(self._reactor.address, self._peer_address, self._largest):
            self._retries = 0
            self._largest = 0
            arrivals = self._queue
            self._queue = []
            network.schedule(network.delay(), partial(self._arrive, arrivals))
        elif (pause := backoff(self._retries, RETRANSMISSION, math.inf)) <= LONGEST_BACKOFF:
            network.schedule(pause, self._transmit)
            self._retries += 1

    def _arrive(self, arrivals: list[Callable[[], None]]) -> None:
        """Hand a batch to the peer's process, then send whatever has been queued since."""
        peer = self.peer
        if peer._reactor.dead:
            if not self._closed and not self._reactor.dead:
                self._reactor.deliver(partial(self._end, ConnectionLost()))  # reset by the peer
            return
        for arrival in arrivals:
            peer._reactor.deliver(arrival)
        self._sending = bool(self._queue)
        if self._queue:
            self._transmit()

    def _receive(self, data: bytes) -> None:
        if self._closed:
            return
        if self._protocol is None:
            self._early.append(data)
        else:
            self._protocol.dataReceived(data)

    def _end(self, reason: Exception) -> None:
        if not self._closed:
            self._closed = True
            self._reactor.streams.pop(self, None)
            if self._protocol is not None:
                self._protocol.connectionLost(Failure(reason))
