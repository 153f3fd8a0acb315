"""The identity of a resource, independent of the system and the group that contain it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from flip.config.hosts import host
from flip.config.values import System


class ResourceSlot(NamedTuple):
    """A resource and the data point that contains it."""

    resource: str
    system: str
    datum: str


def resource_of(member: str) -> str:
    """Return the identity of a data point's member; all notations of an address share one."""
    address = host(member)
    return member if address is None else address.packed.hex()


def slots(system: System) -> Iterator[ResourceSlot]:
    """Yield every resource of a system."""
    for datum in system.data:
        point = system.special.get(datum)
        for member in (datum,) if point is None else point.members:
            yield ResourceSlot(resource_of(member), system.name, datum)


def changed_slots(
    before: Mapping[str, System], after: Mapping[str, System]
) -> tuple[set[ResourceSlot], set[ResourceSlot]]:
    """Return the slots that a change removes, and those that it adds."""
    old, new = (
        {
            one
            for name, system in these.items()
            if system != those.get(name)
            for one in slots(system)
        }
        for these, those in ((before, after), (after, before))
    )
    return old - new, new - old


def exclusive_slots(systems: Mapping[str, System]) -> set[ResourceSlot]:
    """Return every resource of the exclusive systems."""
    return {one for system in systems.values() if system.exclusive for one in slots(system)}
