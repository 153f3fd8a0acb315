"""Invariants of exclusive systems: at most one machine has a data point, a unit or a VIP.

A `Point` is a system's name and a data point's ID. The scheduled methods return False, which tells
the world's agenda that they have changed nothing.
"""

from __future__ import annotations

from collections import defaultdict
from functools import partial

from flip.base.points import Point
from flip.cluster.leases.lease import DRIFT
from flip.config import System
from flip.guard.takeover import EVICTION
from flip.process.programs.call import HookCall
from flip.simulation.invariants.configurations import resources
from flip.simulation.invariants.fencing import is_fenced
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.services import SimulatedUnit, UnitState
from flip.simulation.world import World

SLACK = 1.0  # seconds allowed for a guard to start and receive its state

_Holding = tuple[str, Point]  # a machine and a data point that it serves


class Exclusive(Invariant):
    """Invariant 6: at most one machine ever holds a data point of an exclusive system.

    A machine holds it from the start of `alive` until `down` ends or the machine goes down. The
    guarantee requires that the owner's machine runs flip or its guard. A data point served while
    neither was running is exempt until the machine stops serving it, or until one of them has run
    long enough for every `down` hook (a restarted owner releases first). The time with two owners
    under this exemption is `unguarded`. For addresses that flip manages itself, the kernel enforces
    the lease and there is no exemption, unless they have a service (`ExclusiveParts`). Nor is there
    one in a fenced system.

    Each machine is judged by its own configuration, and a resource keeps its identity when a change
    renames or regroups it. A data point that a machine held when its system became exclusive there
    is exempt until it is released, or until the node has run for a lease and long enough for every
    `down` hook.

    Each exemption ends by a timer, which carries its start time and does nothing if the recorded
    start has changed since:

    ======================  ==================  =====================  ================
    exemption               holdings in         timer started by       timer calls
    ======================  ==================  =====================  ================
    neither flip nor guard  `_exempt`           `_start_cleanup_time`  `_end_exemption`
    newly exclusive         `_ungranted_since`  `_await_grant`         `_require_grant`
    ======================  ==================  =====================  ================
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # Three indexes of the same holdings: those in exclusive systems. Only `_add` and `_drop`
        # change them.
        self._owners: defaultdict[Point, set[str]] = defaultdict(set)
        self._holdings_of: defaultdict[str, set[_Holding]] = defaultdict(set)  # by resource
        self._resources: dict[_Holding, frozenset[str]] = {}  # the resources of each holding

        # Subsets of those holdings, from which `_drop` removes them too.
        self._kernel_enforced: set[_Holding] = set()  # by address lifetime or fence
        self._exempt: set[_Holding] = set()  # served while neither flip nor its guard ran
        # The holdings from before their system became exclusive, and when their timer started.
        self._ungranted_since: dict[_Holding, float] = {}

        self._guarded_since: dict[
            str, float
        ] = {}  # since when each exempt machine is guarded again
        self._unguarded_since: dict[Point, float] = {}  # the start of each present overlap
        self._unguarded = 0.0  # the seconds of the overlaps that have ended

    def reconfigured(self, machine: Machine) -> None:
        """Follow the machine's data points into and out of exclusive systems."""
        for point in sorted(machine.resources.served):
            system = self.truth.configs.system(machine, point[0])
            if system is None or not system.exclusive:
                self._drop(machine, point)
            elif (machine.id, point) not in self._resources:
                self._add(machine, point, system)
                self._await_grant(machine, point)

    def _await_grant(self, machine: Machine, point: Point) -> None:
        """Exempt a data point that has become exclusive until its node has had time to react."""
        self._ungranted_since[machine.id, point] = since = self.world.now
        system = self._system(machine, point[0])
        allowed = system.lease / (1 - DRIFT) + self._cleanup_time(machine, point[0])
        self.world.schedule(allowed, partial(self._require_grant, machine, point, since))

    def _require_grant(self, machine: Machine, point: Point, since: float) -> bool:
        """End the exemption that `_await_grant` began at `since`, unless it has begun again."""
        if self._ungranted_since.get((machine.id, point)) == since and machine.running:
            if machine.hindered or machine.processes.guards_starve:
                self._await_grant(machine, point)
            else:
                del self._ungranted_since[machine.id, point]
                self._check(point)
        return False

    def _system(self, machine: Machine, name: str) -> System:
        system = self.truth.configs.system(machine, name)
        assert system is not None
        return system

    @property
    def unguarded(self) -> float:
        """The seconds with several owners, of which all but one ran neither flip nor a guard."""
        open_ended = (self.world.now - since for since in self._unguarded_since.values())
        return self._unguarded + sum(open_ended)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Check the owners immediately, not at the end of the step."""
        system = self.truth.configs.system(machine, point[0])
        if not serves:
            self._drop(machine, point)
        elif system is not None and system.exclusive:
            self._add(machine, point, system)
            self._check(point)
            self._check_other_names(machine, point)

    def _add(self, machine: Machine, point: Point, system: System) -> None:
        holding = machine.id, point
        self._owners[point].add(machine.id)
        self._resources[holding] = resources(system, point[1])
        for resource in self._resources[holding]:
            self._holdings_of[resource].add(holding)
        if not system.runs_programs or is_fenced(self.truth, machine, point[0]):
            self._kernel_enforced.add(holding)
        if not self._is_enforced(machine, point):
            self._exempt.add(holding)

    def _drop(self, machine: Machine, point: Point) -> None:
        holding = machine.id, point
        if holding in self._resources:
            self._owners[point].discard(machine.id)
            for resource in self._resources.pop(holding):
                self._holdings_of[resource].discard(holding)
            self._kernel_enforced.discard(holding)
            self._exempt.discard(holding)
            self._ungranted_since.pop(holding, None)
            self._check(point)

    def _check_other_names(self, machine: Machine, point: Point) -> None:
        """Check that no machine holds a new owner's resource under a former or later name.

        A name that the new owner's own configuration gives the resource is left to `_check`.
        """
        for resource in sorted(self._resources[machine.id, point]):
            for id, (name, datum) in sorted(self._holdings_of[resource]):
                system = machine.config.systems.get(name)
                listed = system is not None and datum in system.points
                is_current_name = listed and resource in resources(system, datum)
                if id == machine.id or is_current_name:
                    continue
                if self._has_no_exemption(id, (name, datum)) and self._has_no_exemption(
                    machine.id, point
                ):
                    raise self.violated(
                        f"split brain: {machine.id} holds {point[1]} of {point[0]} while {id} holds"
                        f" it as {datum} of {name}"
                    )

    def process_changed(self, machine: Machine) -> None:
        """Exempt a machine's data points for as long as neither flip nor its guard runs.

        Any process event also restarts the machine's `_await_grant` timers.
        """
        for id, point in list(self._ungranted_since):
            if id == machine.id:
                self._await_grant(machine, point)
        if machine.guarded:
            self._start_cleanup_time(machine)
        else:
            self._exempt_unenforced(machine)

    def _start_cleanup_time(self, machine: Machine) -> None:
        """Schedule the end of the exemptions of a machine that runs flip or a guard again."""
        exempt = {point for id, point in self._exempt if id == machine.id}
        if not exempt or machine.id in self._guarded_since:
            return
        self._guarded_since[machine.id] = since = self.world.now
        for name in {name for name, _ in exempt}:
            end_exemption = partial(self._end_exemption, machine, name, since)
            self.world.schedule(self._cleanup_time(machine, name), end_exemption)

    def _exempt_unenforced(self, machine: Machine) -> None:
        """Exempt the holdings that nothing ends, on a machine with neither flip nor a guard."""
        self._guarded_since.pop(machine.id, None)
        for point in sorted(machine.resources.served):
            if (machine.id, point) in self._resources and not self._is_enforced(machine, point):
                self._exempt.add((machine.id, point))
                self._check(point)

    def _cleanup_time(self, machine: Machine, name: str) -> float:
        """Return the seconds that a guard needs to release everything, by the slowest clock."""
        system = self._system(machine, name)
        rounds = 1 + len(system.data) // system.hook_concurrency
        hooks = 2 * rounds * system.hook_timeout  # a hook of an earlier run may still be running
        # That run's guard must first be evicted if it is starved of CPU.
        eviction = system.hook_timeout + EVICTION
        return (eviction + hooks + SLACK) / (1 - DRIFT) + CALLS * machine.processes.slowness

    def _end_exemption(self, machine: Machine, name: str, since: float) -> bool:
        """End a system's exemption on a machine that has been guarded from `since` until now.

        If a fault hinders its hooks at this moment, the exemption stays.
        """
        if self._guarded_since.get(machine.id) == since and not machine.hindered:
            for point in sorted(machine.resources.served):
                if point[0] == name:
                    self._exempt.discard((machine.id, point))
                    self._check(point)
        return False

    def _is_enforced(self, machine: Machine, point: Point) -> bool:
        """Return whether flip, its guard or the kernel would end a holding with its lease."""
        return machine.guarded or (machine.id, point) in self._kernel_enforced

    def _check(self, point: Point) -> None:
        """Check that at most one owner is not exempt, and measure the exempt overlaps."""
        owners = self._owners[point]
        liable = [id for id in sorted(owners) if self._has_no_exemption(id, point)]
        if len(liable) > 1:
            raise self.violated(
                f"split brain: {' and '.join(liable)} hold {point[1]} of {point[0]}"
            )
        if len(owners) > 1:
            self._unguarded_since.setdefault(point, self.world.now)
        else:
            since = self._unguarded_since.pop(point, self.world.now)
            self._unguarded += self.world.now - since

    def leases(self, id: str, point: Point) -> bool:
        """Return whether a machine serves a data point that needs a lease."""
        return (id, point) in self._resources and (id, point) not in self._ungranted_since

    def binds(self, id: str, point: Point) -> bool:
        """Return whether a machine serves a data point under a lease, and is not exempt."""
        return self.leases(id, point) and self._has_no_exemption(id, point)

    def _has_no_exemption(self, id: str, point: Point) -> bool:
        """Return whether neither exemption applies to a holding."""
        return (id, point) not in self._exempt and (id, point) not in self._ungranted_since


class ExclusiveParts(Invariant):
    """In an exclusive system, a unit never runs on two hosts, and neither does a VIP above one.

    A unit is known by its name, whatever the system, the data point and the other units are called.
    It does not count if an operator has started it, and it has both exemptions of `Exclusive`: a
    host that ran neither flip nor a guard, and a hold from before the system became exclusive. A
    VIP has only the second, because the kernel expires it.
    """

    def __init__(self, world: World, truth: GroundTruth, exclusive: Exclusive) -> None:
        super().__init__(world, truth)
        self._exclusive = exclusive

    def unit_changed(
        self, machine: Machine, unit: SimulatedUnit, point: Point | None, call: HookCall | None
    ) -> None:
        """Check the other hosts when flip starts a unit."""
        if call is None or unit.state is not UnitState.ACTIVATING:
            return
        hosts = [
            host.id
            for host in self.world.machines.values()
            if self._runs_without_exemption(host, unit.name)
        ]
        if len(hosts) > 1:
            raise self.violated(f"split brain: {' and '.join(hosts)} run {unit.name}")

    def _runs_without_exemption(self, host: Machine, unit: str) -> bool:
        point = host.services[unit].point  # None unless flip has started the unit
        return point is not None and self._exclusive.binds(host.id, point)

    def addressed_changed(self, machine: Machine, point: Point, has: bool) -> None:
        """Check the other hosts when a VIP comes up above a service."""
        if has and machine.services.of(point):
            hosts = [
                host.id
                for host in self.world.machines.values()
                if point in host.resources.addressed
                and not host.placement.gone(point)
                and self._exclusive.leases(host.id, point)
            ]
            if len(hosts) > 1:
                raise self.violated(f"split brain: {' and '.join(hosts)} have {point[1]}")
