"""Simulated clusters whose members the experiment can stall."""

from __future__ import annotations

import enum
import random
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

from benchmarks.lifeguard.member import Member
from benchmarks.lifeguard.settings import Settings
from benchmarks.lifeguard.view import PeerState
from flip.cluster.membership.member import State
from flip.simulation.clock import Agenda, Clock
from flip.simulation.machine import Machine
from flip.simulation.network import Network
from flip.simulation.observer import WorldObserver
from flip.simulation.reactor import BACKLOG, VirtualReactor
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants

PORT = 2200


class Belief(enum.Enum):
    """One member's view of a peer, in terms common to all detectors."""

    ALIVE = "alive"
    SUSPECT = "suspect"  # probably_down in flip
    DOWN = "down"  # dead in memberlist


class Verdict(NamedTuple):
    """A change in one member's view of a peer."""

    at: float
    observer: str
    subject: str
    belief: Belief


class Traffic(NamedTuple):
    """The total traffic of all members.

    :ivar octets: bytes of datagrams and streams, without UDP, TCP and IP headers.
    """

    datagrams: int
    octets: int


class Cluster(Protocol):
    """Members on a virtual clock.

    :ivar verdicts: every change of a belief so far.
    """

    verdicts: list[Verdict]

    @property
    def now(self) -> float:
        """Seconds since the cluster was created."""

    @property
    def ids(self) -> Sequence[str]:
        """The members."""

    def start(self) -> None:
        """Start all members; each knows all others."""

    def run(self, seconds: float) -> None:
        """Advance the virtual clock."""

    def stop(self, id: str) -> None:
        """Stall a member; its incoming messages are queued."""

    def resume(self, id: str) -> None:
        """Resume a stalled member."""

    def traffic(self) -> Traffic:
        """Return the traffic so far."""

    def close(self) -> None:
        """Release all resources."""


def addresses(members: int) -> dict[str, tuple[str, int]]:
    """Return the names and addresses of a number of members."""
    return {f"n{n}": (f"10.0.{n // 250}.{n % 250 + 1}", PORT) for n in range(members)}


class FlipCluster(WorldObserver):
    """Real flip nodes, without any resources.

    :param settings: top-level settings of the configuration file.
    """

    def __init__(self, members: int, settings: Mapping[str, Any], seed: int) -> None:
        servers = {id: {"ip": ip, "port": port} for id, (ip, port) in addresses(members).items()}
        description = {"key": "secret", "servers": servers, "cluster": {"config": {}, "system": {}}}
        self._world = World(description | dict(settings), seed)
        Invariants(self._world)
        self.verdicts: list[Verdict] = []
        self._world.observe(self)

    @property
    def now(self) -> float:
        """The world's clock."""
        return self._world.now

    @property
    def ids(self) -> Sequence[str]:
        return tuple(self._world.machines)

    def start(self) -> None:
        self._world.warm_start()

    def run(self, seconds: float) -> None:
        self._world.run(seconds)

    def stop(self, id: str) -> None:
        self._world[id].freeze()

    def resume(self, id: str) -> None:
        self._world[id].thaw()

    def traffic(self) -> Traffic:
        return _sent(self._world.network)

    def close(self) -> None:
        self._world.close()

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        belief = {State.DOWN: Belief.DOWN, State.PROBABLY_DOWN: Belief.SUSPECT}.get(
            after, Belief.ALIVE
        )
        self.verdicts.append(Verdict(self.now, machine.id, member, belief))


class SwimCluster:
    """memberlist-style members, on the same simulated network and event loops.

    :param blocked: whether a stopped member blocks only in sends and receives while its timers keep
        running, as in the paper; otherwise it freezes completely.
    """

    def __init__(self, members: int, settings: Settings, seed: int, *, blocked: bool) -> None:
        self.verdicts: list[Verdict] = []
        self._blocked = blocked
        self._rng = random.Random(seed)
        self._agenda = Agenda()
        self._network = Network(self._agenda.after, random.Random(f"{seed} network"))
        known = addresses(members)
        self._reactors = {
            id: _Reactor(address[0], self._network, self._agenda, Clock(self._agenda))
            for id, address in known.items()
        }
        self._members = {
            id: Member(
                id,
                known,
                self._reactors[id],
                random.Random(self._rng.getrandbits(64)),
                settings,
                self._recorder(id),
            )
            for id in known
        }

    @property
    def now(self) -> float:
        return self._agenda.now

    @property
    def ids(self) -> Sequence[str]:
        return tuple(self._members)

    def start(self) -> None:
        for member in self._members.values():
            member.start()

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while self._agenda.step(end):
            pass
        self._agenda.now = end

    def stop(self, id: str) -> None:
        reactor = self._reactors[id]
        if self._blocked:
            reactor.input_blocked = True
            self._members[id].block()
        else:
            reactor.freeze()

    def resume(self, id: str) -> None:
        # The order in which a member's threads resume is random.
        reactor, member = self._reactors[id], self._members[id]
        sockets_first = self._rng.random() < 0.5
        if not self._blocked:
            reactor.thaw(sockets_first=sockets_first)
        elif sockets_first:
            reactor.unblock_input()
            member.unblock()
        else:
            member.unblock()
            reactor.unblock_input()

    def traffic(self) -> Traffic:
        return _sent(self._network)

    def close(self) -> None:
        for reactor in self._reactors.values():
            reactor.die()

    def _recorder(self, observer: str) -> Callable[[str, PeerState, PeerState], None]:
        beliefs = {
            PeerState.ALIVE: Belief.ALIVE,
            PeerState.SUSPECT: Belief.SUSPECT,
            PeerState.DEAD: Belief.DOWN,
        }

        def changed(subject: str, before: PeerState, after: PeerState) -> None:
            self.verdicts.append(Verdict(self.now, observer, subject, beliefs[after]))

        return changed


class _Reactor(VirtualReactor):
    """A member's event loop.

    :ivar input_blocked: whether incoming messages are queued while timers keep running.
    """

    def __init__(self, address: str, network: Network, agenda: Agenda, clock: Clock) -> None:
        super().__init__(address, network, agenda, clock)
        self.input_blocked = False
        self._queued: list[Callable[[], object]] = []

    def unblock_input(self) -> None:
        """Deliver all queued messages."""
        self.input_blocked = False
        queued, self._queued = self._queued, []
        for arrival in queued:
            arrival()

    def receive(self, arrival: Callable[[], object]) -> bool:
        if not self.input_blocked:
            return super().receive(arrival)
        if len(self._queued) < BACKLOG:
            self._queued.append(arrival)
        return False

    def deliver(self, arrival: Callable[[], object]) -> None:
        if self.input_blocked:
            self._queued.append(arrival)
        else:
            super().deliver(arrival)


def _sent(network: Network) -> Traffic:
    return Traffic(network.sent.total(), network.sent_bytes.total())
