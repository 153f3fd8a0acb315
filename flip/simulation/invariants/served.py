"""The availability invariant: every data point that can be served has an eligible owner."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from flip.config.values import Config, System
from flip.exclusive.lease import kept
from flip.programs.runner import HookCall
from flip.simulation.health import advertised_penalty
from flip.simulation.invariants.claims import CALM
from flip.simulation.invariants.configurations import resources
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import PACE, GroundTruth, queueing
from flip.simulation.lifetimes import longest_delay
from flip.simulation.machine import Machine
from flip.simulation.placement import Point
from flip.simulation.world import World
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState


class Served(Invariant):
    """A data point does not stay unserved, or on an ineligible node, if a node could serve it.

    The invariant applies to a quorum of running nodes that reach each other and no other node, and
    that see all other nodes as down (`MissedDown` bounds how long that takes). For every system for
    which one of them is eligible, each data point must be served. Unless the system is replicated,
    no node that is unhealthy, drained or waiting for failback may serve one, and no two nodes may
    serve the same one, whatever they know of each other (`Overlaps` is stricter when they know).

    The configuration that counts is the one that prevails among those nodes (R7). While one of them
    runs a different one, it is not expected to acquire or release anything for the others, and a
    resource that it serves under a former name counts as served. Even a drained node must then
    serve in its place.

    The time allowed is `GroundTruth.settling`, plus the hooks' queueing delay (`queueing`), plus
    one lease if the system is exclusive or uses `wait_for_lease`, plus one check interval if a
    `verify` hook has to detect the loss.

    A paused owner is not expected to restore anything but an address.

    The timer restarts after conditions beyond flip's control:

    - packets are lost, or late ones are still arriving (those of a dead owner renew its grants);
    - a hook of the system fails, hangs or is waiting for a retry;
    - a lease voter is in hold-down or cannot write, or a guard is stalled;
    - a node considers all its peers dead;
    - a running node changes the system's settings or the placement;
    - the nodes' configurations differ in who grants the system's leases, or they differ at all
      while TCP, which a node needs to read the other's claims, is blocked;
    - a fence blocks the system, or a node that failed before it was known to have released a data
      point that has become exclusive.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._prevailing = world.base  # the configuration that counts
        self._points = _points(world.base)
        self._since: dict[tuple[Point, str], float] = {}  # start time of each of `_problems`
        self._hooks: dict[tuple[str, Point], float] = {}  # start time of each running hook
        self._sides: dict[frozenset[str], float] = {}  # when each was last the quorum
        self._next = 0.0

    def reconfigured(self, machine: Machine) -> None:
        """Restart the timers of the systems that a running node's change concerns."""
        if machine.node is None:
            return
        before, after = self.truth.configs.previous(machine), machine.config
        same = {name for name, one in after.systems.items() if before.systems.get(name) == one}
        self._since = {
            (point, problem): since
            for (point, problem), since in self._since.items()
            if point[0] in same and before.digest == after.digest
        }

    def process_changed(self, machine: Machine) -> None:
        """Restart the timers on exit: a restart between two checks also interrupts the quorum."""
        if machine.node is None:
            self._since.clear()

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Record the hook's start time."""
        self._hooks[machine.id, (call.system, call.datum)] = self.world.now

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Forget the hook, which did not hang."""
        self._hooks.pop((machine.id, (call.system, call.datum)), None)

    def stepped(self, now: float) -> None:
        """Check all data points periodically."""
        if now >= self._next:
            self._next = now + PACE
            self._check_all()

    def _check_all(self) -> None:
        now = self.world.now
        side = [] if self.truth.lossy or now < self.truth.arrived else self._side()
        before, self._since = self._since, {}
        if not side:
            return
        if not self.world.network.udp_only:
            self._sides[frozenset(machine.id for machine in side)] = now
        config = max((one.config for one in side), key=lambda one: (one.config_version, one.digest))
        if config.digest != self._prevailing.digest:
            self._points, before = _points(config), {}
        self._prevailing = config
        for name, system in config.systems.items():
            problems = set(self._problems(side, name))
            if problems and self._can_serve(side, system):
                for one in problems:
                    self._since[one] = since = before.get(one, now)
                    if now - since > self._bound(system, side):
                        (_, datum), problem = one
                        raise self.violated(
                            f"{datum} of {name} has been {problem} for {now - since:.3f} s"
                        )

    def _problems(self, side: Collection[Machine], name: str) -> Iterator[tuple[Point, str]]:
        """Yield each unserved, doubly served or misplaced data point, with a description."""
        outdated = [one for one in side if not self._is_current(one)]
        for point in self._points[name].difference(*(machine.served for machine in side)):
            excused = self._answered(point, side) or self._awaits_absent_holder(point, side)
            excused = excused or any(_is_left_alone(machine, point) for machine in side)
            if not excused and not self._has_former_name(point, outdated):
                yield point, "unserved"
        if not self.truth.single((name, ""), *side):
            return
        owners: dict[str, str] = {}
        penalties = {
            one.id: advertised_penalty(one, name)
            for one in side
            if name in one.config.me.systems
            and one.eligibility_state(name) is EligibilityState.FIT
            and not one.leaving
        }
        lowest = min(penalties.values(), default=0)
        for machine in side:
            for datum in machine.held(name):
                if outdated:
                    pass  # the next owner may be one of them
                elif machine.eligibility_state(name) is not EligibilityState.FIT:
                    yield (name, datum), f"on ineligible node {machine.id}"
                elif penalties.get(machine.id, 0) > lowest:
                    yield (name, datum), f"on demoted node {machine.id}"
                if datum in owners:
                    yield (name, datum), f"on both {owners[datum]} and {machine.id}"
                owners[datum] = machine.id

    def _awaits_absent_holder(self, point: Point, side: Collection[Machine]) -> bool:
        """Return whether a node waits for an absent peer, and is right to do so.

        The peer must have had the resource without a lease shortly before it was last heard.
        """
        wanted = resources(self._prevailing.systems[point[0]], point[1])
        return any(
            self.truth.unleased.any_since(
                self.world[id], wanted, self._heard(machine.id, id) - CALM
            )
            for machine in side
            for id in machine.beliefs.awaited_holders(point)
            if not machine.beliefs.state(id).present
        )

    def _heard(self, *ids: str) -> float:
        """Return when some machines were last part of the same quorum."""
        return max((at for side, at in self._sides.items() if side.issuperset(ids)), default=0.0)

    def _is_current(self, machine: Machine) -> bool:
        return machine.config.digest == self._prevailing.digest

    def _has_former_name(self, point: Point, outdated: Collection[Machine]) -> bool:
        """Return whether an outdated node serves a part of a data point under a different name."""
        wanted = resources(self._prevailing.systems[point[0]], point[1])
        return any(
            not wanted.isdisjoint(resources(self.truth.configs.system(machine, name), datum))
            for machine in outdated
            for name, datum in machine.served
        )

    def _answered(self, point: Point, side: Collection[Machine]) -> bool:
        """Return whether `on_conflict` blocks an address because another host has it."""
        addressing = self._prevailing.systems[point[0]].addressing
        if addressing is None or addressing.on_conflict != "wait":
            return False
        foreign_hosts = self.world.foreign_hosts
        return any(point in other.served for other in self.world.machines.values()) or any(
            address.ip in foreign_hosts
            for machine in side
            for address in machine.placement.addresses_of(point)
        )

    def _side(self) -> Collection[Machine]:
        """Return the machines of the quorum side if they all see every other node as down."""
        machines, ids = self.world.machines, self.truth.quorum_side()
        side = [machines[id] for id in ids]
        others = {*machines, *self.world.base.servers} - set(ids)
        gone = not any(machine.beliefs.state(other).present for machine in side for other in others)
        return side if gone else []

    def _can_serve(self, side: Collection[Machine], system: System) -> bool:
        servers = [one for one in side if system.name in one.config.me.systems]
        if any(self._impaired(machine, system) for machine in servers):
            return False
        if system.fenced or (system.exclusive and any(map(_cannot_vote, side))):
            return False
        if not all(self._is_current(one) or self._cooperates(one, system) for one in side):
            return False
        agreed = all(map(self._is_current, side))
        worst = EligibilityState.FIT if agreed else EligibilityState.DRAINED
        return any(
            self._is_current(machine)
            and machine.eligibility_state(system.name) <= worst
            and not machine.leaving
            and machine.placement.connected(system.name)
            for machine in servers
        )

    def _cooperates(self, outdated: Machine, system: System) -> bool:
        """Return whether an outdated node's claims can be read, and it grants what is needed."""
        own = outdated.config.systems.get(system.name)
        if system.exclusive and (own is None or _granting(own) != _granting(system)):
            return False
        return not self.world.network.udp_only

    def _impaired(self, machine: Machine, system: System) -> bool:
        """Return whether a machine's hooks, guard or failure detector are impaired."""
        if machine.hindered or machine.slow or machine.blind:
            return True
        beliefs = machine.beliefs
        if beliefs.has_failures(system.name) or any(one.frozen for one in machine.guards.values()):
            return True
        # a hook started before this time is hung
        latest = self.world.now - machine.hook_time.longest
        return any(
            id == machine.id and point[0] == system.name and beliefs.is_running_hook(point)
            for (id, point), began in self._hooks.items()
            if began < latest
        )

    def _bound(self, system: System, side: Collection[Machine]) -> float:
        lease, addressing = 0.0, system.addressing
        if system.exclusive:
            lease = kept(self.truth.former_leases.lease(system))
        elif addressing is not None and addressing.wait_for_lease:
            lease = addressing.kernel_lease + longest_delay(addressing.kernel_lease)
        # A resource that disappears without notification is detected by the next `verify`.
        verifies = system.verify or system.verify_check or system.units
        detection = system.check_interval if verifies else 0.0
        return self.truth.settling + lease + detection + queueing(system, side)


def _is_left_alone(machine: Machine, point: Point) -> bool:
    """Return whether a paused node holds a data point whose resource is a program's."""
    name, datum = point
    if name not in machine.check_faults.paused or machine.config.systems[name].provider:
        return False
    return machine.running_node.parts.reconciler.claims().get(name, {}).get(datum) is Phase.HELD


def _points(config: Config) -> dict[str, frozenset[Point]]:
    return {
        name: frozenset((name, datum) for datum in system.points)
        for name, system in config.systems.items()
    }


def _granting(system: System) -> object:
    return system.exclusive, system.voters, system.lease, system.data


def _cannot_vote(machine: Machine) -> bool:
    return not (machine.beliefs.can_grant and machine.disk.working)
