"""The state shared by all machines in a simulation: time, network and observers."""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from functools import cache
from typing import Protocol

from flip.base.points import Point
from flip.cluster.membership.member import Change, State
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.seal import Cipher
from flip.config import Config
from flip.errors import BadFault
from flip.node.node import Node
from flip.process.programs.call import HookCall
from flip.simulation.clock import Agenda
from flip.simulation.cloud import SimulatedCloud
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.inbox import Inbox
from flip.simulation.lans import Lans
from flip.simulation.network import Network
from flip.simulation.primaries import Primaries
from flip.simulation.reactor import VirtualReactor
from flip.simulation.services import SimulatedUnit


class ConfiguredMachine(Protocol):
    """What the parts of a `flip.simulation.machine.Machine` read of it.

    Apart from that, they only pass their machine to the observers.
    """

    id: str
    config: Config


class Observers[M]:
    """The observer callbacks for each event type; see `flip.simulation.observer`."""

    def __init__(self) -> None:
        self.hook_started: list[Callable[[M, HookCall], None]] = []
        self.hook_ended: list[Callable[[M, HookCall, bool], None]] = []
        self.served_changed: list[Callable[[M, Point, bool], None]] = []
        self.addressed_changed: list[Callable[[M, Point, bool], None]] = []
        self.lingered: list[Callable[[M, Point], None]] = []
        self.unit_changed: list[
            Callable[[M, SimulatedUnit, Point | None, HookCall | None], None]
        ] = []
        self.announced: list[Callable[[M, Point], None]] = []
        self.lapsed: list[Callable[[M, Point], None]] = []
        self.eligibility_changed: list[Callable[[M, str, EligibilityState], None]] = []
        self.link_changed: list[Callable[[M, str, bool], None]] = []
        self.process_changed: list[Callable[[M], None]] = []
        self.reset: list[Callable[[M], None]] = []
        self.pause_changed: list[Callable[[M], None]] = []
        self.reconfigured: list[Callable[[M], None]] = []
        self.refused: list[Callable[[M, str], None]] = []
        self.fault: list[Callable[[str, bool], None]] = []
        self.fault_changed: list[Callable[[FaultFacts, bool], None]] = []
        self.member_changed: list[Callable[[M, str, State, State], None]] = []
        self.roster_changed: list[Callable[[M, Change], None]] = []
        self.stepped: list[Callable[[float], None]] = []


class Environment[M]:
    """The part of the simulated world that a machine can access.

    :param daemon: creates the node for one run of a machine's daemon.
    :ivar schedule: schedules an event outside the nodes, after a delay in seconds.
    :ivar foreign_hosts: MAC addresses of hosts outside the cluster, by the IP address they use.
    """

    def __init__(self, seed: int, daemon: Callable[[M, VirtualReactor, int], Node]) -> None:
        self.seed = seed
        self.last_acquirer: dict[tuple[str, str], str] = {}  # by system and member
        self.state_hooks_flaky_until = 0.0  # state hooks are slow and unreliable until this time
        self.primaries = Primaries()
        self.daemon = daemon
        self.machines: dict[str, M] = {}
        self.foreign_hosts: dict[str, str] = {}
        self.observers: Observers[M] = Observers()
        self.inbox = Inbox()
        self.history: deque[str] = deque(maxlen=60)
        self.agenda = Agenda()
        self.schedule = self.agenda.after
        self.network = Network(self.schedule, random.Random(f"{seed} network"))
        self.cloud = SimulatedCloud(self.agenda, self.network, random.Random(f"{seed} cloud"))
        self.ciphers = cache(Cipher)  # one per run of a node, not one per pair of nodes

    @property
    def now(self) -> float:
        """Seconds since the simulation started."""
        return self.agenda.now

    @property
    def lans(self) -> Lans:
        """The ports of machines with several networks.

        :raises BadFault: the machines have one network.
        """
        if self.network.lans is None:
            raise BadFault('a fault needs two networks, but the schedule has no "lans"')
        return self.network.lans

    def note(self, text: str) -> None:
        """Append a timestamped line to the history shown in violation reports."""
        self.history.append(f"{self.now:9.3f} {text}")
