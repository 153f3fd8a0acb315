"""Completes the ``--unit`` options of ``flip init`` from this host's systemd. It blocks.

A release stops only the listed units, so a mount that one of them starts must be listed too. The
mount of a disk, which is corrupted if two hosts have it at once, needs a lease and a fence.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import NamedTuple

from flip.base.unit_names import instance
from flip.config.sections.units import NAME
from flip.errors import UnusableOption
from flip.hooks import units
from flip.hooks.units import Unit
from flip.units.dependencies import STARTS, pulled_in
from flip.units.mounts import HARMLESS_TYPES, MOUNT_PROPERTIES, may_be_shared_disk
from flip.units.systemd import Systemd

_MOUNT_SUFFIXES = (".mount", ".automount")
_BIND_OPTIONS = frozenset(("bind", "rbind"))


class ServiceUnits(NamedTuple):
    """The units of a new system.

    :ivar names: in start order.
    :ivar disks: those of them that mount a disk, or are not known to mount something else.
    """

    names: list[str]
    disks: list[str]


def completed(names: Sequence[str], datum: str) -> ServiceUnits:
    """Return the units of the options with the mounts that they start, and find the disks.

    :param datum: the data point, which names the instance of a template.
    :raises UnusableOption: those mounts have no start order.
    :raises SystemdUnavailable: systemd runs, but does not answer.
    """
    is_well_formed = all(re.fullmatch(NAME, name) for name in names)  # or validation refuses them
    if not is_well_formed or not os.path.isdir(units.BOOTED):
        return ServiceUnits([*names], [name for name in names if name.endswith(_MOUNT_SUFFIXES)])
    systemd = Systemd()
    shown = systemd.show((instance(name, datum) for name in names), ",".join(STARTS))
    listed = {name: shown[instance(name, datum)] for name in names}
    started = {name: pulled_in(systemd, [unit]).keys() for name, unit in listed.items()}
    mounts = _unlisted_mounts(systemd, listed, set().union(*started.values()))

    ordered = [*names]
    ids = {unit["Id"]: name for name, unit in listed.items()}  # a listed name may be an alias
    for mount in _in_start_order(mounts):
        first_starter = min(ordered.index(name) for name in names if mount in started[name])
        earlier = (ids.get(name, name) for name in mounts[mount].names("After"))
        earliest = max((ordered.index(name) + 1 for name in earlier if name in ordered), default=0)
        ordered.insert(max(first_starter, earliest), mount)
    return ServiceUnits(ordered, _disks(systemd, ordered, datum))


def _unlisted_mounts(
    systemd: Systemd, listed: Mapping[str, Unit], started: set[str]
) -> dict[str, Unit]:
    """Return those of the started units that are mounts, and that a release must stop."""
    ids = {unit["Id"] for unit in listed.values()}
    triggered = {name for unit in listed.values() for name in unit.names("Triggers")}
    names = sorted(name for name in started - ids if name.endswith(".mount"))
    mounts = systemd.show(names, f"{MOUNT_PROPERTIES},After")
    return {
        name: mount
        for name, mount in mounts.items()
        if may_be_shared_disk(systemd, mount, ids | triggered)
    }


def _in_start_order(mounts: Mapping[str, Unit]) -> list[str]:
    """Sort mounts as systemd starts them; it orders an inner one after the outer one."""
    earlier = {name: sorted(mounts.keys() & mount.names("After")) for name, mount in mounts.items()}
    try:
        return list(TopologicalSorter(earlier).static_order())
    except CycleError as error:
        _, cycle = error.args
        raise UnusableOption(
            f"the units start mounts that are ordered in a cycle ({', '.join(cycle)}); correct"
            " their After= and Before="
        ) from None


def _disks(systemd: Systemd, names: Sequence[str], datum: str) -> list[str]:
    """Return the mounts and automounts that may be disks."""
    mounts = {
        name: re.sub(r"\.automount$", ".mount", instance(name, datum))
        for name in names
        if name.endswith(_MOUNT_SUFFIXES)
    }
    shown = systemd.show(mounts.values(), "Type,Options")
    return [name for name, mount in mounts.items() if _may_be_disk(shown[mount])]


def _may_be_disk(mount: Unit) -> bool:
    """Rule out a bind mount too: it starts the mount of its source, which is judged by itself."""
    is_bind = not _BIND_OPTIONS.isdisjoint(mount["Options"].split(","))
    return not is_bind and mount["Type"] not in HARMLESS_TYPES
