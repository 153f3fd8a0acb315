"""The invariants of services that fail under their owner's load (R14).

`FailureDetected` has the third: a refusal or any other answer makes a node unhealthy in the usual
time, also during a stay.
"""

from __future__ import annotations

import math
from collections import Counter
from functools import partial

from flip.base.points import Point
from flip.cluster.membership.member import Change
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.overloads import RELIEF, Overload, overload_of
from flip.config import System
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.health import hangs, is_silent
from flip.simulation.invariants.bounds import SLACK, diagnosis_bound
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World

_NodeSystem = tuple[str, str]  # a node's ID and a system's name


def _gets_no_answer(machine: Machine, system: System) -> bool:
    name = system.name
    checks = system.checks
    return any(hangs(machine, name, check) or is_silent(machine, name, check) for check in checks)


class StayJustified(Invariant):
    """A node begins to stay only if a move has failed to help, and stays for a limited time.

    Both it and a peer must have served the system with a service that gave no answer, and it must
    have released the system since. No stay lasts longer than `RELIEF` and one diagnosis, unless the
    node is paused or does not run meanwhile. A system with a role check never stays. A system that
    a change has added is exempt, because it may continue the history of a different one.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._first_systems = frozenset(world.base.systems)
        self._failed_as_owner: set[_NodeSystem] = set()
        self._released: set[_NodeSystem] = set()  # after such a failure
        self._stays: dict[_NodeSystem, float] = {}  # since when, or since the last interruption

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Look at the services before and after the fault takes effect."""
        self._note_failures()
        self.world.schedule(0.0, self._note_failures)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Record the failures and releases of owners."""
        name, _ = point
        if serves:
            self._note_failure(machine, name)
        elif (machine.id, name) in self._failed_as_owner:
            self._released.add((machine.id, name))

    def _note_failures(self) -> bool:
        for machine in self.world.machines.values():
            faults = machine.faults.checks
            if faults.hangs or faults.silent or faults.overloaded:
                for name in {name for name, _ in machine.resources.served}:
                    self._note_failure(machine, name)
        return False

    def _note_failure(self, machine: Machine, name: str) -> None:
        system = machine.config.systems.get(name)
        if system is not None and _gets_no_answer(machine, system):
            self._failed_as_owner.add((machine.id, name))

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Judge each stay that a node begins to advertise."""
        record = change.record
        if change.member != machine.id or record is None or not (record.overloads or self._stays):
            return
        for name in machine.config.me.systems:
            if overload_of(record, name) is not Overload.STAYING:
                self._stays.pop((machine.id, name), None)
            elif (machine.id, name) not in self._stays:
                self._judge_beginning(machine, name)
                self._limit(machine, name)

    def _judge_beginning(self, machine: Machine, name: str) -> None:
        if machine.config.systems[name].role_check:
            raise self.violated(f"{machine.id} stays in {name}, which has a role check")
        if name not in self._first_systems:
            return
        if (machine.id, name) not in self._released:
            raise self.violated(f"{machine.id} stays in {name}, although it has never moved")
        if not any(id != machine.id and system == name for id, system in self._failed_as_owner):
            raise self.violated(f"{machine.id} stays in {name}, although no peer has failed")

    def process_changed(self, machine: Machine) -> None:
        """Restart the limits, because a node that does not run ends no stay."""
        for id, name in list(self._stays):
            if id == machine.id and name in machine.config.me.systems:
                self._limit(machine, name)

    def pause_changed(self, machine: Machine) -> None:
        """Restart the limits, because nothing changes during a pause."""
        self.process_changed(machine)

    def _limit(self, machine: Machine, name: str) -> None:
        began = self._stays[machine.id, name] = self.world.now
        diagnosis = max(map(diagnosis_bound, machine.config.systems[name].checks), default=SLACK)
        limit = (RELIEF + diagnosis) / (1 + min(machine.drift, 0.0))
        self.world.schedule(limit, partial(self._verify_end, machine, name, began))

    def _verify_end(self, machine: Machine, name: str, began: float) -> bool:
        is_active = machine.running and name in machine.config.me.systems
        is_same_stay = self._stays.get((machine.id, name)) == began
        if is_same_stay and is_active and name not in machine.faults.checks.paused:
            raise self.violated(f"{machine.id} has stayed in {name} for over {RELIEF:.0f} s")
        return False


class FutileMovesStop(Invariant):
    """While every server is overloaded, each gets a data point at most once within `RELIEF`.

    The count begins if the overload is the first fault, and all nodes are eligible. Any other
    fault, and any change of a process or the configuration, ends it. A shard gets one further move,
    because the recovered nodes take their shares back. A system with `"all_unfit"` other than
    "stay" is exempt, because that asks for moves while no node is healthy.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._began = -math.inf
        self._has_had_fault = False
        self._acquisitions: Counter[tuple[str, Point]] = Counter()

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Begin to count with an overload that meets no other fault, and stop with any other."""
        is_overload = began and fault.kind == "overload-check"
        self._began = self.world.now if is_overload and self._is_undisturbed() else -math.inf
        self._acquisitions.clear()
        self._has_had_fault = True

    def process_changed(self, machine: Machine) -> None:
        """End the count."""
        self._began = -math.inf

    def reconfigured(self, machine: Machine) -> None:
        """End the count."""
        self._began = -math.inf

    def _is_undisturbed(self) -> bool:
        machines = self.world.machines.values()
        return not self._has_had_fault and all(
            machine.running
            and all(
                machine.eligibility_state(name) is EligibilityState.FIT
                for name in machine.config.me.systems
            )
            for machine in machines
        )

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Count an acquisition."""
        name, datum = point
        if not serves or self.world.now >= self._began + RELIEF or not self._is_futile(name):
            return
        self._acquisitions[machine.id, point] += 1
        allowed = 1 if self.world.base.systems[name].type == "failover" else 2
        if self._acquisitions[machine.id, point] > allowed:
            raise self.violated(f"{machine.id} acquires {datum} again, although that cures nothing")

    def _is_futile(self, name: str) -> bool:
        system = self.world.base.systems.get(name)
        if system is None or system.role_check or system.type == "replicate":
            return False
        servers = (self.world[id] for id in self.world.base.servers_of(name))
        is_overloaded = all(name in server.faults.checks.overloaded for server in servers)
        return is_overloaded and system.all_unfit == "stay"
