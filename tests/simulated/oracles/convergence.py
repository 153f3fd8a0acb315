"""Invariant 3: the state that a cluster must reach after all faults have ended."""

from __future__ import annotations

from collections.abc import Iterator

from flip.allocation import plan
from flip.allocation.plan import Plan
from flip.allocation.topology import TOPOLOGIES
from flip.base.alarms import AlarmCode
from flip.cluster.candidates import candidates
from flip.cluster.leases.lease import kept
from flip.cluster.membership.member import State
from flip.cluster.wire.claims import Phase
from flip.config import System
from flip.simulation.health import advertised_penalty
from flip.simulation.invariants.cloud_truth import cloud_systems
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import Violation, World
from tests.simulated.oracles.former_leases import FormerLeases
from tests.simulated.oracles.neighbours import Neighbours
from tests.simulated.oracles.true_health import lacks_device, misjudged_penalty, misjudged_role

_DIGESTS_DIFFER = "the membership digests differ"


class Convergence:
    """The conditions that must hold once all processes run and no fault is active.

    - Every data point is fully served by exactly the machines that the topology selects, given the
      eligibility states that the nodes advertise. A node is either eligible or waiting for an
      operator (`failback` is "manual", or it could not hold what was assigned to it). No machine
      serves a disabled system.
    - Every node advertises the penalties of exactly the checks that fail.
    - The neighbours send a single-owner data point's traffic to its owner (R6). So does its cloud,
      unless the owner reports that it withholds a repair, and no address lingers.
    - Every claim is in the held phase and matches what the machine serves.
    - All membership digests agree, and every node sees every peer as alive.
    - No automatic action is pending: no hook is running or waiting for a retry, no node is
      temporarily ineligible, and no lease voter is in hold-down.
    """

    def __init__(self, world: World, neighbours: Neighbours) -> None:
        self._world = world
        self._neighbours = neighbours
        self._plans: dict[object, Plan] = {}  # a cache, by digest and unavailable servers
        self._busy: str | None = None  # the ID of the last machine that had a pending action

    def reached(self) -> bool:
        """Return whether all conditions hold; stop early, because this runs after every step."""
        busy = None if self._busy is None else self._world.machines[self._busy]
        if busy is not None and busy.node is not None and any(_pending(busy)):
            return False  # a long wait, such as a hold-down, lasts for many steps
        self._busy = None
        return next(self.missing(), None) is None

    def lacks_only_gossip(self) -> bool:
        """Return whether all conditions hold, except that the membership digests differ."""
        return list(self.missing()) == [_DIGESTS_DIFFER]

    def missing(self) -> Iterator[str]:
        """Describe each unmet condition, checking the cheapest first."""
        machines = self._world.machines
        base = self._world.base
        stopped = [id for id in base.servers if machines[id].node is None]
        digests = {machines[id].beliefs.digest for id in base.servers if id not in stopped}
        if len(digests) > 1:
            yield _DIGESTS_DIFFER
        if self._world.changing:
            yield "the last configuration change is not active on all nodes"
        yield from (f"{id} is not running" for id in stopped)
        placement = self._placement()
        for system, shares in placement.items():
            for id, assigned in shares.items():
                served = machines[id].held(system)
                if served != set(assigned):
                    yield f"{id} serves {sorted(served)} of {system} instead of {sorted(assigned)}"
                for datum in served:
                    if not machines[id].resources.whole((system, datum)):
                        yield f"{id} serves only part of {datum} of {system}"
        yield from self._misdirected(placement)
        yield from self._unfinished_work()
        yield from state_hook_mismatches(self._world)

    def _unfinished_work(self) -> Iterator[str]:
        """Describe what the running nodes have yet to do or to learn."""
        for id, machine in self._world.machines.items():
            if machine.node is not None:
                yield from _false_claims(machine)
                yield from _suspicions(machine)
                for action in _pending(machine):
                    self._busy = id
                    yield action

    def _placement(self) -> Plan:
        """Return the expected placement, given the eligibility states that nodes advertise."""
        base = self._world.base
        machines = self._world.machines
        unavailable = []
        for name, system in base.systems.items():
            servers = base.servers_of(name)
            states = {id: machines[id].eligibility_state(name) for id in servers}
            penalties = {id: advertised_penalty(machines[id], name) for id in servers}
            chosen = (
                () if system.disabled else candidates(states, system.all_unfit, penalties).servers
            )
            unavailable.append((name, tuple(id for id in servers if id not in chosen)))
        key = base.digest, tuple(unavailable)
        if key not in self._plans:
            self._plans[key] = plan(base, dict(unavailable))
        return self._plans[key]

    def _misdirected(self, placement: Plan) -> Iterator[str]:
        """Describe each data point whose traffic does not go to its only owner."""
        for system, shares in placement.items():
            settings = self._world.base.systems[system]
            has_traffic = settings.provider is not None or not settings.units
            if has_traffic and not settings.cloud and TOPOLOGIES[settings.type].single_owner:
                for id, assigned in shares.items():
                    for datum in assigned:
                        target = self._neighbours.pointing.get((system, datum))
                        if target != id:
                            route = f"traffic for {datum} of {system} goes to {target}"
                            yield f"{route} instead of {id}"

    def violated(self, cause: AssertionError | None) -> Violation:
        """Return the violation for not converging in time, or not staying so if `cause` is None.

        If `cause` is a violation of a different invariant, it is returned unchanged.
        """
        # `World.run_until` reports its own timeout as a violation of "awaited".
        if isinstance(cause, Violation) and cause.invariant != "awaited":
            return cause
        when = "the cluster diverged again" if cause is None else "no convergence in time"
        return self._world.violation(f"{when}: {'; '.join(self.missing())}", "Convergence")


class ConvergenceLimit:
    """The time limit for convergence, counted from when no node has a pending action.

    The limit is `GroundTruth.settling`, plus one lease if any system is exclusive, because the
    grants of a node that lost its disk are never released and must expire.
    """

    def __init__(self, world: World, truth: GroundTruth, former_leases: FormerLeases) -> None:
        self._former_leases = former_leases
        self._world = world
        self._truth = truth
        self._pending_at = world.now  # when a node or the operator last had something to do
        self._checked = world.now

    def over(self) -> bool:
        """Return whether the limit has passed; call after every step, it checks periodically."""
        world = self._world
        if world.now < self._checked + PACE:
            return False
        self._checked = world.now
        pending = (
            next(_pending(machine), None) for machine in world.machines.values() if machine.node
        )
        if world.administered or any(pending):
            self._pending_at = world.now
        systems = world.base.systems.values()
        leases = (self._former_leases.lease(system) for system in systems if system.exclusive)
        lease = kept(max(leases, default=0.0))
        return world.now - self._pending_at > self._truth.settling + lease


def _false_claims(machine: Machine) -> Iterator[str]:
    for system, claims in machine.beliefs.claims.items():
        for datum, phase in claims.items():
            if phase is not Phase.HELD or (system, datum) not in machine.resources.served:
                yield f"{machine.id} claims {datum} of {system} ({phase.name})"


def _suspicions(machine: Machine) -> Iterator[str]:
    beliefs = machine.beliefs
    if not beliefs.ready:
        yield f"{machine.id} is not ready"
    for id in beliefs.peers:
        if beliefs.state(id) is not State.ALIVE:
            yield f"{machine.id} sees {id} as {beliefs.state(id).value}"


def _pending(machine: Machine) -> Iterator[str]:
    """Describe each action that a running node has yet to take of its own accord."""
    yield from machine.beliefs.pending_actions()
    yield from _pending_routes(machine)
    if machine.services.units:
        for name, claims in machine.beliefs.claims.items():
            for datum, phase in claims.items():
                if phase is Phase.HELD and not machine.resources.service_is_whole((name, datum)):
                    yield f"{machine.id} has yet to restart {datum}"  # see `ServiceRestarted`
    for system in machine.config.me.systems:
        if lacks_device(machine, system) and machine.watchdog.defect is None:
            yield f"{machine.id} has not found its watchdog device"
        if problem := misjudged_penalty(machine, system) or misjudged_role(machine, system):
            yield problem


def _pending_routes(machine: Machine) -> Iterator[str]:
    """Describe what a cloud has yet to do; `RouteRestored` and `LingersBriefly` limit the time."""
    if machine.resources.lingering:
        yield f"{machine.id} still has {sorted(machine.resources.lingering)}"
    for system in cloud_systems(machine):
        if machine.world.now <= machine.world.cloud.quiet_at:
            yield "the cloud has yet to carry out an assignment"
        if machine.world.now <= machine.world.cloud.answered_at:
            yield "the cloud has yet to answer a slow call"
        if machine.beliefs.has_alarm(AlarmCode.CLOUD_API_FAILED, system.name):
            yield f"{machine.id} has yet to notice that the API works"
        if not machine.beliefs.has_alarm(AlarmCode.CLOUD_REPAIR_WITHHELD, system.name):
            doubted = machine.beliefs.points_without_route()
            for datum in sorted(machine.held(system.name)):
                if (
                    not machine.resources.is_routed((system.name, datum))
                    or (system.name, datum) in doubted
                ):
                    yield f"{machine.id} has yet to have {datum} routed"


class UnpairedCalls(WorldObserver):
    """Forgets the last call for a resource that was released while its system lacked a hook.

    Otherwise `state_hook_mismatches` would require an `on_release` that did not exist then.
    """

    def __init__(self, truth: GroundTruth) -> None:
        self._truth = truth

    def reconfigured(self, machine: Machine) -> None:
        """Forget the calls for released resources of systems that lacked a state hook until now."""
        systems = self._truth.configs.previous(machine).systems
        unpaired = {name for name, system in systems.items() if not _is_paired(system)}
        for resource in machine.hooks.state_calls.keys() - set(_served(machine)):
            if resource[0] in unpaired:
                del machine.hooks.state_calls[resource]


def state_hook_mismatches(world: World) -> Iterator[str]:
    """Describe each mismatch between the state hook calls and what a converged cluster serves.

    On every running machine, exactly the served resources have a successful `on_acquire` as their
    last call, and any other resource that was ever called has a successful `on_release`. Across the
    cluster, the last `on_acquire` of a resource with a single owner is the owner's.
    """
    for machine in world.machines.values():
        if machine.node is None:
            continue
        served = set(_served(machine))
        called = _called_resources(machine)
        for resource in sorted(served.union(called)):
            last = machine.hooks.state_calls.get(resource)
            if last != ("acquire" if resource in served else "release"):
                verb = "serves" if resource in served else "does not serve"
                yield f"{machine.id} {verb} {resource}, but its last state hook call is {last}"
        for resource in sorted(served):
            caller = world.last_acquirer.get(resource)
            single = TOPOLOGIES[machine.config.systems[resource[0]].type].single_owner
            if single and caller != machine.id:
                yield f"{machine.id} serves {resource}, but {caller} ran on_acquire last"


def _called_resources(machine: Machine) -> Iterator[tuple[str, str]]:
    """Return the (system, member) pairs whose last state hook call is subject to the rule."""
    systems = machine.config.systems
    unpaired = {name for name, system in systems.items() if not _is_paired(system)}
    called = ((name, member) for name, member in machine.hooks.state_calls if name not in unpaired)
    if machine.disks_lost:  # without its journal, a node knows only what is still configured
        return (resource for resource in called if _is_configured(machine, *resource))
    return called


def _is_paired(system: System) -> bool:
    """Return whether a system has both state hooks, so that the last call shows the state."""
    return bool(system.on_acquire and system.on_release)


def _is_configured(machine: Machine, name: str, member: str) -> bool:
    system = machine.config.systems.get(name)
    return system is not None and any(member in point.members for point in system.points.values())


def _served(machine: Machine) -> Iterator[tuple[str, str]]:
    """Yield the (system, member) pairs that a machine serves in systems with both state hooks."""
    for name, datum in machine.resources.served:
        system = machine.config.systems.get(name)
        if system is not None and _is_paired(system) and datum in system.points:
            yield from ((name, member) for member in system.points[datum].members)
