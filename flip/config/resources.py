"""The identity of a resource, independent of the system and the group that contain it.

Both the members of a data point (such as VIPs) and its systemd units count as resources. A change
of configuration can move one to a different data point or system; the functions here let the
reconciler and the consensus follow it. A *slot* is a resource together with the system and data
point that have it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from flip.base.unit_names import instance
from flip.config.hosts import host
from flip.config.values import System

Resources = Mapping[str, tuple[str, ...]]  # by system


class ResourceSlot(NamedTuple):
    """A resource and the data point that contains it."""

    resource: str
    system: str
    datum: str


def sets_addresses(system: System) -> bool:
    """Return whether a system manages IP addresses, by the provider or the bundled hook."""
    return system.provider is not None or system.alive == "ip_up"


def resource_of(member: str) -> str:
    """Return the identity of a data point's member; all notations of an address share one."""
    address = host(member)
    return member if address is None else address.packed.hex()


def unit_resource(unit: str, datum: str) -> str:
    """Return the identity of a data point's unit, which no member can have."""
    return f"\0{instance(unit, datum)}"  # validation rejects NUL in a member


def slots(system: System) -> Iterator[ResourceSlot]:
    """Yield every resource of a system: the members and the units of each data point."""
    return _slots_of(system, system.data)


def lost_slots(system: System, successor: System | None) -> set[ResourceSlot]:
    """Return the slots that a system has and its successor of the same name lacks."""
    if successor is None:
        return set(slots(system))
    changed = _changed_data(system, successor)
    kept = _slots_of(successor, changed.intersection(successor.data) if changed else ())
    return set(_slots_of(system, changed)).difference(kept)


def _changed_data(old: System, new: System) -> set[str]:
    """Return the data points of `old` that may have other resources in `new`, or none.

    Comparing names saves parsing thousands of VIPs.
    """
    if old.units != new.units:
        return set(old.data)
    removed = set() if old.data == new.data else set(old.data).difference(new.data)
    special = old.special.keys() | new.special.keys()
    regrouped = {datum for datum in special if old.special.get(datum) != new.special.get(datum)}
    return removed | (regrouped.intersection(old.data) if regrouped else regrouped)


def _slots_of(system: System, data: Iterable[str]) -> Iterator[ResourceSlot]:
    for datum in data:
        point = system.special.get(datum)
        members = (datum,) if point is None else point.members
        for member in members:
            yield ResourceSlot(resource_of(member), system.name, datum)
        for unit in system.units:
            yield ResourceSlot(unit_resource(unit, datum), system.name, datum)


def linked_resource(member: str, config: Mapping[str, Any]) -> str:
    """Like `resource_of`, but a link-local address is a different resource on each link.

    The rules that make a node wait must use `resource_of`: hosts may name one link differently.
    """
    may_be_ipv6_local = member[:2].lower() == "fe"  # fe80::/10; saves parsing all the others
    address = host(member) if may_be_ipv6_local else None
    local = member.startswith("169.254.") or (address is not None and address.is_link_local)
    return resource_of(member) + (f"%{config.get('interface')}" if local else "")


def linked_slots(system: System) -> Iterator[ResourceSlot]:
    """Like `slots`, but with `linked_resource`."""
    for datum in system.data:
        point = system.special.get(datum)
        members = (datum,) if point is None else point.members
        config = system.config if point is None else point.config
        for member in members:
            yield ResourceSlot(linked_resource(member, config), system.name, datum)
        for unit in system.units:
            yield ResourceSlot(unit_resource(unit, datum), system.name, datum)


def changed_slots(
    before: Mapping[str, System], after: Mapping[str, System]
) -> tuple[set[ResourceSlot], set[ResourceSlot]]:
    """Return the slots that a change removes, and those that it adds."""
    return _all_lost_slots(before, after), _all_lost_slots(after, before)


def _all_lost_slots(before: Mapping[str, System], after: Mapping[str, System]) -> set[ResourceSlot]:
    changed = _differing(before, after).items()
    return {slot for name, system in changed for slot in lost_slots(system, after.get(name))}


def _differing(systems: Mapping[str, System], others: Mapping[str, System]) -> dict[str, System]:
    """Return those of `systems` that `others` lacks, or has with different settings."""
    replaced = (name for name, system in systems.items() if system is not others.get(name))
    return {name: systems[name] for name in replaced if systems[name] != others.get(name)}


def resources_by_system(systems: Mapping[str, System]) -> dict[str, tuple[str, ...]]:
    """Return the resources of each system."""
    return {name: tuple(slot.resource for slot in slots(systems[name])) for name in systems}


def origins(before: Resources, after: Resources) -> dict[str, list[str]]:
    """Return, for each system after a change, the former systems whose history it continues.

    A system continues itself, unless it is new, or has exchanged all its resources: it has lost
    every one, at least one to a different system, and takes some from others. Then it continues the
    systems from which it takes resources, as after a rename, a split or a merger.
    """
    # By former system, the resources that it no longer has.
    lost = {name: set(before[name]).difference(after.get(name, ())) for name in sorted(before)}
    losers: dict[str, list[str]] = {}  # by resource
    for name in lost:
        for resource in lost[name]:
            losers.setdefault(resource, []).append(name)
    remaining = {resource for resources in after.values() for resource in resources}
    by_system = {}
    for name, resources in after.items():
        donors = sorted({former for resource in resources for former in losers.get(resource, ())})
        is_new = name not in before
        if is_new or (donors and _has_passed_on(before[name], lost[name], remaining)):
            by_system[name] = donors
        else:
            by_system[name] = [name]
    return by_system


def _has_passed_on(had: tuple[str, ...], lost: set[str], remaining: set[str]) -> bool:
    """Return whether a system has lost all that it had, and some of it to a different system."""
    return lost == set(had) and not lost.isdisjoint(remaining)


def sources(
    before: Resources, after: Resources, among: Collection[str]
) -> dict[str, tuple[str, ...]]:
    """Return, for each system after a change, the systems in `among` that had what it has gained.

    Unlike in `origins`, one gained resource is enough, and its former system may still have it.
    """
    holders: dict[str, list[str]] = {}  # by resource
    for former in among:
        for resource in before.get(former, ()):
            holders.setdefault(resource, []).append(former)
    by_system = {}
    for name, resources in after.items():
        gained = set(resources).difference(before.get(name, ()))
        formers = {former for resource in gained for former in holders.get(resource, ())}
        by_system[name] = tuple(sorted(formers))
    return by_system


def system_origins(
    before: Mapping[str, System], after: Mapping[str, System]
) -> dict[str, list[str]]:
    """Return the `origins` of systems, without examining the unchanged ones."""
    old = _differing(before, after)
    new = {name: system for name, system in after.items() if name in old or name not in before}
    # Only a new system, or one that has lost all resources, can continue a different one.
    keeps = _keeps_some_resource if new.keys() <= before.keys() else _keeps_resources
    if all(name in new and keeps(old[name], new[name]) for name in old):
        return {name: [name] if name in before else [] for name in after}  # saves parsing the VIPs
    changed = origins(resources_by_system(old), resources_by_system(new))
    return {name: [name] for name in after} | changed


def _keeps_resources(old: System, new: System) -> bool:
    """Return True if a system evidently still has all of its resources."""
    return not _changed_data(old, new)


def _keeps_some_resource(old: System, new: System) -> bool:
    """Return True if a system evidently still has one of its resources, or has had none."""
    return not old.data or len(_changed_data(old, new)) < len(old.data)


def exclusive_slots(systems: Mapping[str, System]) -> set[ResourceSlot]:
    """Return every resource of the exclusive systems."""
    return {slot for system in systems.values() if system.exclusive for slot in slots(system)}
