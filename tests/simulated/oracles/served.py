"""The availability invariant: every data point that can be served has an eligible owner.

Every `PACE` seconds, `Served` lists the problems of the *side*, which is the connected quorum. A
problem is a data point and a text, such as `UNSERVED` or "on both a and b". One that lasts longer
than its bound without an excuse is a violation. A `Point` is a system's name and a data point's ID.

The excuses are tested from the widest to the narrowest:

- `_side`: there is no settled quorum, so nothing is checked.
- `_may_be_unserved`: the nodes are right to leave a data point without an owner.
- `_is_hindered`: a fault affects a whole system.
- `_awaits_rollout`: a new revision may still be spreading.
- `_can_serve`: no node must acquire the data point, or different configurations excuse it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from flip.base.points import Point
from flip.cluster.leases.lease import kept, majority
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.config.values import Config, System
from flip.process.programs.call import HookCall
from flip.reconciler.cluster.mismatch import ROLLOUT, VACANCY
from flip.reconciler.outdated.caretaking import virtual_mac
from flip.simulation.health import advertised_penalty
from flip.simulation.invariants.bounds import queueing
from flip.simulation.invariants.claims import CALM
from flip.simulation.invariants.configurations import resources
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.lifetimes import longest_delay
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.oracles.former_leases import FormerLeases
from tests.simulated.oracles.quorum_side import QuorumSide
from tests.simulated.oracles.unleased_holds import UnleasedHolds

UNSERVED = "unserved"


class Served(Invariant):
    """A data point does not stay unserved, or on an ineligible node, if a node could serve it.

    The invariant applies to a quorum of running nodes that reach each other and no other node, and
    that see all other nodes as down (`MissedDown` bounds how long that takes). For every system for
    which one of them is eligible, each data point must be served. Unless the system is replicated,
    no node that is unhealthy, drained or waiting for failback may serve one, and no two nodes may
    serve the same one, whatever they know of each other (`Overlaps` is stricter when they know).

    The data points that count are those of the newest configuration among these nodes (R7). If some
    of them are outdated, a node yields only to a node that can serve, and any node better than
    `failing` can. An up-to-date server must then serve every data point. Without one, an outdated
    server must serve those that the newest configuration leaves unchanged for it (`is_unchanged`).
    Either takes over from an unhealthy holder, but a holder that works may stay. A resource that a
    healthy outdated node serves under a former name counts as served, and a VIP must wait while
    such a node serves a different one with the same virtual MAC.

    The time allowed is `GroundTruth.settling`, plus the hooks' queueing delay (`queueing`), plus
    one lease if the system is exclusive or uses `wait_for_lease`, plus one check interval if a
    `verify` hook has to detect the loss.

    A paused owner is not expected to restore anything but an address. A system that the newest
    configuration disables does not count. With two networks, a VIP is also served if its owner has
    lost only gossip, and so can still prove its ownership on the VIP's link (R12).

    The timer restarts after conditions beyond flip's control:

    - packets are lost, or late ones are still arriving (those of a dead owner renew its grants);
    - a slow machine lags, and is a server or voter of the system, or is needed for their quorum;
    - a hook of the system fails, hangs or is waiting for a retry;
    - `down` still runs for the same resource under the system's former name;
    - a lease voter is in hold-down or cannot write, or a guard is stalled;
    - a system whose stop needs its lease has no majority without an exiting voter (E17);
    - a node considers all its peers dead;
    - a running node changes the system's settings or the placement;
    - a node that failed before it was known to have released a data point that has become exclusive
      blocks that data point.

    Different configurations excuse one node from acquiring one data point, and only while:

    - it has no quorum by its own server list (R1);
    - the newest configuration gives the system a server that it does not list, whose claims
      therefore cannot reach it (R2);
    - it lists a server of the system that its peers have removed, and so do not vote down (R2);
    - the newest configuration fences the data point, or the connected voters whose configuration
      admits its request are no majority (E9);
    - a revision may still be spreading: for `ROLLOUT` seconds after the connected nodes or their
      digests changed, but only for `VACANCY` if a data point that they all list is unserved (R7).

    The other nodes are excused only if such a node's placement selects it for the data point.
    Nothing is checked while one running node does not list another, because they are not connected.
    """

    def __init__(self, world: World, truth: GroundTruth, former_leases: FormerLeases) -> None:
        super().__init__(world, truth)
        self._former_leases = former_leases
        self.unleased = UnleasedHolds(world, truth.configs)  # it must observe the world too
        # The side's newest configuration at the last check, and its data points by system.
        self._prevailing = world.base
        self._points = _points(world.base)
        # The start time of each problem. A check keeps only those that it finds again without an
        # excuse, so an excuse restarts the timer.
        self._since: dict[tuple[Point, str], float] = {}
        self._hooks: dict[tuple[str, Point], float] = {}  # start time of each running hook
        # By the IDs of a side, when it was last the quorum while TCP was not blocked.
        self._sides: dict[frozenset[str], float] = {}
        self._members: list[tuple[object, bytes]] = []  # each connected node and its digest
        self._members_changed = 0.0  # when `_members` last changed
        self._next = 0.0  # when to check next

    def reconfigured(self, machine: Machine) -> None:
        """Restart the timers of the systems that a running node's change concerns."""
        if machine.node is None:
            return
        before = self.truth.configs.previous(machine)
        after = machine.config
        unchanged = {
            name for name, system in after.systems.items() if before.systems.get(name) == system
        }
        self._since = {
            (point, problem): since
            for (point, problem), since in self._since.items()
            if point[0] in unchanged and before.digest == after.digest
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
        is_unreliable = self.truth.lossy or self.world.now < self.truth.arrived
        machines = [] if is_unreliable else self._side()
        earlier_starts = self._since
        self._since = {}
        self._record_side(machines)
        if not machines:
            return
        side = QuorumSide(machines)
        if side.newest.digest != self._prevailing.digest:
            self._points = _points(side.newest)
            earlier_starts = {}  # a different placement restarts all timers
        self._prevailing = side.newest
        for name, system in side.newest.systems.items():
            if not (system.disabled or self.truth.is_system_unreliable(name)):
                self._check_system(side, name, earlier_starts)

    def _record_side(self, machines: Collection[Machine]) -> None:
        """Record which machines form the side now, and when their nodes or digests changed."""
        members: list[tuple[object, bytes]] = [
            (machine.node, machine.config.digest) for machine in machines
        ]
        if members != self._members:
            self._members = members
            self._members_changed = self.world.now
        if machines and not self.world.network.udp_only:
            self._sides[frozenset(machine.id for machine in machines)] = self.world.now

    def _check_system(
        self, side: QuorumSide, name: str, before: dict[tuple[Point, str], float]
    ) -> None:
        """Time each problem that nothing excuses; `before` has the earlier start times."""
        now = self.world.now
        system = side.newest.systems[name]
        problems = sorted(set(self._problems(side, name)))
        if not problems or self._is_hindered(side.machines, system):
            return
        for point, problem in problems:
            if self._awaits_rollout(side, point, problem) or not self._can_serve(side, point):
                continue
            since = self._since[point, problem] = before.get((point, problem), now)
            if now - since > self._bound(system, side.machines):
                raise self.violated(
                    f"{point[1]} of {name} has been {problem} for {now - since:.3f} s"
                )

    def _problems(self, side: QuorumSide, name: str) -> Iterator[tuple[Point, str]]:
        """Yield each unserved, doubly served or misplaced data point, with a description."""
        machines = side.machines
        for point in self._points[name].difference(
            *(machine.resources.served for machine in machines)
        ):
            if not self._may_be_unserved(side, point):
                yield point, UNSERVED
        if self.truth.single((name, ""), *machines):  # only the system's name matters
            yield from self._misplaced(side, name)
            yield from _doubly_served(machines, name)

    def _may_be_unserved(self, side: QuorumSide, point: Point) -> bool:
        """Return whether the nodes are right to leave a data point without an owner."""
        return (
            self._is_in_conflict(point, side.machines)
            or self._answers_from_outside(point, side.machines)
            or self._awaits_absent_holder(point, side.machines)
            or any(_is_left_alone(machine, point) for machine in side.machines)
            or self._is_mac_in_use(point, side.outdated)
            or self._has_former_name(point, side.outdated)
            or any(self._stops_former_name(machine, point) for machine in side.machines)
        )

    def _stops_former_name(self, machine: Machine, point: Point) -> bool:
        """Return whether a node runs `down` for part of a data point in a different system."""
        calls = machine.hooks.current.values()
        stopping = {call.system for call in calls if call.event == "down"} - {point[0]}
        return bool(stopping and stopping & self._systems_with_resource(machine, point))

    def _misplaced(self, side: QuorumSide, name: str) -> Iterator[tuple[Point, str]]:
        """Yield each data point of a single-owner system that is on a node that must give it up."""
        demoted = _demoted(side.machines, name)
        for machine in side.machines:
            state = machine.eligibility_state(name)
            for datum in machine.held(name):
                point = name, datum
                if side.outdated:  # a holder that works may wait for an outdated next owner
                    if state >= EligibilityState.FAILING and point in self._points[name]:
                        yield point, f"on unhealthy node {machine.id}"
                elif state is not EligibilityState.FIT:
                    yield point, f"on ineligible node {machine.id}"
                elif machine.id in demoted:
                    yield point, f"on demoted node {machine.id}"

    def _is_mac_in_use(self, point: Point, outdated: Collection[Machine]) -> bool:
        """Return whether a working outdated node serves a VIP with the same virtual MAC."""
        name, datum = point
        system = self._prevailing.systems[name]
        mac = virtual_mac(system, datum) if system.provider else None
        return mac is not None and any(
            held in system.points and virtual_mac(system, held) == mac
            for machine in outdated
            if machine.eligibility_state(name) < EligibilityState.FAILING
            for held in machine.held(name)
        )

    def _awaits_absent_holder(self, point: Point, side: Collection[Machine]) -> bool:
        """Return whether a node waits for an absent peer, and is right to do so.

        The peer must have had the resource without a lease shortly before it was last heard.
        """
        wanted = resources(self._prevailing.systems[point[0]], point[1])
        return any(
            self.unleased.any_since(
                self.world[id], wanted, self._last_together(machine.id, id) - CALM
            )
            for machine in side
            for id in machine.beliefs.awaited_holders(point)
            if not machine.beliefs.state(id).present
        )

    def _last_together(self, *ids: str) -> float:
        """Return when some machines were last part of the same quorum; 0 if never."""
        return max((at for side, at in self._sides.items() if side.issuperset(ids)), default=0.0)

    def _has_former_name(self, point: Point, outdated: Collection[Machine]) -> bool:
        """Return whether a healthy outdated node serves part of a data point under an old name."""
        return any(
            machine.eligibility_state(name) < EligibilityState.FAILING
            for machine in outdated
            for name in self._systems_with_resource(machine, point)
        )

    def _systems_with_resource(self, machine: Machine, point: Point) -> set[str]:
        """Return the systems in which a machine serves part of a data point, under any name."""
        wanted = resources(self._prevailing.systems[point[0]], point[1])
        return {
            name
            for name, datum in machine.resources.served
            if not wanted.isdisjoint(resources(self.truth.configs.system(machine, name), datum))
        }

    def _is_in_conflict(self, point: Point, side: Collection[Machine]) -> bool:
        """Return whether `on_conflict` blocks an address because a host already has it.

        That can be any machine of the cluster, under any name, or a foreign host.
        """
        addressing = self._prevailing.systems[point[0]].addressing
        if addressing is None or addressing.on_conflict != "wait":
            return False
        foreign_hosts = self.world.foreign_hosts
        machines = self.world.machines.values()
        if any(self._systems_with_resource(other, point) for other in machines):
            return True
        return any(
            address.ip in foreign_hosts
            for machine in side
            for address in machine.placement.addresses_of(point)
        )

    def _answers_from_outside(self, point: Point, side: Collection[Machine]) -> bool:
        """Return whether a running node serves a VIP on a LAN that works, while gossip does not."""
        network = self.world.network
        return network.lans is not None and any(
            network.passes_frames(address.interface, owner.address, machine.address)
            for owner in self.truth.running()
            if point in owner.resources.served
            for address in owner.placement.addresses_of(point)
            for machine in side
        )

    def _side(self) -> Collection[Machine]:
        """Return the machines of the quorum side once they see every other node as down.

        The result is empty until then. A node that too few of them list cannot be voted down, and
        is not awaited.
        """
        machines = self.world.machines
        ids = self.truth.quorum_side()
        side = [machines[id] for id in ids]
        others = {*machines, *self.world.base.servers} - set(ids)
        awaits_verdict = any(
            machine.beliefs.state(other).present
            and self.truth.can_declare_down(machine.id, other, ids)
            for machine in side
            if machine.id not in self.truth.slow.lagging
            for other in others
        )
        return [] if awaits_verdict else side

    def _is_hindered(self, side: Collection[Machine], system: System) -> bool:
        """Return whether a fault keeps a system's servers or lease voters from working."""
        servers = [machine for machine in side if system.name in machine.config.me.systems]
        if any(self._impaired(machine, system) for machine in servers):
            return True
        if system.stop_needs_lease and _needs_exiting_voter(side, system):
            return True
        return system.exclusive and any(map(_cannot_vote, side))

    def _can_serve(self, side: QuorumSide, point: Point) -> bool:
        """Return whether some node must acquire a data point, and nothing excuses it."""
        acquirers = side.acquirers(point)
        excused = [
            machine
            for machine in acquirers
            if self.truth.isolated(machine.id) or side.is_obstructed(machine, point)
        ]
        # If an excused node's placement selects that node, the others may be waiting for it.
        awaits_excused = any(machine.beliefs.wants(point) for machine in excused)
        return len(excused) < len(acquirers) and not awaits_excused

    def _awaits_rollout(self, side: QuorumSide, point: Point, problem: str) -> bool:
        """Return whether a new revision may still be spreading to the outdated nodes."""
        if not (side.outdated and side.newest.revision):
            return False
        name, datum = point
        systems = [machine.config.systems.get(name) for machine in side.outdated]
        is_new = any(system is None or datum not in system.points for system in systems)
        wait = VACANCY if problem == UNSERVED and not is_new else ROLLOUT
        return self.world.now - self._members_changed < wait

    def _impaired(self, machine: Machine, system: System) -> bool:
        """Return whether a machine's hooks, guard or failure detector are impaired."""
        if machine.hindered or machine.faults.slow_hooks or machine.faults.blind:
            return True
        beliefs = machine.beliefs
        if beliefs.has_failures(system.name) or any(
            guard.frozen for guard in machine.processes.guards.values()
        ):
            return True
        hung_if_before = self.world.now - machine.hooks.duration.longest
        return any(
            id == machine.id and point[0] == system.name and beliefs.is_running_hook(point)
            for (id, point), began in self._hooks.items()
            if began < hung_if_before
        )

    def _bound(self, system: System, side: Collection[Machine]) -> float:
        """Return the seconds for which a problem may last."""
        lease = 0.0
        addressing = system.addressing
        if system.exclusive:  # voters keep a grant somewhat longer than the lease
            lease = kept(self._former_leases.lease(system))
        elif addressing is not None and addressing.wait_for_lease:
            lease = addressing.kernel_lease + longest_delay(addressing.kernel_lease)
        # A resource that disappears without notification is detected by the next `verify`.
        verifies = system.verify or system.verify_check or system.units
        detection = system.check_interval if verifies else 0.0
        return self.truth.settling + lease + detection + queueing(system, side)


def _demoted(machines: Collection[Machine], name: str) -> set[str]:
    """Return the IDs of a system's eligible servers whose penalty is above the lowest one."""
    penalties = {
        machine.id: advertised_penalty(machine, name)
        for machine in machines
        if name in machine.config.me.systems
        and machine.eligibility_state(name) is EligibilityState.FIT
        and not machine.leaving
    }
    lowest_penalty = min(penalties.values(), default=0)
    return {id for id, penalty in penalties.items() if penalty > lowest_penalty}


def _doubly_served(machines: Collection[Machine], name: str) -> Iterator[tuple[Point, str]]:
    """Yield each data point on two machines."""
    owners: dict[str, Machine] = {}
    for machine in machines:
        for datum in machine.held(name):
            if datum in owners:
                yield (name, datum), f"on both {owners[datum].id} and {machine.id}"
            owners[datum] = machine


def _is_left_alone(machine: Machine, point: Point) -> bool:
    """Return whether a paused node holds a data point without a VIP, which it need not restore."""
    name, datum = point
    if name not in machine.faults.checks.paused or machine.config.systems[name].provider:
        return False
    return machine.running_node.parts.reconciler.claims().get(name, {}).get(datum) is Phase.HELD


def _points(config: Config) -> dict[str, frozenset[Point]]:
    return {
        name: frozenset((name, datum) for datum in system.points)
        for name, system in config.systems.items()
    }


def _cannot_vote(machine: Machine) -> bool:
    return not (machine.beliefs.can_grant and machine.disk.working)


def _needs_exiting_voter(side: Collection[Machine], system: System) -> bool:
    voters = [machine for machine in side if machine.id in system.voters]
    remaining = [voter for voter in voters if not voter.beliefs.stays_as_voter]
    return len(remaining) < majority(len(system.voters)) <= len(voters)
