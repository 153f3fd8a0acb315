"""An in-memory UDP and TCP network with latency, loss, duplication, reordering and partitions."""

from __future__ import annotations

import math
import random
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from itertools import product
from typing import Any, Protocol

from twisted.internet.address import IPv4Address
from twisted.internet.defer import Deferred, succeed
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IDelayedCall, IUDPTransport
from zope.interface import implementer

from flip.cluster.membership.second_path import Detour
from flip.simulation.distributions import Distribution, Uniform
from flip.simulation.lans import Lans

Address = tuple[str, int]  # an IP address and a port; a plain `str` address is only the IP

LATENCY = Uniform(0.0005, 0.002)  # seconds, on a healthy network
OVERTAKEN = Uniform(0.0, 0.05)  # extra delay of a reordered datagram


class Reactor(Protocol):
    """The part of a process's reactor that the network uses."""

    address: str
    dead: bool
    streams: dict[Any, None]

    def callLater(
        self, delay: float, callable: Callable[..., Any], /, *args: Any
    ) -> IDelayedCall: ...

    def deliver(self, arrival: Callable[[], object]) -> None:
        """Queue input from a stream."""

    def receive(self, arrival: Callable[[], object]) -> bool:
        """Queue a datagram; return whether it was read immediately."""


class Network:
    """The network that connects the machines.

    :param schedule: calls a function after a delay in seconds.
    :ivar latency: the one-way delay between machines, in seconds.
    :ivar loss: the probability that a packet is lost; TCP retransmits it.
    :ivar duplication: the probability that a datagram arrives twice.
    :ivar reordering: the probability that a datagram is delayed so that later ones overtake it.
    :ivar udp_only: true while a firewall blocks all TCP traffic.
    :ivar largest_write: by address, the most bytes that one TCP write from or to it may have.
        A larger one stalls its connection; with a negative limit, no connection opens.
    :ivar arp_passes: true if partitions are firewall rules, which address probes pass.
    :ivar lans: None unless the machines have several networks. Count a change in `changes`.
    :ivar changes: the number of connectivity changes so far.
    :ivar sent: datagram counts by source address.
    :ivar sent_bytes: UDP and TCP byte counts by source address.
    """

    def __init__(
        self, schedule: Callable[[float, Callable[[], object]], object], rng: random.Random
    ) -> None:
        self.latency: Distribution = LATENCY
        self.loss = 0.0
        self.duplication = 0.0
        self.reordering = 0.0
        self.udp_only = False
        self.largest_write: dict[str, int] = {}
        self.arp_passes = False
        self.lans: Lans | None = None
        self.changes = 0
        self.sent: Counter[str] = Counter()
        self.sent_bytes: Counter[str] = Counter()
        self.schedule = schedule
        self._rng = rng
        self._cut: set[tuple[str, str]] = set()  # (source, target) pairs that drop packets
        self._detached: set[str] = set()  # the addresses whose link is down
        self._holding: set[tuple[str, str]] = set()  # pairs whose datagrams wait in `_held`
        self._held: list[tuple[Address, bytes, Address]] = []  # source, content and target
        self._udp: dict[Address, _UDPPort] = {}
        self._tcp: dict[Address, Listener] = {}
        self._watchers: list[Callable[[Address, bytes, Address], None]] = []

    def cut(self, sources: Iterable[str], targets: Iterable[str]) -> None:
        """Drop all packets from `sources` to `targets`."""
        self._cut |= set(product(sources, targets))
        self.changes += 1

    def heal(
        self, sources: Iterable[str] | None = None, targets: Iterable[str] | None = None
    ) -> None:
        """Restore connectivity from `sources` to `targets`, or heal all partitions by default."""
        self.changes += 1
        if sources is None or targets is None:
            self._cut.clear()
        else:
            self._cut -= set(product(sources, targets))

    def attach(self, address: str, attached: bool) -> None:
        """Bring a machine's network link up or down; while it is down, no packets pass."""
        if attached:
            self._detached.discard(address)
        else:
            self._detached.add(address)
        self.changes += 1

    def is_attached(self, address: str) -> bool:
        """Return whether a machine's network link is up."""
        return address not in self._detached

    @property
    def whole(self) -> bool:
        """True if there are no partitions and no detached machines."""
        if self.lans is not None and (self.lans.dead or self.lans.without_carrier):
            return False
        return not self._cut and not self._detached

    def passes(self, source: str, target: str) -> bool:
        """Return whether packets can travel from `source` to `target`, on any path."""
        if source == target:
            return True
        is_connected = self.lans is None or self.lans.connects(source, target)
        return is_connected and self._is_unpartitioned(source, target)

    def routes(self, source: str, target: str) -> bool:
        """Return whether packets can travel without the second path of gossip."""
        is_routed = self.lans is None or source == target or self.lans.routes(source, target)
        return is_routed and self.passes(source, target)

    def passes_frames(self, interface: str, source: str, target: str) -> bool:
        """Return whether ARP and neighbour discovery can travel on a link."""
        is_joined = self.lans is None or self.lans.joins(interface, source, target)
        return is_joined and (self.arp_passes or self._is_unpartitioned(source, target))

    def _is_unpartitioned(self, source: str, target: str) -> bool:
        return (source, target) not in self._cut and self._detached.isdisjoint((source, target))

    def mutual(self, one: str, two: str) -> bool:
        """Return whether packets can travel in both directions between two addresses."""
        return self.passes(one, two) and self.passes(two, one)

    def hinders_tcp(self, source: str, target: str, size: float = math.inf) -> bool:
        """Return whether a firewall or an MTU black hole stops a write of this size, or of any."""
        if self.lans is not None and not self.lans.routes(source, target):
            return True
        if not self.largest_write:
            return self.udp_only
        limit = min(self.largest_write.get(address, math.inf) for address in (source, target))
        return self.udp_only or size > limit

    def carries(self, source: str, target: str, size: int = 0) -> bool:
        """Return whether a TCP write of `size` bytes, and its acknowledgement, both arrive now."""
        return (
            not self.hinders_tcp(source, target, size)
            and self.mutual(source, target)
            and not (self.loss and self._rng.random() < self.loss)
        )

    def carries_frame(self, interface: str, source: str, target: str) -> bool:
        """Return whether a client's request or its reply arrives; without `lans`, as TCP would."""
        if self.lans is None:
            return self.carries(source, target)
        lost = self.loss and self._rng.random() < self.loss
        return not lost and self.passes_frames(interface, source, target)

    def send_frame(
        self, interface: str, source: str, target: str, arrive: Callable[[], object]
    ) -> None:
        """Call `arrive` when an ARP or neighbour discovery frame arrives, unless it is lost."""
        lost = self.loss and self._rng.random() < self.loss
        if not lost and self.passes_frames(interface, source, target):
            self.schedule(self.delay(), arrive)

    def delay(self) -> float:
        """Return a random one-way packet delay, in seconds."""
        return self.latency.draw(self._rng)

    def watch(self, watcher: Callable[[Address, bytes, Address], None]) -> None:
        """Call `watcher` with the source, content and target of every datagram that is sent."""
        self._watchers.append(watcher)

    def hold_up(self, sources: Iterable[str], targets: Iterable[str]) -> None:
        """Queue datagrams from `sources` to `targets` until `let_through` is called."""
        self._holding |= set(product(sources, targets))

    def let_through(self) -> None:
        """Stop queueing datagrams and send all those queued by `hold_up`."""
        self._holding.clear()
        held = self._held
        self._held = []
        for source, packet, target in held:
            if self.routes(source[0], target[0]):
                self.schedule(self.delay(), partial(self.arrive, source, packet, target))

    def open_udp(self, reactor: Reactor, address: Address, protocol: Any) -> _UDPPort:
        if address in self._udp:
            raise CannotListenError(*address, OSError("address in use"))
        port = self._udp[address] = _UDPPort(self, reactor, address, protocol)
        return port

    def close_udp(self, port: _UDPPort) -> None:
        if self._udp.get(port.address) is port:
            del self._udp[port.address]

    def open_tcp(self, reactor: Reactor, address: Address, factory: Any) -> Listener:
        if address in self._tcp:
            raise CannotListenError(*address, OSError("address in use"))
        port = self._tcp[address] = Listener(self, reactor, address, factory)
        return port

    def close_tcp(self, port: Listener) -> None:
        if self._tcp.get(port.address) is port:
            del self._tcp[port.address]

    def listener(self, address: Address) -> Listener | None:
        """Return the TCP listener at an address, if any."""
        return self._tcp.get(address)

    def send_datagram(self, source: Address, packet: bytes, target: Address) -> None:
        """Count a datagram, and schedule its arrival subject to the network's faults."""
        source_ip = source[0]
        target_ip = target[0]
        self.sent[source_ip] += 1
        self.sent_bytes[source_ip] += len(packet)
        for watcher in self._watchers:
            watcher(source, packet, target)
        if self._holding and (source_ip, target_ip) in self._holding:
            self._held.append((source, packet, target))
            return
        # A fault that is off draws no random number and costs no lookup.
        rng = self._rng
        copies = 2 if self.duplication and rng.random() < self.duplication else 1
        for _ in range(copies):
            if self.loss and rng.random() < self.loss:
                continue
            if (self._cut or self._detached or self.lans) and not self.routes(source_ip, target_ip):
                continue
            delay = self.latency.draw(rng)
            if self.reordering and rng.random() < self.reordering:
                delay += OVERTAKEN.draw(rng)
            self.schedule(delay, partial(self.arrive, source, packet, target))

    def send_detoured(
        self, detour: Detour, source: Address, packet: bytes, target: Address
    ) -> None:
        """Schedule the arrival of a datagram on the second path, unless it is lost."""
        host, port = source
        detours = () if self.lans is None else self.lans.detours(host, target[0])
        lost = self.loss and self._rng.random() < self.loss
        if not lost and detour.interface in detours and self._is_unpartitioned(host, target[0]):
            sender = str(detour.source.ip), port
            self.schedule(self.delay(), partial(self.arrive, sender, packet, target))

    def arrive(self, source: Address, packet: bytes, target: Address) -> bool:
        """Deliver a datagram if its port is open; return whether it was read immediately."""
        port = self._udp.get(target)
        return port is not None and port.reactor.receive(partial(port.receive, packet, source))


class Listener:
    """A listening TCP port."""

    def __init__(self, network: Network, reactor: Reactor, address: Address, factory: Any) -> None:
        self.address = address
        self.reactor = reactor
        self.factory = factory
        self._network = network

    def close(self) -> None:
        self._network.close_tcp(self)

    def stopListening(self) -> Deferred[None]:
        self.close()
        return succeed(None)


@implementer(IUDPTransport)
class _UDPPort:
    def __init__(self, network: Network, reactor: Reactor, address: Address, protocol: Any) -> None:
        self.address = address
        self.reactor = reactor
        self._network = network
        self._protocol = protocol

    def write(self, packet: bytes, addr: Address | None = None) -> None:
        assert addr is not None
        if not self.reactor.dead:
            self._network.send_datagram(self.address, packet, addr)

    def write_on(self, detour: Detour, datagram: bytes, addr: Address) -> None:
        if not self.reactor.dead:
            self._network.send_detoured(detour, self.address, datagram, addr)

    def receive(self, packet: bytes, source: Address) -> None:
        self._protocol.datagramReceived(packet, source)

    def close(self) -> None:
        self._network.close_udp(self)

    def stopListening(self) -> Deferred[None]:
        self.close()
        self._protocol.doStop()
        return succeed(None)

    def connect(self, host: str, port: int) -> None:
        raise NotImplementedError("flip never connects a UDP socket")

    def getHost(self) -> IPv4Address:
        return IPv4Address("UDP", *self.address)

    def setBroadcastAllowed(self, enabled: bool) -> None:
        raise NotImplementedError("flip never broadcasts")

    def getBroadcastAllowed(self) -> bool:
        return False
