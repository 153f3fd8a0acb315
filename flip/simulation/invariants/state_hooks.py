"""The invariant of `on_acquire` and `on_release`: the last call matches what a machine serves."""

from __future__ import annotations

from collections.abc import Iterator

from flip.allocation.topology import TOPOLOGIES
from flip.simulation.machine import Machine
from flip.simulation.world import World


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
        called = (one for one in machine.state_calls if _is_paired(world, one[0]))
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


def _is_paired(world: World, name: str) -> bool:
    """Return whether a system has had both state hooks in every configuration."""
    systems = (one.systems[name] for one in world.configurations if name in one.systems)
    return all(system.on_acquire and system.on_release for system in systems)


def _is_configured(machine: Machine, name: str, member: str) -> bool:
    system = machine.config.systems.get(name)
    return system is not None and any(member in one.members for one in system.points.values())


def _served(machine: Machine) -> Iterator[tuple[str, str]]:
    for name, datum in machine.served:
        system = machine.config.systems.get(name)
        if (
            system is not None
            and system.on_acquire
            and system.on_release
            and datum in system.points
        ):
            yield from ((name, member) for member in system.points[datum].members)
