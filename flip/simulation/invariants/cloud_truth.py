"""The history of a simulated cloud, and what each node must have learnt of it."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Container, Iterator

from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.cloud.worker.messages import CloudReply
from flip.cluster.membership.member import Change
from flip.cluster.wire.claims import Phase
from flip.config import System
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

_Address = tuple[str, str]  # a node and an address


class CloudTruth(WorldObserver, CloudWatcher):
    """Samples the conditions of the nodes every `PACE` seconds, once a system has `cloud`.

    A node is *attentive* while it runs with its present configuration, and keeps up. Its API
    *works* while it is also attentive, and no fault makes its reads fail or wait.

    :ivar after_sample: called with each attentive machine, and each of its `cloud_systems`.
    :ivar coverage: what the invariants have put to the test so far.
    :ivar unconfirmed: by node and address, the assignments since a read last found it there.
    :ivar accepted: those of them that have succeeded.
    :ivar assigned_at: when the last of them ended, or else began.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        self.after_sample: list[Callable[[Machine, System], None]] = []
        self.coverage: set[str] = set()
        self.unconfirmed = Counter[_Address]()
        self.accepted = Counter[_Address]()
        self.assigned_at: dict[_Address, float] = {}
        self._assignments = defaultdict[_Address, list[float]](list)  # the start of each
        self._slow_until = defaultdict[str, float](float)  # by node: the end of its last slow call
        self._world = world
        self._truth = truth
        self._is_sampling = False
        self._runs: dict[str, object] = {}  # the latest node of each machine
        self._routed_at: dict[str, float] = {}  # by address: the last change
        self._left_at: dict[_Address, float] = {}
        self._held_since: dict[tuple[str, Point], float] = {}
        self._confirmed_at: dict[_Address, float] = {}  # the start of the last read that found it
        # All by node: the last time at which a condition did not hold.
        self._attentive_since = defaultdict[str, float](float)
        self._working_since = defaultdict[str, float](float)
        self._writing_since = defaultdict[str, float](lambda: -math.inf)
        self._failing_since = defaultdict[str, float](float)
        self._read_only_since = defaultdict[str, float](float)
        # By node and system: it must know what the routes were at that time.
        self._informed: dict[tuple[str, str], float] = {}
        world.cloud.watchers.append(self)

    def process_changed(self, machine: Machine) -> None:
        """Restart a machine's times. Only ``flip restart`` keeps what its node has learnt."""
        self._disturb(machine)
        node = machine.node
        if node is not None and self._runs.get(machine.id) is not node:
            self._runs[machine.id] = node
            if not machine.beliefs.adopted_resources:
                self._forget(machine, kept=())

    def reconfigured(self, machine: Machine) -> None:
        """Restart a machine's times. It keeps the answers for what remains in the same cloud."""
        self._disturb(machine)
        before = self._truth.configs.previous(machine).systems
        systems = {system.name: system for system in cloud_systems(machine)}
        kept = [name for name in systems if _access(systems[name]) == _access(before.get(name))]
        self._forget(machine, kept)
        for name in kept:
            if systems[name].points != before[name].points:
                self._informed.pop((machine.id, name), None)

    def _disturb(self, machine: Machine) -> None:
        self._attentive_since[machine.id] = self._world.now
        if not self._is_sampling and any(cloud_systems(machine)):
            self._is_sampling = True
            self._world.schedule(PACE, self._sample)

    def _forget(self, machine: Machine, kept: Container[str]) -> None:
        for key in [key for key in self._informed if key[0] == machine.id and key[1] not in kept]:
            del self._informed[key]
        for id, point in self._held_since:
            if id == machine.id and point[0] not in kept:
                self._held_since[id, point] = self._world.now

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Record since when a node has claimed to hold each data point."""
        if not self._is_sampling or change.member != machine.id or machine.node is None:
            return
        for system in cloud_systems(machine):
            for datum in system.data:
                key = machine.id, (system.name, datum)
                if machine.beliefs.claim(key[1]) is Phase.HELD:
                    self._held_since.setdefault(key, self._world.now)
                else:
                    self._held_since.pop(key, None)

    def called(self, call: CloudCall) -> None:
        """Count an assignment. A slow call delays the next one, even after its fault has ended."""
        machine = self._world[call.node]
        delay = self._world.cloud.slow.get(call.node, 0.0)
        if not self._world.network.is_attached(machine.address):
            clouds = (system.cloud for system in cloud_systems(machine))
            delay = max((cloud.timeout for cloud in clouds if cloud), default=0.0)
        if delay:
            self._slow_until[call.node] = max(self._slow_until[call.node], call.time + delay)
        if call.verb == "assign":
            self.unconfirmed[call.node, call.address] += 1
            self.assigned_at[call.node, call.address] = call.time
            self._assignments[call.node, call.address].append(call.time)

    def answered(self, call: CloudCall, reply: CloudReply) -> None:
        """Record a failure, or the addresses that a read has confirmed."""
        now = self._world.now
        if reply.is_lasting:
            self._writing_since[call.node] = now
        elif reply.error:
            self._working_since[call.node] = now
        if call.verb == "assign":
            self.accepted[call.node, call.address] += not reply.error
            self.assigned_at[call.node, call.address] = now
        for address in reply.routed:
            if call.time >= self.assigned_at.get((call.node, address), 0.0):
                self._confirmed_at[call.node, address] = call.time
                del self.unconfirmed[call.node, address], self.accepted[call.node, address]

    def rerouted(self, address: str, before: str | None) -> None:
        """Record the time."""
        self._routed_at[address] = self._world.now
        if before is not None:
            self._left_at[before, address] = self._world.now

    def _sample(self) -> bool:
        """Update the times; False tells the agenda that the world has not changed."""
        self._world.schedule(PACE, self._sample)
        for machine in self._world.machines.values():
            self._sample_conditions(machine)
        for machine in filter(self.attentive_for, self._world.machines.values()):
            for system in cloud_systems(machine):
                if self.working_for(machine) > (bound := notice_bound(machine, system)):
                    self._informed[machine.id, system.name] = self._world.now - bound
                for check in self.after_sample:
                    check(machine, system)
        return False

    def _sample_conditions(self, machine: Machine) -> None:
        id, now, cloud = machine.id, self._world.now, self._world.cloud
        if not machine.running or machine.leaving or id in self._truth.slow.lagging:
            self._attentive_since[id] = now
        is_slow = cloud.slow.get(id) or now < self._slow_until[id]
        if is_slow or cloud.failing.get(id):
            self._working_since[id] = self._read_only_since[id] = now
        if is_slow or cloud.failing.get(id) != 1:
            self._failing_since[id] = now
        if id in cloud.read_only:
            self._writing_since[id] = now
        else:
            self._read_only_since[id] = now

    def attentive_for(self, machine: Machine) -> float:
        """Return the seconds for which a node has been attentive."""
        return self._world.now - self._attentive_since[machine.id]

    def _lasted(self, machine: Machine, since: float) -> float:
        return min(self.attentive_for(machine), self._world.now - since)

    def working_for(self, machine: Machine) -> float:
        """Return the seconds for which a node's API has worked, at least for reads."""
        return self._lasted(machine, self._working_since[machine.id])

    def writing_for(self, machine: Machine) -> float:
        """Return the seconds since a node's credentials were last read-only."""
        return self._world.now - self._writing_since[machine.id]

    def failing_for(self, machine: Machine) -> float:
        """Return the seconds for which all calls of an attentive node have failed at once."""
        return self._lasted(machine, self._failing_since[machine.id])

    def read_only_for(self, machine: Machine) -> float:
        """Return the seconds for which the API has refused only the writes of an attentive node."""
        return self._lasted(machine, self._read_only_since[machine.id])

    def held_for(self, machine: Machine, point: Point) -> float | None:
        """Return the seconds for which a node has claimed to hold a data point, if it does."""
        if machine.beliefs.claim(point) is not Phase.HELD:
            return None
        return self._world.now - self._held_since.get((machine.id, point), self._world.now)

    def is_confirmed(self, machine: Machine, point: Point, address: str) -> bool:
        """Return whether a read has found an address on its holder since the acquisition."""
        held_since = self._held_since.get((machine.id, point), self._world.now)
        confirmed_at = self._confirmed_at.get((machine.id, address), -math.inf)
        return machine.beliefs.claim(point) is Phase.HELD and confirmed_at >= held_since

    def is_unanswered(self, machine: Machine, address: str) -> bool:
        """Return whether the cloud has accepted an assignment, and a node's API may not work."""
        is_accepted = self.accepted[machine.id, address] > 0
        return is_accepted and self.working_for(machine) < LONGEST_RECOVERY

    def is_capped(self, machine: Machine, system: str, address: str) -> bool:
        """Return whether a node has assigned an address often, and reports a withheld repair."""
        times = self._assignments[machine.id, address][-MOST_REPAIRS:]
        is_frequent = len(times) == MOST_REPAIRS and self._world.now - times[0] < 2 * HOUR
        return is_frequent and machine.beliefs.has_alarm(AlarmCode.CLOUD_REPAIR_WITHHELD, system)

    def elsewhere_for(self, machine: Machine, address: str) -> float:
        """Return the seconds since the cloud last routed an address to a machine."""
        if self._world.cloud.routes.get(address) == machine.id:
            return 0.0
        return self._world.now - self._left_at.get((machine.id, address), -math.inf)

    def informed_at(self, id: str, system: str) -> float:
        """Return the latest time at which a node must know what the routes of a system were."""
        return self._informed.get((id, system), -math.inf)

    def must_know_here(self, machine: Machine, system: System, address: str) -> bool:
        """Return whether an address is routed to a node, which has had the time to read that."""
        informed = self.informed_at(machine.id, system.name)
        is_here = self._world.cloud.routes.get(address) == machine.id
        return is_here and self._routed_at[address] <= informed

    def must_know_elsewhere(self, machine: Machine, system: System, address: str) -> bool:
        """Return whether a node has no reason to believe that an address is routed to it."""
        informed = self.informed_at(machine.id, system.name)
        is_here = self._world.cloud.routes.get(address) == machine.id
        return not is_here and self._left_at.get((machine.id, address), -math.inf) <= informed

    def is_informed(self, machine: Machine, system: System) -> bool:
        """Return whether a node must have had any answer about a system."""
        return (machine.id, system.name) in self._informed


def cloud_systems(machine: Machine) -> Iterator[System]:
    """Yield a machine's enabled systems that have the setting `cloud`."""
    systems = (machine.config.systems[name] for name in machine.config.me.systems)
    return (system for system in systems if system.cloud and not system.disabled)


def addresses(machine: Machine, system: System) -> list[tuple[Point, str]]:
    """Return each address of a system, with its data point."""
    points = ((system.name, datum) for datum in system.data)
    return [(point, ip) for point in points for ip in machine.ips_of(point)]


def allowance(machine: Machine, seconds: float) -> float:
    """Return the time within which a node acts on a timer of this length."""
    return seconds / (1 - DRIFT) + SLACK + CALLS * machine.slowness


def notice_bound(machine: Machine, system: System) -> float:
    """Return the seconds within which a node whose API works has read the routes."""
    assert system.cloud is not None
    return allowance(machine, system.cloud.interval)


def _access(system: System | None) -> object:
    """Return the settings without whose change a node keeps the answers about a system."""
    if system is None or system.cloud is None or system.disabled:
        return None
    return system.cloud.api, system.cloud.run, system.config.get("interface")
