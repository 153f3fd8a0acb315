"""The actual state of a simulated world, regardless of what its nodes believe.

The invariants read it to decide whether a rule applies, and how long a node may take.
A `Point` is a system's name and a data point's ID. Times are those of `World.now`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from flip.allocation.topology import TOPOLOGIES
from flip.base.points import Point
from flip.cluster.membership.detector import rotation
from flip.cluster.membership.health import WORST
from flip.cluster.membership.member import Change
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.invariants.configurations import Configurations
from flip.simulation.invariants.grace_periods import GracePeriods
from flip.simulation.invariants.promised_leases import PromisedLeases
from flip.simulation.invariants.slow_machines import CALLS, SlowMachines
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.reactor import WORK
from flip.simulation.world import World

PACE = 0.25  # seconds between periodic checks of long-lasting conditions
STRETCH = 1 + WORST  # maximum factor by which a node's local health score lengthens its probes
_SCHEDULING = 1.0  # seconds of `GroundTruth.settling` that allow for scheduling delays
_NO_EPOCH = -1  # differs from every `GroundTruth.epoch`, so the first use fills the cache


class GroundTruth(WorldObserver):
    """The running machines, their connectivity, and the time since either last changed.

    Results are cached until the next change. Sets of machines are bit masks, which keeps a thousand
    machines cheap. Two inputs of the bounds are known only to the nodes: the length of their
    probes (`stretch`), and the operator's confirmations that still count (`isolated`).

    :ivar configs: the machines' active configurations.
    :ivar leases: the lease of each address; it must observe the world after this object.
    :ivar restarts: the grace periods of announced restarts.
    :ivar slow: the machines that lag; see `is_unreliable`.
    :ivar changed: the time of the last change to a fault, process, partition or configuration.
    :ivar arrived: the time by which all packets sent before the last fault change have arrived.
    :ivar epoch: the number of changes so far.
    """

    def __init__(self, world: World) -> None:
        self.world = world
        self.configs = Configurations(world)
        self.leases = PromisedLeases(world, self.configs)
        self.restarts = GracePeriods(world)
        self.slow = SlowMachines(world, self.configs)
        self.changed = 0.0
        self.arrived = 0.0
        self.epoch = 0
        self._network_changes = world.network.changes  # its value after the last step

        # A cache that `neighbours` rebuilds when `epoch` has changed.
        self._masks_epoch = _NO_EPOCH
        self._bits: dict[str, int] = {}  # each machine's bit in a mask
        self._running_mask = 0  # the mask of the running machines
        self._neighbours: dict[str, int] = {}  # the results so far

        # A cache that `_evaluate` rebuilds when `epoch` has changed, at the latest after the step.
        self._quorum_epoch = _NO_EPOCH
        self._reached: dict[str, int] = {}  # the mask of the machines that each one reaches
        self._needed: dict[str, int] = {}  # how many each must reach for quorum
        self._reach_since: dict[str, float] = {}  # when either of the two last changed

        # The state of `stretch`.
        self._stretched_until = 0.0  # when the last probe lengthened by a health score can end
        self._next_health_check = 0.0

        # The state of `together`.
        self._running_since: dict[str, float] = {}  # without interruption, by machine
        self._connected_since = 0.0  # no partition has changed, and no packet was lost or late

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Record that a fault is about to start or end."""
        self.arrived = max(self.arrived, self.world.now + self.world.network.latency.longest)
        if self.lossy or self.slow.lagging:
            self._connected_since = self.arrived
        self._mark_changed()

    def process_changed(self, machine: Machine) -> None:
        """Record that a process started, exited, froze or resumed."""
        if not machine.running:
            self._running_since.pop(machine.id, None)
        else:
            self._running_since.setdefault(machine.id, self.world.now)
        self._mark_changed()

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Follow the announcements of restarts."""
        self.restarts.roster_changed(machine, change)

    def reconfigured(self, machine: Machine) -> None:
        """Update the configurations and restart the time bounds."""
        self.configs.update()
        self._mark_changed()

    def stepped(self, now: float) -> None:
        """Detect partition changes, and update quorum reachability and the probe stretch."""
        if self.world.network.changes != self._network_changes:
            self._network_changes = self.world.network.changes
            self._connected_since = now
            self._mark_changed()
        if self.slow.update(self.epoch):
            self._connected_since = max(self._connected_since, self.world.now)
            self._mark_changed()
        if self._quorum_epoch != self.epoch:
            self._evaluate()
        if now >= self.configs.expires:
            self._expire_timings()
        if now >= self._next_health_check:
            self._next_health_check = now + PACE
            if any(
                machine.node and machine.beliefs.probe_multiplier > 1 for machine in self.running()
            ):
                self._stretched_until = now + STRETCH * self.configs.slowest.ping_timeout + PACE

    def _expire_timings(self) -> None:
        """Drop the timings of former configurations, whose short timeouts can make acks late."""
        was_lossy = self.lossy
        self.configs.update()
        if was_lossy and not self.lossy:  # no bound has been running
            self._connected_since = self.world.now
            self._mark_changed()

    def _mark_changed(self) -> None:
        self.changed = self.world.now
        self.epoch += 1

    @property
    def calm(self) -> float:
        """The seconds since `changed`."""
        return self.world.now - self.changed

    @property
    def lossy(self) -> bool:
        """True if the network can lose or delay any packet, so that no time bound holds."""
        return self.world.network.loss > 0 or self.slow.is_late(WORK)

    def is_unreliable(self, *ids: str) -> bool:
        """Return whether no time bound holds for something that needs these machines."""
        return self.lossy or (bool(self.slow.lagging) and any(map(self._depends_on_lagging, ids)))

    def _depends_on_lagging(self, id: str) -> bool:
        """Return whether a machine lags, or runs and has a quorum only with those that do."""
        if id in self.slow.lagging:
            return True
        if id not in self.world.machines or not self.world.machines[id].running:
            return False
        neighbours = self.neighbours(id)
        punctual = neighbours & ~sum(self._bits[other] for other in self.slow.lagging)
        needed = max(self.world.machines[id].config.quorum, self.world.needed(id))
        return punctual != neighbours and punctual.bit_count() < needed

    def is_system_unreliable(self, name: str) -> bool:
        """Return whether no time bound holds for a system, because of its servers or voters.

        A machine that has switched configuration may still have the resources under a different
        name, and one with a different configuration may hold up a change, so both count too.
        """
        if self.lossy or not self.slow.lagging:
            return self.lossy
        involved = set()
        for id, machine in self.world.machines.items():
            config = machine.config
            has_switched = len(self.configs.periods(machine)) > 1
            if name in config.me.systems or has_switched or config.digest != self.world.base.digest:
                involved.add(id)
            if name in config.systems:
                involved.update(config.systems[name].voters)
        return self.is_unreliable(*involved)

    @property
    def answer_time(self) -> float:
        """The maximum seconds until a ping is acknowledged, including delays on slow machines."""
        slowest = max(machine.processes.slowness for machine in self.world.machines.values())
        return self.round_trip + CALLS * slowest

    @property
    def stretch(self) -> int:
        """The maximum factor by which local health may have lengthened a probe in progress.

        A node's health score can recover long before a probe that it lengthened has ended.
        """
        return STRETCH if self.world.now < self._stretched_until else 1

    @property
    def settling(self) -> float:
        """The maximum seconds until connected nodes finish the initial sync and act.

        This is `rotation + ping_timeout * stretch`, plus twice the system's `delay` (once to batch
        a node's return, once for the placement), plus one second of scheduling slack.
        """
        slowest = self.configs.slowest
        delay = self.configs.delay
        return rotation(slowest) + slowest.ping_timeout * self.stretch + 2 * delay + _SCHEDULING

    @property
    def round_trip(self) -> float:
        """The maximum round-trip time between two nodes, in seconds."""
        return 2 * self.world.network.latency.longest

    def single(self, point: Point, *machines: Machine) -> bool:
        """Return whether machines are configured for a single owner of a data point.

        :param machines: the machines that count; all if none is given. Those that have never had
            the system are ignored, and the result is False if none has.
        """
        systems = (
            self.configs.system(machine, point[0])
            for machine in machines or self.world.machines.values()
        )
        types = {system.type for system in systems if system is not None}
        return bool(types) and all(TOPOLOGIES[topology].single_owner for topology in types)

    def passes(self, one: str, two: str) -> bool:
        """Return whether packets from machine `one` reach machine `two`."""
        if self.world.network.whole:
            return True
        machines = self.world.machines
        return self.world.network.passes(machines[one].address, machines[two].address)

    def mutual(self, one: str, two: str) -> bool:
        """Return whether two machines reach each other directly."""
        apart = self.configs.apart
        if apart and two in apart[one]:
            return False
        return self.passes(one, two) and self.passes(two, one)

    def together(self, one: str, two: str) -> float:
        """Return the seconds for which two machines have continuously run and been connected.

        Any change of the partitions restarts the time, even one between other machines. The result
        is 0 while packets can be lost, and may be negative until the late ones have arrived.
        """
        are_running = {one, two} <= self._running_since.keys()
        if not are_running or self.is_unreliable(one, two) or not self.mutual(one, two):
            return 0.0
        return self.world.now - max(
            self._connected_since, self._running_since[one], self._running_since[two]
        )

    def running(self) -> Iterator[Machine]:
        """Return the machines whose process is running and not frozen."""
        return (machine for machine in self.world.machines.values() if machine.running)

    def is_disturbed(self, system: str) -> bool:
        """Return whether a system is unreliable, configurations differ, or a node is impaired."""
        machines = list(self.running())
        differ = len({machine.config.digest for machine in machines}) > 1
        is_impaired = any(machine.faults.slow_hooks or machine.faults.blind for machine in machines)
        return self.is_system_unreliable(system) or differ or is_impaired

    def neighbours(self, id: str) -> int:
        """Return the mask of a machine and the running machines that it reaches directly."""
        if self._masks_epoch != self.epoch:
            self._reset_masks()
        mask = self._neighbours.get(id)
        if mask is None:
            if self.world.network.whole and not self.configs.apart:
                mask = self._running_mask
            else:
                mask = sum(
                    self._bits[other] for other in self._ids_running() if self.mutual(id, other)
                )
            mask = self._neighbours[id] = mask | self._bits[id]
        return mask

    def _reset_masks(self) -> None:
        """Give each machine its bit for this epoch, and forget the masks of the last one."""
        self._masks_epoch = self.epoch
        self._neighbours.clear()
        self._bits = {id: 1 << number for number, id in enumerate(self.world.machines)}
        self._running_mask = sum(self._bits[id] for id in self._ids_running())

    def _ids_running(self) -> Iterator[str]:
        # Use the world's key: a duplicate that runs under another node's ID is a separate machine.
        return (id for id, machine in self.world.machines.items() if machine.running)

    def ids(self, bits: int) -> list[str]:
        """Return the IDs of the machines in a mask, in order.

        :param bits: a result of `neighbours` or `reached` in this epoch; they assign the bits.
        """
        return [id for id, bit in self._bits.items() if bits & bit]

    def reached(self, id: str) -> int:
        """Return the mask of `neighbours`; if that is no quorum, add their neighbours.

        A node reaches those by indirect probes (ping-req).
        """
        near = self.neighbours(id)
        if near.bit_count() >= max(self.world.machines[id].config.quorum, self.world.needed(id)):
            return near  # already a quorum, so more would change nothing
        for other in self.ids(near):
            near |= self.neighbours(other)
        return near

    def isolated(self, id: str) -> bool:
        """Return whether a machine has no quorum, even counting operator-confirmed failures."""
        if self._quorum_epoch != self.epoch:
            self._evaluate()
        if id not in self._reached:
            return False
        return self._missing(id) > 0

    def _missing(self, id: str) -> int:
        """Return how many more machines one needs for quorum; `_evaluate` must be up to date."""
        machine = self.world.machines[id]
        confirmed = len(machine.beliefs.confirmed_down) if machine.node is not None else 0
        return self._needed[id] - self._reached[id].bit_count() - confirmed

    def noticeably_alone(self, id: str) -> float:
        """Return the seconds a machine has been isolated with the same peers; 0 with quorum.

        The time in which restarting peers made up the machine's quorum does not count. The result
        is negative while they still do.
        """
        if not self.isolated(id):
            return 0.0
        reached = self.ids(self._reached[id])
        missing = self._missing(id)
        waits = self.restarts.waits(self.world.machines[id])
        ends = [end for peer, end in waits.items() if peer not in reached]
        latest_first = sorted(ends, reverse=True)
        # The quorum lasts until fewer than `missing` grace periods are still running.
        excused_until = latest_first[missing - 1] if len(ends) >= missing else 0.0
        return self.world.now - max(self._reach_since[id], excused_until)

    def _evaluate(self) -> None:
        """Recompute whom each machine reaches, and how many it needs for quorum."""
        self._quorum_epoch = self.epoch
        for id in self.world.machines:
            reached = self.reached(id)
            needed = self.world.needed(id)
            if (self._reached.get(id), self._needed.get(id)) != (reached, needed):
                self._reached[id] = reached
                self._needed[id] = needed
                self._reach_since[id] = self.world.now

    def can_declare_down(self, id: str, member: str, side: Iterable[str]) -> bool:
        """Return whether a side can cast the failure votes that node `id` needs against a member.

        Only a machine whose configuration lists the member votes. If all do, the result is True
        whatever the size of the side.
        """
        listing = [member in self.world.machines[voter].config.servers for voter in side]
        return all(listing) or sum(listing) >= self.world.needed(id)

    def quorum_side(self) -> list[str]:
        """Return a quorum of machines that reach each other and no other machine, or [].

        Only the first machine that reaches enough others is tried. A machine whose own server list
        needs a larger quorum is in the result, but does not count: it cannot vote (D3).
        """
        for id in self._ids_running():
            side = self.neighbours(id)
            needed = self.world.needed(id)
            if side.bit_count() >= needed:
                return self._closed_quorum(side, needed)
        return []

    def _closed_quorum(self, side: int, needed: int) -> list[str]:
        """Return the members of a mask, if they reach only each other and `needed` can vote."""
        ids = self.ids(side)
        if any(self.neighbours(id) != side for id in ids):
            return []
        # A node that has left runs until its state hooks finish, but is in no quorum.
        members = [id for id in ids if not self.world.machines[id].has_left]
        voters = [id for id in members if self.world.needed(id) <= len(members)]
        return members if len(voters) >= needed else []
