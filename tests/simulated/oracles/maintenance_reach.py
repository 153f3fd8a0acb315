"""Measures which features of planned work a run reaches, from the state of its machines.

A command that is refused, or a fault that comes too early or too late, does not count, whatever the
schedule intended.
"""

from __future__ import annotations

import enum
from collections.abc import Iterator
from dataclasses import replace

from flip.base.points import Point
from flip.cluster.wire.claims import Phase
from flip.config import Config, System
from flip.process.programs.call import HookCall
from flip.simulation.invariants.disabled import is_disabled
from flip.simulation.invariants.truth import PACE
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.services import SimulatedUnit, UnitState
from flip.simulation.world import World
from tests.simulated.oracles.exits import awaits_peer

STAY = 0.5  # seconds of waiting from which a voter counts as having stayed


class Reached(enum.StrEnum):
    """What a run can reach, in the words and the order of the campaign's report."""

    DISABLED = "disable: a running service was stopped"
    BOOTED_DISABLED = "disable: a node started meanwhile"
    CHANGED_DISABLED = "disable: a change or removal was applied meanwhile"
    ENABLED = "disable: the service ran again after enable"
    NO_MAJORITY = "shutdown: at least half of the nodes were gone in order"
    ALL_GONE = "shutdown: all nodes were gone in order"
    STAYED = "shutdown: a voter stayed for a peer's stop"
    RETURNED = "shutdown: the service ran again afterwards"
    STARTED_UNDER_VIP = "vip_first: a service started under its VIP"
    STOPPED_UNDER_VIP = "vip_first: a service stopped under its VIP"
    VIP_WENT_EARLY = "vip_first: a node removed a VIP before its service had stopped"
    HOLD = "an exclusive service ran with hold"
    CHANGE = "a setting was changed, or something was added"
    REMOVED_SERVER = "a server was removed, from the cluster or from a system"
    REMOVED_POINT = "a data point was removed"
    REMOVED_SYSTEM = "a system was removed"
    ALL_THREE = "all three: stopped by disable, a voter stayed, started under its VIP"
    WITH_HOLD = "all three, with hold"
    WITH_CHANGE = "all three, with a change"
    WITH_REMOVAL = "all three, with a removal"
    WITH_EVERYTHING = "all three, with hold, a change and a removal"


_THREE = {Reached.DISABLED, Reached.STAYED, Reached.STARTED_UNDER_VIP}
_COMPANIONS = {
    Reached.WITH_HOLD: {Reached.HOLD},
    Reached.WITH_CHANGE: {Reached.CHANGE},
    Reached.WITH_REMOVAL: {Reached.REMOVED_SERVER, Reached.REMOVED_POINT, Reached.REMOVED_SYSTEM},
}


class MaintenanceReach(WorldObserver):
    """Observes one world from its start."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._seen: set[Reached] = set()
        self._newest = world.base  # the latest revision that any machine has run
        self._waiting_since: dict[Machine, float] = {}  # the voters that stay
        self._next = 0.0  # when to look for those next
        world.observe(self)

    @property
    def features(self) -> set[Reached]:
        """What the run has reached so far, including the combinations."""
        seen = self._seen
        if not seen >= _THREE:
            return set(seen)
        combined = {name for name, any_of in _COMPANIONS.items() if seen & any_of}
        if combined == _COMPANIONS.keys():
            combined.add(Reached.WITH_EVERYTHING)
        return seen | combined | {Reached.ALL_THREE}

    def unit_changed(
        self, machine: Machine, unit: SimulatedUnit, point: Point | None, call: HookCall | None
    ) -> None:
        """Record the circumstances in which a service starts or stops."""
        if point is None or (system := machine.config.systems.get(point[0])) is None:
            return
        under_vip = system.vip_first and point in machine.resources.addressed
        if unit.state is UnitState.ACTIVATING:
            # A repair runs under the VIP in either order.
            acquires = machine.node is not None and machine.beliefs.claim(point) is Phase.TAKING
            self._note(Reached.STARTED_UNDER_VIP, under_vip and acquires)
        elif unit.works:
            self._note(Reached.HOLD, system.exclusive and system.on_isolation == "hold")
            self._note(Reached.ENABLED, Reached.DISABLED in self._seen and not system.disabled)
            self._note(Reached.RETURNED, Reached.NO_MAJORITY in self._seen)
        elif unit.state is UnitState.DEACTIVATING:
            is_first = all(other.works for other in machine.services.of(point) if other is not unit)
            is_first = is_first and unit.stack[-1:] == (unit.name,)
            self._note(Reached.DISABLED, system.disabled and is_first and not machine.leaving)
        elif unit.state is UnitState.INACTIVE:
            self._note(Reached.STOPPED_UNDER_VIP, under_vip and not machine.services.of(point))

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Record the removal of a VIP ahead of its service."""
        point = call.system, call.datum
        system = machine.config.systems.get(call.system)
        if system is not None and system.vip_first and call.event == "down" and call.hook.provided:
            is_early = point in machine.resources.addressed and bool(machine.services.of(point))
            self._note(Reached.VIP_WENT_EARLY, is_early)

    def process_changed(self, machine: Machine) -> None:
        """Record a start, or how many nodes are gone."""
        if machine.node is not None:
            disabled = any(is_disabled(machine, name) for name in machine.config.me.systems)
            self._note(Reached.BOOTED_DISABLED, disabled and machine.started_at == self._world.now)
        elif machine.shutdown_time is not None:
            members = [host for host in self._world.machines.values() if not host.retired]
            gone = sum(host.shutdown_time is not None for host in members)
            self._note(Reached.NO_MAJORITY, 2 * gone >= len(members))
            self._note(Reached.ALL_GONE, gone == len(members))

    def reconfigured(self, machine: Machine) -> None:
        """Record what a new revision changes."""
        before = self._newest
        if machine.config.revision > before.revision:
            self._newest = machine.config
            differences = set(_differences(before, machine.config))
            self._seen |= differences
            was_disabled = any(system.disabled for system in before.systems.values())
            self._note(Reached.CHANGED_DISABLED, was_disabled and bool(differences))

    def stepped(self, now: float) -> None:
        """Look periodically for a voter that has nothing left to do but to vote."""
        if now < self._next:
            return
        self._next = now + PACE
        self._waiting_since = {
            machine: self._waiting_since.get(machine, now)
            for machine in self._world.machines.values()
            if machine.leaving and machine.running and awaits_peer(self._world, machine)
        }
        self._note(Reached.STAYED, now - min(self._waiting_since.values(), default=now) >= STAY)

    def _note(self, feature: Reached, is_reached: bool) -> None:
        if is_reached:
            self._seen.add(feature)


def _differences(before: Config, after: Config) -> Iterator[Reached]:
    """Yield the kinds of removal between two revisions, or else `CHANGE` if a system differs."""
    removals = list(_removals(before, after))
    yield from removals
    differs = _settings(before) != _settings(after) or len(after.servers) > len(before.servers)
    if differs and not removals:
        yield Reached.CHANGE


def _removals(before: Config, after: Config) -> Iterator[Reached]:
    if len(after.servers) < len(before.servers):
        yield Reached.REMOVED_SERVER
    if len(after.systems) < len(before.systems):
        yield Reached.REMOVED_SYSTEM
    for name in before.systems.keys() & after.systems.keys():
        if len(after.servers_of(name)) < len(before.servers_of(name)):
            yield Reached.REMOVED_SERVER
        if len(after.systems[name].data) < len(before.systems[name].data):
            yield Reached.REMOVED_POINT


def _settings(config: Config) -> list[System]:
    """Return the systems without `disabled`, and without what flip changes on its own."""
    return [
        replace(system, disabled=False, homes={}, fenced=frozenset(), voters=())
        for system in config.systems.values()
    ]
