"""Finds the mounts that a system uses, but does not list. It blocks.

A mount that a listed unit pulls in stays mounted on a former owner, because a release does not stop
it. One that a unit needs without starting it is missing on a new owner.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.unit_names import instance
from flip.config import System
from flip.hooks.units import Unit
from flip.units.dependencies import STARTERS, STARTS, boot_starter, pulled_in
from flip.units.systemd import Systemd

INSTANCE_LIMIT = 32  # per template; systemd must load each instance while a review waits
# The dependencies by which a unit starts others, its parts, and what it needs but does not start.
UNIT_PROPERTIES = ",".join((*STARTS, "ConsistsOf,BoundBy,Requisite"))
# The dependencies by which others start a mount, and its definition.
MOUNT_PROPERTIES = ",".join((*STARTERS, "LoadState,FragmentPath,Type"))
# File systems that several hosts can have at once: virtual, read-only, network and cluster ones.
HARMLESS_TYPES = frozenset((
    "binfmt_misc", "bpf", "configfs", "debugfs", "fusectl", "hugetlbfs", "mqueue", "nfsd", "proc",
    "ramfs", "rpc_pipefs", "sysfs", "tmpfs", "tracefs",
    "erofs", "iso9660", "squashfs",
    "ceph", "cifs", "fuse.glusterfs", "glusterfs", "lustre", "nfs", "nfs4", "smb3",
    "gfs2", "ocfs2",
))  # fmt: skip


def unlisted_mounts(systemd: Systemd, system: System) -> Iterator[str]:
    """Yield a warning for each mount that a former owner would keep, or a new one would lack."""
    managed = _managed_units(systemd, system)
    released = {name for unit in managed for name in (unit["Id"], *unit.parts)}
    started_by = pulled_in(systemd, managed)
    place = '"units"' if len(system.data) == 1 else 'the "units" of a system with one data point'
    yield from _kept_mounts(systemd, started_by, released, place)
    yield from _lacking_mounts(systemd, managed, released.union(started_by), place)


def _managed_units(systemd: Systemd, system: System) -> list[Unit]:
    """Return the units that a system lists, and those that they trigger."""
    names = (
        instance(unit, datum) for unit in system.units for datum in system.data[:INSTANCE_LIMIT]
    )
    listed = systemd.show(names, UNIT_PROPERTIES).values()
    triggered = (name for unit in listed for name in unit.names("Triggers"))
    return [*listed, *systemd.show(triggered, UNIT_PROPERTIES).values()]


def _kept_mounts(
    systemd: Systemd, started_by: dict[str, str], released: set[str], place: str
) -> Iterator[str]:
    """Yield a warning for each disk that an acquisition mounts, but a release does not unmount.

    :param started_by: for each unit that is started indirectly, a unit that starts it.
    :param released: the units that a release stops.
    :param place: where the warning tells the operator to list the mount.
    """
    mounts = sorted(name for name in started_by.keys() - released if name.endswith(".mount"))
    for name, mount in systemd.show(mounts, MOUNT_PROPERTIES).items():
        if may_be_shared_disk(systemd, mount, released):
            yield (
                f'{started_by[name]} starts {name}, which is not in "units", so a former owner'
                f" keeps it mounted, which can corrupt a shared disk; list it first in {place}, or"
                " mount it at boot if each host has its own"
            )


def _lacking_mounts(
    systemd: Systemd, managed: list[Unit], started: set[str], place: str
) -> Iterator[str]:
    """Yield a warning for each mount that a unit needs (Requisite=), but that nothing starts."""
    users = {name: unit.name for unit in managed for name in unit.names("Requisite")}
    unstarted = users.keys() - started
    needed = sorted(name for name in unstarted if name.endswith(".mount"))
    for name, mount in systemd.show(needed, MOUNT_PROPERTIES).items():
        has_unit_file = bool(mount["FragmentPath"])
        if has_unit_file and boot_starter(systemd, mount) is None:
            yield (
                f'{users[name]} needs {name}, which is not in "units", so nothing mounts it on a'
                f" new owner; list it first in {place}"
            )


def may_be_shared_disk(systemd: Systemd, mount: Unit, released: set[str]) -> bool:
    """Return whether a disk is mounted on demand. One that every boot mounts counts as local."""
    startable = mount["LoadState"] == "loaded" and mount["FragmentPath"]
    if not startable or mount["Type"] in HARMLESS_TYPES:
        return False
    automounts = mount.names("TriggeredBy")
    # An automount may start at boot, but mounts the disk only on access. A start through one of
    # flip's units is what the warning is about. Neither shows that each host has its own disk.
    return boot_starter(systemd, mount, ignored=released.union(automounts)) is None
