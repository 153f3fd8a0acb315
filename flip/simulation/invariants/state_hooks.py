"""The invariant of `on_acquire` and `on_release`: the last call matches what a machine serves."""

from __future__ import annotations

from collections.abc import Iterator

from flip.allocation.topology import TOPOLOGIES
from flip.config import System
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World


class UnpairedCalls(WorldObserver):
    """Forgets the last call for a resource that was released while its system lacked a hook."""

    def __init__(self, truth: GroundTruth) -> None:
        self._truth = truth

    def reconfigured(self, machine: Machine) -> None:
        """Forget those of the configuration that has just ended."""
        systems = self._truth.configs.previous(machine).systems
        unpaired = {name for name, system in systems.items() if not _is_paired(system)}
        for resource in machine.state_calls.keys() - set(_served(machine)):
            if resource[0] in unpaired:
                del machine.state_calls[resource]


def state_hook_mismatches(world: World) -> Iterator[str]:
    """Describe each violation in a converged cluster.

    On every running machine, exactly the served resources have a successful `on_acquire` as their
    last call, and any other resource that was ever called has a successful `on_release`. Across the
    cluster, the last `on_acquire` of a resource with a single owner is the owner's.
    """
    for machine in world.machines.values():
        if machine.node is None:
            continue
        served = set(_served(machine))
        systems = machine.config.systems
        unpaired = {name for name, system in systems.items() if not _is_paired(system)}
        called = (one for one in machine.state_calls if one[0] not in unpaired)
        if machine.disks_lost:  # without its journal, a node knows only what is still configured
            called = (one for one in called if _is_configured(machine, *one))
        for resource in sorted(served.union(called)):
            last = machine.state_calls.get(resource)
            if last != ("acquire" if resource in served else "release"):
                verb = "serves" if resource in served else "does not serve"
                yield f"{machine.id} {verb} {resource}, but its last state hook call is {last}"
        for resource in sorted(served):
            caller = world.last_acquirer.get(resource)
            single = TOPOLOGIES[machine.config.systems[resource[0]].type].single_owner
            if single and caller != machine.id:
                yield f"{machine.id} serves {resource}, but {caller} ran on_acquire last"


def _is_paired(system: System) -> bool:
    return bool(system.on_acquire and system.on_release)


def _is_configured(machine: Machine, name: str, member: str) -> bool:
    system = machine.config.systems.get(name)
    return system is not None and any(member in one.members for one in system.points.values())


def _served(machine: Machine) -> Iterator[tuple[str, str]]:
    for name, datum in machine.served:
        system = machine.config.systems.get(name)
        if system is not None and _is_paired(system) and datum in system.points:
            yield from ((name, member) for member in system.points[datum].members)
