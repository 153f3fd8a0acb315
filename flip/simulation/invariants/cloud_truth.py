"""The history of a simulated cloud, and what each node must have learnt of it."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Container, Iterator
from dataclasses import dataclass, field

from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.cloud.worker.messages import CloudReply
from flip.cluster.membership.member import Change
from flip.cluster.wire.claims import Phase
from flip.config import System
from flip.node.node import Node
from flip.simulation.cloud import CloudCall, CloudWatcher
from flip.simulation.invariants.bounds import DRIFT
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World

MOST_REPAIRS = 5  # within an hour
HOUR = 3600.0
LONGEST_RECOVERY = 6.0  # seconds: the pause between urgent reads, and the reads that end a failure
SLACK = 1.0  # seconds for the calls themselves, and for scheduling


@dataclass
class AddressHistory:
    """What has happened between one node and one address.

    :ivar assignments: the start of each assignment.
    :ivar unconfirmed: the assignments since a read last found the address on the node.
    :ivar accepted: those of them that have succeeded.
    :ivar assigned_at: when the last assignment ended, or else began.
    :ivar confirmed_at: the start of the last read that found the address on the node.
    :ivar left_at: when the cloud last routed the address away from the node.
    """

    assignments: list[float] = field(default_factory=list)
    unconfirmed: int = 0
    accepted: int = 0
    assigned_at: float = 0.0
    confirmed_at: float = -math.inf
    left_at: float = -math.inf


@dataclass
class _NodeHistory:
    """What has happened on one machine.

    Each time from `attentive_since` to `read_only_since` is the last at which that condition did
    not hold.

    :ivar run: the latest node that has run there.
    :ivar slow_until: the end of its last slow call.
    :ivar held_since: by data point, since when the node has claimed to hold it.
    :ivar informed_at: by system, the latest time at which it must know what the routes were.
    """

    run: Node | None = None
    attentive_since: float = 0.0
    working_since: float = 0.0
    writing_since: float = -math.inf
    failing_since: float = 0.0
    read_only_since: float = 0.0
    slow_until: float = 0.0
    held_since: dict[Point, float] = field(default_factory=dict)
    informed_at: dict[str, float] = field(default_factory=dict)
    addresses: defaultdict[str, AddressHistory] = field(
        default_factory=lambda: defaultdict(AddressHistory)
    )

    def forget(self, kept: Container[str], now: float) -> None:
        """Forget the answers about all systems that are not in `kept`."""
        self.informed_at = {name: time for name, time in self.informed_at.items() if name in kept}
        for name, datum in self.held_since:
            if name not in kept:
                self.held_since[name, datum] = now


class CloudTruth(WorldObserver, CloudWatcher):
    """Samples the conditions of the nodes every `PACE` seconds, once a system has `cloud`.

    A node is *attentive* while it runs with its present configuration, and keeps up. Its API counts
    as working while it is attentive, and no fault makes its reads fail or wait.

    :ivar after_sample: called with each attentive machine, and each of its `cloud_systems`.
    :ivar coverage: what the invariants have put to the test so far.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        self.after_sample: list[Callable[[Machine, System], None]] = []
        self.coverage: set[str] = set()
        self._world = world
        self._truth = truth
        self._is_sampling = False
        self._nodes = defaultdict[str, _NodeHistory](_NodeHistory)
        self._routed_at: dict[str, float] = {}  # by address: the last change
        world.cloud.watchers.append(self)

    def history(self, id: str, address: str) -> AddressHistory:
        """Return the history of an address on a node."""
        return self._nodes[id].addresses[address]

    def process_changed(self, machine: Machine) -> None:
        """Restart a machine's times. Only ``flip restart`` keeps what its node has learnt."""
        self._disturb(machine)
        node = self._nodes[machine.id]
        if machine.node is not None and node.run is not machine.node:
            node.run = machine.node
            if not machine.beliefs.adopted_resources:
                node.forget(kept=(), now=self._world.now)

    def reconfigured(self, machine: Machine) -> None:
        """Restart a machine's times. It keeps the answers for what remains in the same cloud."""
        self._disturb(machine)
        before = self._truth.configs.previous(machine).systems
        systems = {system.name: system for system in cloud_systems(machine)}
        kept = [name for name in systems if _access(systems[name]) == _access(before.get(name))]
        node = self._nodes[machine.id]
        node.forget(kept, self._world.now)
        for name in kept:
            if systems[name].points != before[name].points:
                node.informed_at.pop(name, None)

    def _disturb(self, machine: Machine) -> None:
        self._nodes[machine.id].attentive_since = self._world.now
        if not self._is_sampling and any(cloud_systems(machine)):
            self._is_sampling = True
            self._world.schedule(PACE, self._sample)

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Record since when a node has claimed to hold each data point."""
        if not self._is_sampling or change.member != machine.id or machine.node is None:
            return
        held_since = self._nodes[machine.id].held_since
        for system in cloud_systems(machine):
            for datum in system.data:
                point = system.name, datum
                if machine.beliefs.claim(point) is Phase.HELD:
                    held_since.setdefault(point, self._world.now)
                else:
                    held_since.pop(point, None)

    def called(self, call: CloudCall) -> None:
        """Count an assignment. A slow call delays the next one, even after its fault has ended."""
        machine = self._world[call.node]
        delay = self._world.cloud.slow.get(call.node, 0.0)
        if not self._world.network.is_attached(machine.address):
            clouds = (system.cloud for system in cloud_systems(machine))
            delay = max((cloud.timeout for cloud in clouds if cloud), default=0.0)
        node = self._nodes[call.node]
        if delay:
            node.slow_until = max(node.slow_until, call.time + delay)
        if call.verb == "assign":
            history = node.addresses[call.address]
            history.unconfirmed += 1
            history.assigned_at = call.time
            history.assignments.append(call.time)

    def answered(self, call: CloudCall, reply: CloudReply) -> None:
        """Record a failure, or the addresses that a read has confirmed."""
        now = self._world.now
        node = self._nodes[call.node]
        if reply.is_lasting:
            node.writing_since = now
        elif reply.error:
            node.working_since = now
        if call.verb == "assign":
            history = node.addresses[call.address]
            history.accepted += not reply.error
            history.assigned_at = now
        for address in reply.routed:
            history = node.addresses[address]
            if call.time >= history.assigned_at:
                history.confirmed_at = call.time
                history.unconfirmed = 0
                history.accepted = 0

    def rerouted(self, address: str, before: str | None) -> None:
        """Record the time."""
        self._routed_at[address] = self._world.now
        if before is not None:
            self.history(before, address).left_at = self._world.now

    def _sample(self) -> bool:
        """Update the times; False tells the agenda that the world has not changed."""
        self._world.schedule(PACE, self._sample)
        for machine in self._world.machines.values():
            self._sample_conditions(machine)
        for machine in filter(self.attentive_for, self._world.machines.values()):
            for system in cloud_systems(machine):
                if self.working_for(machine) > (bound := notice_bound(machine, system)):
                    self._nodes[machine.id].informed_at[system.name] = self._world.now - bound
                for check in self.after_sample:
                    check(machine, system)
        return False

    def _sample_conditions(self, machine: Machine) -> None:
        id, now, cloud = machine.id, self._world.now, self._world.cloud
        node = self._nodes[id]
        if not machine.running or machine.leaving or id in self._truth.slow.lagging:
            node.attentive_since = now
        is_slow = cloud.slow.get(id) or now < node.slow_until
        if is_slow or cloud.failing.get(id):
            node.working_since = node.read_only_since = now
        if is_slow or cloud.failing.get(id) != 1:
            node.failing_since = now
        if id in cloud.read_only:
            node.writing_since = now
        else:
            node.read_only_since = now

    def attentive_for(self, machine: Machine) -> float:
        """Return the seconds for which a node has been attentive."""
        return self._world.now - self._nodes[machine.id].attentive_since

    def _lasted(self, machine: Machine, since: float) -> float:
        return min(self.attentive_for(machine), self._world.now - since)

    def working_for(self, machine: Machine) -> float:
        """Return the seconds for which a node's API has worked, at least for reads."""
        return self._lasted(machine, self._nodes[machine.id].working_since)

    def writing_for(self, machine: Machine) -> float:
        """Return the seconds since a node's credentials were last read-only."""
        return self._world.now - self._nodes[machine.id].writing_since

    def failing_for(self, machine: Machine) -> float:
        """Return the seconds for which all calls of an attentive node have failed at once."""
        return self._lasted(machine, self._nodes[machine.id].failing_since)

    def read_only_for(self, machine: Machine) -> float:
        """Return the seconds for which the API has refused only the writes of an attentive node."""
        return self._lasted(machine, self._nodes[machine.id].read_only_since)

    def held_for(self, machine: Machine, point: Point) -> float | None:
        """Return the seconds for which a node has claimed to hold a data point, if it does."""
        if machine.beliefs.claim(point) is not Phase.HELD:
            return None
        return self._world.now - self._nodes[machine.id].held_since.get(point, self._world.now)

    def is_confirmed(self, machine: Machine, point: Point, address: str) -> bool:
        """Return whether a read has found an address on its holder since the acquisition."""
        held_since = self._nodes[machine.id].held_since.get(point, self._world.now)
        confirmed_at = self.history(machine.id, address).confirmed_at
        return machine.beliefs.claim(point) is Phase.HELD and confirmed_at >= held_since

    def is_unanswered(self, machine: Machine, address: str) -> bool:
        """Return whether the cloud has accepted an assignment, and a node's API may not work."""
        is_accepted = self.history(machine.id, address).accepted > 0
        return is_accepted and self.working_for(machine) < LONGEST_RECOVERY

    def is_capped(self, machine: Machine, system: str, address: str) -> bool:
        """Return whether a node has assigned an address often, and reports a withheld repair."""
        times = self.history(machine.id, address).assignments[-MOST_REPAIRS:]
        is_frequent = len(times) == MOST_REPAIRS and self._world.now - times[0] < 2 * HOUR
        return is_frequent and machine.beliefs.has_alarm(AlarmCode.CLOUD_REPAIR_WITHHELD, system)

    def elsewhere_for(self, machine: Machine, address: str) -> float:
        """Return the seconds since the cloud last routed an address to a machine."""
        if self._world.cloud.routes.get(address) == machine.id:
            return 0.0
        return self._world.now - self.history(machine.id, address).left_at

    def informed_at(self, id: str, system: str) -> float:
        """Return the latest time at which a node must know what the routes of a system were."""
        return self._nodes[id].informed_at.get(system, -math.inf)

    def must_know_here(self, machine: Machine, system: System, address: str) -> bool:
        """Return whether an address is routed to a node, which has had the time to read that."""
        informed = self.informed_at(machine.id, system.name)
        is_here = self._world.cloud.routes.get(address) == machine.id
        return is_here and self._routed_at[address] <= informed

    def must_know_elsewhere(self, machine: Machine, system: System, address: str) -> bool:
        """Return whether a node has no reason to believe that an address is routed to it."""
        informed = self.informed_at(machine.id, system.name)
        is_here = self._world.cloud.routes.get(address) == machine.id
        return not is_here and self.history(machine.id, address).left_at <= informed

    def is_informed(self, machine: Machine, system: System) -> bool:
        """Return whether a node must have had any answer about a system."""
        return system.name in self._nodes[machine.id].informed_at


def cloud_systems(machine: Machine) -> Iterator[System]:
    """Yield a machine's enabled systems that have the setting `cloud`."""
    systems = (machine.config.systems[name] for name in machine.config.me.systems)
    return (system for system in systems if system.cloud and not system.disabled)


def addresses(machine: Machine, system: System) -> list[tuple[Point, str]]:
    """Return each address of a system, with its data point."""
    points = ((system.name, datum) for datum in system.data)
    return [(point, ip) for point in points for ip in machine.resources.ips_of(point)]


def allowance(machine: Machine, seconds: float) -> float:
    """Return the time within which a node acts on a timer of this length."""
    return seconds / (1 - DRIFT) + SLACK + CALLS * machine.processes.slowness


def notice_bound(machine: Machine, system: System) -> float:
    """Return the seconds within which a node whose API works has read the routes."""
    assert system.cloud is not None
    return allowance(machine, system.cloud.interval)


def _access(system: System | None) -> object:
    """Return the settings without whose change a node keeps the answers about a system."""
    if system is None or system.cloud is None or system.disabled:
        return None
    return system.cloud.api, system.cloud.run, system.config.get("interface")
