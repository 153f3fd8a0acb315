"""One memberlist-style member: sockets, gossip and indirect probes."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import count
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.protocol import DatagramProtocol
from twisted.internet.task import LoopingCall

from benchmarks.lifeguard.awareness import Awareness
from benchmarks.lifeguard.messages import (
    COMPOUND_HEADER,
    COMPOUND_OVERHEAD,
    MOST,
    Ack,
    Alive,
    Dead,
    Message,
    Nack,
    Ping,
    PingRequest,
    State,
    Suspect,
    compound,
    decode,
    encode,
)
from benchmarks.lifeguard.prober import Prober
from benchmarks.lifeguard.settings import Settings
from benchmarks.lifeguard.streams import Server, ask
from benchmarks.lifeguard.view import Address, Peer, PeerState, View, packed


@dataclass(slots=True)
class _IndirectProbe:
    """A ping that was sent on behalf of a peer."""

    client: Address
    number: int
    nack: IDelayedCall | None
    expiry: IDelayedCall


class Member(DatagramProtocol):
    """Implements `benchmarks.lifeguard.prober.ProbeTransport`, and answers its peers' probes.

    :param changed: called with a peer's name and its state before and after a change.
    """

    def __init__(
        self,
        me: str,
        addresses: Mapping[str, Address],
        reactor: Any,
        rng: random.Random,
        settings: Settings,
        changed: Callable[[str, PeerState, PeerState], None],
    ) -> None:
        self.awareness = Awareness(settings.awareness_max)
        self.view = View(me, addresses, reactor, settings, self.awareness, changed)
        self._me = self.view.peers[me]
        self._reactor = reactor
        self._rng = rng
        self._settings = settings
        self._others = self.view.others
        self._numbers = count(1)
        self._indirect_probes: dict[int, _IndirectProbe] = {}
        self._blocked = False
        self._waiting: list[Callable[[], None]] = []
        self._prober = Prober(
            reactor,
            rng,
            settings,
            self.view,
            self.awareness,
            self,
            lambda: next(self._numbers),
            self.when_free,
        )
        self._gossip_loop = LoopingCall(self._gossip)
        self._gossip_loop.clock = reactor
        self._answers: dict[type[Message], Callable[[Any, Address], None]] = {
            Ping: self._ping_received,
            PingRequest: self._request_received,
            Ack: self._ack_received,
            Nack: lambda nack, source: self._prober.nacked(nack.seq_no),
            Suspect: lambda update, source: self.view.suspect(update),
            Alive: lambda update, source: self.view.alive(update),
            Dead: lambda update, source: self.view.dead(update),
        }

    def start(self) -> None:
        """Open the sockets, and start probing and gossiping at random offsets."""
        host, port = self._me.address
        self._reactor.listenUDP(port, self, interface=host)
        self._reactor.listenTCP(port, Server(self.view), interface=host)
        self._prober.start()
        interval = self._settings.gossip_interval
        stagger = self._rng.uniform(0, interval)
        self._reactor.callLater(stagger, self._gossip_loop.start, interval)
        self._pause = self._settings.push_pull_pause(len(self.view.peers))
        self._reactor.callLater(self._rng.uniform(0, self._pause), self._push_pull)

    def block(self) -> None:
        """Block all sends; timers keep running."""
        self._blocked = True

    def unblock(self) -> None:
        """Run all blocked sends."""
        self._blocked = False
        waiting, self._waiting = self._waiting, []
        for call in waiting:
            call()

    def when_free(self, call: Callable[[], None]) -> None:
        """Call `call` now, or as soon as sending is unblocked."""
        if self._blocked:
            self._waiting.append(call)
        else:
            call()

    def datagramReceived(self, datagram: bytes, addr: Address) -> None:
        for message in decode(datagram):
            self._answers[type(message)](message, addr)

    def ping(self, peer: Peer, number: int) -> None:
        """Ping a member; with the buddy system, a suspect also gets the suspicion."""
        ping = encode(Ping(number, peer.name, *self._source()))
        if self._settings.buddy and peer.state is not PeerState.ALIVE:
            accusation = encode(Suspect(peer.incarnation, peer.name, self._me.name))
            self._write(compound([ping, accusation]), peer.address)
        else:
            self._send(ping, peer.address)

    def ask(self, helpers: Iterable[Peer], peer: Peer, number: int) -> None:
        """Ask others to ping a member."""
        nack, source = self._settings.nacks, self._source()
        request = encode(
            PingRequest(number, packed(peer), peer.address[1], peer.name, nack, *source)
        )
        for helper in helpers:
            self._send(request, helper.address)

    def call(self, peer: Peer, seconds: float) -> Deferred[bool]:
        """Ping a member over TCP."""
        ping = Ping(next(self._numbers), peer.name, *self._source())
        return ask(self._reactor, peer.address, ping, seconds).addCallback(
            lambda answer: isinstance(answer, Ack)
        )

    def _source(self) -> tuple[bytes, int, str]:
        return packed(self._me), self._me.address[1], self._me.name

    def _ping_received(self, ping: Ping, source: Address) -> None:
        self._send(encode(Ack(ping.seq_no)), source)

    def _request_received(self, request: PingRequest, source: Address) -> None:
        timeout, number = self._settings.probe_timeout, next(self._numbers)
        target = self.view.peers[request.node]
        nack = None
        if request.nack:
            delay = timeout * self._settings.nack_after
            nack = self._reactor.callLater(delay, self._deny, source, request.seq_no)
        expiry = self._reactor.callLater(timeout, self._indirect_probes.pop, number)
        self._indirect_probes[number] = _IndirectProbe(source, request.seq_no, nack, expiry)
        self._send(encode(Ping(number, target.name, *self._source())), target.address)

    def _deny(self, client: Address, number: int) -> None:
        self.when_free(lambda: self._send(encode(Nack(number)), client))

    def _ack_received(self, ack: Ack, source: Address) -> None:
        probe = self._indirect_probes.pop(ack.seq_no, None)
        if probe is None:
            self._prober.acked(ack.seq_no)
            return
        for timer in (probe.nack, probe.expiry):
            if timer is not None and timer.active():
                timer.cancel()
        self._send(encode(Ack(probe.number)), probe.client)

    def _gossip(self) -> None:
        if self._blocked:
            return  # blocked in its first send; missed rounds are skipped
        room = self._settings.packet - COMPOUND_HEADER
        for peer in self._random_peers(self._settings.gossip_nodes):
            parts = self.view.broadcasts.take(room, COMPOUND_OVERHEAD)
            if not parts:
                return
            self._write(compound(parts[:MOST]), peer.address)

    def _random_peers(self, wanted: int) -> list[Peer]:
        if not len(self.view.broadcasts):
            return []
        candidates = [peer for peer in self._others if self.view.gossiped_to(peer)]
        return self._rng.sample(candidates, min(wanted, len(candidates)))

    def _push_pull(self) -> None:
        self.when_free(self._exchange)

    def _exchange(self) -> None:
        self._reactor.callLater(self._pause, self._push_pull)
        candidates = [peer for peer in self._others if peer.state is PeerState.ALIVE]
        if candidates:
            peer = self._rng.choice(candidates)
            timeout = self._settings.stream_timeout
            asked = ask(self._reactor, peer.address, self.view.state(), timeout)
            asked.addCallback(self._merge)

    def _merge(self, answer: Message | None) -> None:
        if isinstance(answer, State):
            self.view.merge(answer.nodes)

    def _send(self, packet: bytes, address: Address) -> None:
        """Send a message, with as many piggybacked updates as fit."""
        room = self._settings.packet - COMPOUND_HEADER - COMPOUND_OVERHEAD - len(packet)
        updates = self.view.broadcasts.take(room, COMPOUND_OVERHEAD)
        self._write(compound([packet, *updates[: MOST - 1]]) if updates else packet, address)

    def _write(self, packet: bytes, address: Address) -> None:
        assert self.transport is not None
        self.transport.write(packet, address)
