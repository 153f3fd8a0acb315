"""Invariant 3: what is so when faults have stopped for long enough."""

from __future__ import annotations

import math
from collections.abc import Iterator

from flip.allocation import plan
from flip.allocation.plan import Plan
from flip.allocation.topology import TOPOLOGIES
from flip.exclusive.lease import kept
from flip.membership.roster import State
from flip.reconciler.cluster_view import candidates
from flip.simulation.invariants.owners import Neighbours
from flip.simulation.invariants.state_hooks import state_hook_mismatches
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import Violation, World
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState


class Convergence:
    """Whether all is as it must be when all processes run and no fault lasts.

    Every data point is served, whole, by the machines that the topology names and by no
    other, by what the servers say of themselves: that they are fit, or wait for an operator
    (`failback` "manual", or they could not hold what they were given). The neighbours of a
    single owner send to it (R6); what a node claims it holds, and that is what its machine
    serves; the digests of all nodes agree; every member is alive to every other. And nobody
    will act by itself yet: no hook runs or, having failed, waits for another try, nobody keeps
    out of something for a time, and every voter may speak.
    """

    def __init__(self, world: World, neighbours: Neighbours) -> None:
        self._world = world
        self._neighbours = neighbours
        self._plans: dict[object, Plan] = {}

    def reached(self) -> bool:
        """Whether nothing is left to say; asked after every step, so it gives up early."""
        return next(self.missing(), None) is None

    def missing(self) -> Iterator[str]:
        """What is not yet as it must be, in words; the cheapest questions come first."""
        machines, base = self._world.machines, self._world.base
        nodes = {id: machines[id].node for id in base.servers}
        digests = {node.parts.membership.roster.digest for node in nodes.values() if node}
        if len(digests) > 1:
            yield "the digests differ"
        if self._world.changing:
            yield "not all go by the last change"
        yield from (f"{id} does not run" for id, node in nodes.items() if node is None)
        division = self._division()
        for system, shares in division.items():
            for id, due in shares.items():
                served = machines[id].held(system)
                if served != set(due):
                    yield f"{id} serves {sorted(served)} of {system} in place of {sorted(due)}"
                for datum in served:
                    if not machines[id].whole((system, datum)):
                        yield f"{id} serves a part of {datum} of {system}"
        yield from self._astray(division)
        for machine in machines.values():
            if machine.node is not None:
                yield from _untrue(machine)
                yield from _doubts(machine)
                yield from _pending(machine)
        yield from state_hook_mismatches(self._world)

    def _division(self) -> Plan:
        """What the topologies name, by what each node says of how well it can serve."""
        base, machines = self._world.base, self._world.machines
        unavailable = []
        for name, system in base.systems.items():
            servers = base.servers_of(name)
            standings = {id: machines[id].standing(name) for id in servers}
            chosen = candidates(standings, system.all_unfit).servers
            unavailable.append((name, tuple(id for id in servers if id not in chosen)))
        key = base.digest, tuple(unavailable)
        if key not in self._plans:
            self._plans[key] = plan(base, dict(unavailable))
        return self._plans[key]

    def _astray(self, division: Plan) -> Iterator[str]:
        for system, shares in division.items():
            if TOPOLOGIES[self._world.base.systems[system].type].single_owner:
                for id, due in shares.items():
                    for datum in due:
                        there = self._neighbours.pointing.get((system, datum))
                        if there != id:
                            looked = f"the neighbours look for {datum} of {system} at {there}"
                            yield f"{looked}, not at {id}"

    def violated(self, cause: AssertionError | None) -> Violation:
        """The error when it was not reached in time, or (`cause` None) did not last.

        What broke another rule meanwhile stays that.
        """
        if isinstance(cause, Violation) and cause.invariant != "awaited":
            return cause
        when = "it did not stay well" if cause is None else "all is not well in time"
        return self._world.violation(f"{when}: {'; '.join(self.missing())}", "Convergence")


class ConvergenceLimit:
    """For how long rest may be waited for, once nobody waits for anything by itself.

    `GroundTruth.settling`, and a lease where systems are exclusive: nobody releases the grants of a
    node that lost its disk.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        self._world = world
        self._truth = truth
        self._waited = self._looked = world.now

    def over(self) -> bool:
        """Whether that has passed; to be asked after every step, it looks now and then."""
        world = self._world
        if world.now < self._looked + PACE:
            return False
        self._looked = world.now
        pending = (next(_pending(one), None) for one in world.machines.values() if one.node)
        if world.administered or any(pending):
            self._waited = world.now
        systems = world.base.systems.values()
        lease = max((kept(system.lease) for system in systems if system.exclusive), default=0.0)
        return world.now - self._waited > self._truth.settling + lease


def _untrue(machine: Machine) -> Iterator[str]:
    for system, claims in machine.running_node.parts.membership.own.claims.items():
        for datum, phase in claims.items():
            if phase is not Phase.HELD or (system, datum) not in machine.served:
                yield f"{machine.id} claims {datum} of {system} ({phase.name})"


def _doubts(machine: Machine) -> Iterator[str]:
    roster = machine.running_node.parts.membership.roster
    for id in roster.others:
        if roster.state(id) is not State.ALIVE:
            yield f"{id} is {roster.state(id).value} at {machine.id}"


def _pending(machine: Machine) -> Iterator[str]:
    parts = machine.running_node.parts
    eligibility = parts.reconciler.eligibility
    out = {name for name, one in parts.reconciler.systems.items() if one.quarantine.lasts}
    for system in eligibility.ineligible:
        known = machine.config.systems.get(system)
        waits_for_good = known is not None and known.failback == math.inf
        if waits_for_good and machine.standing(system) is EligibilityState.RETURNED:
            continue
        if system in out and machine.standing(system) is EligibilityState.FAILING:
            continue
        yield f"{machine.id} is ineligible for {system}: {eligibility.reasons(system)}"
    for system in machine.config.me.systems:
        if machine.standing(system) is not eligibility.standing(system):
            yield f"{machine.id} has yet to say how well it can serve {system}"
    for reconciler in parts.reconciler.systems.values():
        for datum, error in reconciler.failures().items():
            if reconciler.system.name not in out or datum in reconciler.holdings:
                yield f"{machine.id}: {datum}: {error}"
        for datum, holding in reconciler.holdings.items():
            if holding.running is not None:
                yield f"{machine.id} runs {holding.running} for {datum}"
    if parts.reconciler.orphaned.busy:
        yield f"{machine.id} lets go of what an older configuration left"
    if not parts.state_hooks.idle:
        yield f"{machine.id} has state hooks to run"
    if parts.silence.alarm:
        yield f"{machine.id}: {parts.silence.alarm}"
