"""The record of the mounts that a host had before a guarded one; see `flip.hooks.guarded_mounts`.

The gate normally writes it. One that is written later is as good while the guarded mount is active,
because it lists the mounts in the order of their creation.
"""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from flip.base.atomic_files import write_atomically
from flip.hooks.guarded_mounts import record_of
from flip.units.mount_guard.processes import OWN_MOUNTS, MountEntry, mounts, unit_of


def write_if_missing(mount_point: str) -> None:
    """Write the record of a mount that has started without one, as by `mount`."""
    file = _file(mount_point)
    if not file.exists():
        file.parent.mkdir(exist_ok=True)
        write_atomically(file, OWN_MOUNTS.read_bytes())


def write_for_active(guarded: Collection[str]) -> None:
    """Write the missing records of those mount units that are active."""
    for mount in mounts():
        if unit_of(mount.path) in guarded and mount.type != "autofs":
            write_if_missing(mount.path)


def read(mount_point: str) -> list[MountEntry]:
    """Return the recorded mounts, the oldest first."""
    return mounts(_file(mount_point))


def delete(mount_point: str) -> None:
    """Mark the release of a mount as complete."""
    _file(mount_point).unlink()


def _file(mount_point: str) -> Path:
    return Path(record_of(unit_of(mount_point)))
