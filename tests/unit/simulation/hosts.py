"""Simulated hosts and their network, without flip nodes."""

from __future__ import annotations

import random

from twisted.internet.protocol import DatagramProtocol, Factory, Protocol
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.clock import Agenda, Clock
from flip.simulation.network import Network
from flip.simulation.reactor import VirtualReactor

PORT = 2200


class Receiver(DatagramProtocol):
    """Records each datagram with its arrival time on the host's clock."""

    def __init__(self, reactor: VirtualReactor) -> None:
        self.received: list[tuple[float, bytes]] = []
        self._reactor = reactor

    def datagramReceived(self, datagram: bytes, addr: object) -> None:
        self.received.append((self._reactor.seconds(), datagram))


class RecordingProtocol(Protocol):
    """One end of a connection. Records the received bytes and the reason for closing."""

    def __init__(self) -> None:
        self.received = b""
        self.ended: str | None = None

    def dataReceived(self, data: bytes) -> None:
        self.received += data

    def connectionLost(self, reason: Failure) -> None:  # type: ignore[override]
        self.ended = type(reason.value).__name__


class RecordingFactory(Factory):
    """Records the protocols that it builds and the failed connection attempts."""

    noisy = False

    def __init__(self) -> None:
        self.made: list[RecordingProtocol] = []
        self.failures: list[str] = []

    def buildProtocol(self, addr: object) -> RecordingProtocol:
        self.made.append(RecordingProtocol())
        return self.made[-1]

    def startedConnecting(self, connector: object) -> None:
        """Do nothing; client factories must have this method."""

    def clientConnectionFailed(self, connector: object, reason: Failure) -> None:
        self.failures.append(type(reason.value).__name__)


class HostsTestCase(SynchronousTestCase):
    """Two hosts, a and b, on virtual time."""

    def setUp(self) -> None:
        self.agenda = Agenda()
        self.network = Network(self.agenda.after, random.Random(1))
        self.clocks: dict[str, Clock] = {}
        self.a, self.b = self.host("a"), self.host("b")

    def host(self, address: str) -> VirtualReactor:
        """Return a new process's reactor, creating the host if the address is new."""
        clock = self.clocks.setdefault(address, Clock(self.agenda))
        return VirtualReactor(address, self.network, self.agenda, clock)

    def listen(self, reactor: VirtualReactor) -> Receiver:
        """Open a UDP socket on a host."""
        receiver = Receiver(reactor)
        reactor.listenUDP(PORT, receiver, interface=reactor.address)
        return receiver

    def send(self, count: int = 1) -> None:
        """Send datagrams from a to b, numbered from 0."""
        for number in range(count):
            self.network.send_datagram(("a", PORT), bytes([number % 256]), ("b", PORT))

    def run_for(self, seconds: float) -> None:
        """Advance virtual time."""
        end = self.agenda.now + seconds
        while self.agenda.step(end):
            pass
        self.agenda.now = end

    def connect(self, timeout: float = 10.0) -> tuple[RecordingFactory, RecordingFactory]:
        """Start connecting from a to b, and return the client and server factories."""
        clients, servers = RecordingFactory(), RecordingFactory()
        self.b.listenTCP(PORT, servers, interface="b")
        self.a.connectTCP("b", PORT, clients, timeout=timeout)
        return clients, servers

    def connected(self) -> tuple[RecordingProtocol, RecordingProtocol]:
        """Connect from a to b, and return both ends."""
        clients, servers = self.connect()
        self.run_for(0.1)
        return clients.made[0], servers.made[0]
