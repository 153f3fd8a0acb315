"""One member's view of its peers (alive, suspect or dead), and the updates that change it."""

from __future__ import annotations

import enum
import socket
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime

from benchmarks.lifeguard.awareness import Awareness
from benchmarks.lifeguard.broadcasts import Broadcasts
from benchmarks.lifeguard.messages import Alive, Dead, Known, Message, State, Suspect, encode
from benchmarks.lifeguard.settings import Settings
from benchmarks.lifeguard.suspicion import Suspicion

Address = tuple[str, int]


class PeerState(enum.IntEnum):
    """The state of a peer; the numbers are those used in a `State` message."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2


@dataclass(slots=True)
class Peer:
    """One member's record of a peer, or of itself."""

    name: str
    address: Address
    incarnation: int = 1
    state: PeerState = PeerState.ALIVE
    since: float = 0.0
    suspicion: Suspicion | None = None


class View:
    """The members as `me` sees them.

    :param changed: called with a name and its state before and after a change.
    """

    def __init__(
        self,
        me: str,
        addresses: Mapping[str, Address],
        clock: IReactorTime,
        settings: Settings,
        awareness: Awareness,
        changed: Callable[[str, PeerState, PeerState], None],
    ) -> None:
        self.me = me
        self.peers = {name: Peer(name, address) for name, address in addresses.items()}
        self.broadcasts = Broadcasts(settings.transmissions(len(addresses)))
        self._clock = clock
        self._settings = settings
        self._awareness = awareness
        self._changed = changed

    @property
    def others(self) -> list[Peer]:
        """All members except this one."""
        return [peer for peer in self.peers.values() if peer.name != self.me]

    def accuse(self, peer: Peer) -> None:
        """Suspect `peer`, because this member's own probe of it failed."""
        self.suspect(Suspect(peer.incarnation, peer.name, self.me))

    def gossiped_to(self, peer: Peer) -> bool:
        """Return whether `peer` gets gossip; dead peers do for a while, so that they can refute."""
        gone = self._clock.seconds() - peer.since
        return peer.state is not PeerState.DEAD or gone <= self._settings.gossip_to_the_dead

    def alive(self, update: Alive) -> None:
        """Handle a report that a member is alive."""
        peer = self.peers[update.node]
        if update.incarnation <= peer.incarnation:
            return
        if peer.name == self.me:
            self._refute(peer, update.incarnation)
            return
        peer.incarnation = update.incarnation
        self._set_state(peer, PeerState.ALIVE)
        self._broadcast(peer, update)

    def suspect(self, update: Suspect) -> None:
        """Handle a report that a member is suspected."""
        peer = self.peers[update.node]
        if update.incarnation < peer.incarnation:
            return
        if peer.suspicion is not None:
            if peer.suspicion.confirm(update.origin):
                self._broadcast(peer, update)
            return
        if peer.state is not PeerState.ALIVE:
            return
        if peer.name == self.me:
            self._refute(peer, update.incarnation)
            return
        peer.incarnation = update.incarnation
        self._set_state(peer, PeerState.SUSPECT)
        members, settings = len(self.peers), self._settings
        peer.suspicion = Suspicion(
            self._clock,
            update.origin,
            settings.confirmations_of(members),
            settings.least_suspicion(members),
            settings.most_suspicion(members),
            lambda: self.dead(Dead(peer.incarnation, peer.name, self.me)),
        )
        self._broadcast(peer, update)

    def dead(self, update: Dead) -> None:
        """Handle a report that a member is dead."""
        peer = self.peers[update.node]
        if update.incarnation < peer.incarnation or peer.state is PeerState.DEAD:
            return
        if peer.name == self.me:
            self._refute(peer, update.incarnation)
            return
        peer.incarnation = update.incarnation
        self._set_state(peer, PeerState.DEAD)
        self._broadcast(peer, update)

    def state(self) -> State:
        """Return the complete state."""
        return State(
            tuple(
                Known(peer.name, packed(peer), peer.address[1], peer.incarnation, peer.state)
                for peer in self.peers.values()
            )
        )

    def merge(self, nodes: Iterable[Known]) -> None:
        """Merge a peer's state; members that it considers dead only become suspects."""
        for known in nodes:
            if known.state == PeerState.ALIVE:
                self.alive(Alive(known.incarnation, known.name, known.addr, known.port))
            else:
                self.suspect(Suspect(known.incarnation, known.name, self.me))

    def _set_state(self, peer: Peer, state: PeerState) -> None:
        if peer.suspicion is not None:
            peer.suspicion.cancel()
            peer.suspicion = None
        before, peer.state = peer.state, state
        if state is not before:
            peer.since = self._clock.seconds()
            self._changed(peer.name, before, state)

    def _refute(self, me: Peer, accused: int) -> None:
        # Being accused at all suggests that this member is unhealthy.
        self._awareness.apply(1)
        me.incarnation = max(me.incarnation, accused) + 1
        self._broadcast(me, Alive(me.incarnation, me.name, packed(me), me.address[1]))

    def _broadcast(self, peer: Peer, update: Message) -> None:
        self.broadcasts.queue(peer.name, encode(update))


def packed(peer: Peer) -> bytes:
    """Return the peer's IPv4 address as four bytes."""
    return socket.inet_aton(peer.address[0])
