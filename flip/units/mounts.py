"""Finds the disks that a system lists, and the mounts that it uses without listing them.

A mount that a listed unit pulls in stays mounted on a former owner, because a release does not stop
it. One that a unit needs without starting it is missing on a new owner. The functions block.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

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
_SETTING = re.compile(r"(?m)^[ \t]*(What|Type|Options)[ \t]*=[ \t]*(.*?)\s*$")  # in a unit file
_DEVICE = re.compile(r"/[^/]|[A-Z]+=")  # a path or a tag such as UUID=; not a server's share


def listed_disks(systemd: Systemd, system: System) -> list[str]:
    """Return the mounts of block devices that a system starts and stops."""
    names = sorted(name for name in _released(_managed_units(systemd, system)) if _is_mount(name))
    mounts = systemd.show(names, "LoadState,FragmentPath,DropInPaths,What,Type,Options")
    return [name for name, mount in mounts.items() if _mounts_block_device(mount)]


def kept_mounts(systemd: Systemd, system: System) -> dict[str, str]:
    """Return each disk that an acquisition mounts but a release does not, with what starts it."""
    managed = _managed_units(systemd, system)
    released = _released(managed)
    started_by = pulled_in(systemd, managed)
    names = sorted(filter(_is_mount, started_by.keys() - released))
    return {
        name: started_by[name]
        for name, mount in systemd.show(names, MOUNT_PROPERTIES).items()
        if may_be_shared_disk(systemd, mount, released)
    }


def lacking_mounts(systemd: Systemd, system: System) -> Iterator[str]:
    """Yield a warning for each mount that a unit needs (Requisite=), but that nothing starts."""
    managed = _managed_units(systemd, system)
    users = {name: unit.name for unit in managed for name in unit.names("Requisite")}
    started = _released(managed).union(pulled_in(systemd, managed))
    needed = sorted(filter(_is_mount, users.keys() - started))
    for name, mount in systemd.show(needed, MOUNT_PROPERTIES).items():
        has_unit_file = bool(mount["FragmentPath"])
        if has_unit_file and boot_starter(systemd, mount) is None:
            yield (
                f'{users[name]} needs {name}, which is not in "units", so nothing mounts it on a'
                f" new owner; list it first in {place_for_mounts(system)}"
            )


def place_for_mounts(system: System) -> str:
    """Return where a message tells the operator to list a mount."""
    return '"units"' if len(system.data) == 1 else 'the "units" of a system with one data point'


def _is_mount(name: str) -> bool:
    return name.endswith(".mount")


def _released(managed: list[Unit]) -> set[str]:
    """Return the units that a release stops."""
    return {name for unit in managed for name in (unit["Id"], *unit.parts)}


def _managed_units(systemd: Systemd, system: System) -> list[Unit]:
    """Return the units that a system lists, and those that they trigger."""
    names = (
        instance(unit, datum) for unit in system.units for datum in system.data[:INSTANCE_LIMIT]
    )
    listed = systemd.show(names, UNIT_PROPERTIES).values()
    triggered = (name for unit in listed for name in unit.names("Triggers"))
    return [*listed, *systemd.show(triggered, UNIT_PROPERTIES).values()]


def _mounts_block_device(mount: Unit) -> bool:
    """Return whether a mount needs a device or an image for itself."""
    if mount["LoadState"] != "loaded":
        return False
    # While a bind mount is active, systemd shows the device below its source, so the files decide.
    written: dict[str, str] = {}
    for path in (mount["FragmentPath"], *mount.names("DropInPaths")):
        with suppress(OSError):
            written.update(_SETTING.findall(Path(path).read_text(errors="replace")))
    what, kind, options = (written.get(name, mount[name]) for name in ("What", "Type", "Options"))
    is_bound = not {"bind", "rbind"}.isdisjoint(options.split(","))
    return bool(_DEVICE.match(what)) and not is_bound and kind not in HARMLESS_TYPES


def may_be_shared_disk(systemd: Systemd, mount: Unit, released: set[str]) -> bool:
    """Return whether a disk is mounted on demand. One that every boot mounts counts as local."""
    startable = mount["LoadState"] == "loaded" and mount["FragmentPath"]
    if not startable or mount["Type"] in HARMLESS_TYPES:
        return False
    automounts = mount.names("TriggeredBy")
    # An automount may start at boot, but mounts the disk only on access. A start through one of
    # flip's units is what the warning is about. Neither shows that each host has its own disk.
    return boot_starter(systemd, mount, ignored=released.union(automounts)) is None
