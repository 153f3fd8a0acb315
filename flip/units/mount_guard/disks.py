"""The block device of a mount: whether it is free, and what may hold it. It needs root.

Only the kernel says whether a disk is free. /proc cannot show every holder, so it serves only to
find those that can be ended.
"""

from __future__ import annotations

import errno
import os
import re
import stat
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from flip.base.subprocesses import run_command
from flip.units.mount_guard.processes import MountEntry, Process, mounts
from flip.units.mount_guard.system_calls import device_of_file
from flip.units.systemd import Systemd

TIMEOUT = 60.0  # seconds for a query
DEVICE_TAG = re.compile(r"(UUID|LABEL|PARTUUID|PARTLABEL|ID)=")
SYSFS = Path("/sys")


@dataclass(frozen=True)
class BlockDevice:
    """A block device.

    :ivar number: its MAJOR:MINOR.
    """

    number: str
    path: str = field(compare=False)

    def is_held(self) -> bool:
        """Return whether a file system has it mounted, in any namespace or in none."""
        if any(SYSFS.glob(f"dev/block/{self.number}/holders/*")):
            return False  # a device on top of it, as with multipath, has prevented every mount
        try:
            os.close(os.open(self.path, os.O_RDONLY | os.O_EXCL | os.O_NONBLOCK))
        except OSError as error:
            return error.errno == errno.EBUSY  # a secondary of DRBD, for one, refuses any opening
        return False

    def mounts_among(self, entries: Iterable[MountEntry]) -> list[MountEntry]:
        """Return those mounts that belong to its file system."""
        members = self._members()
        return [
            entry
            for entry in entries
            if (_number_at(entry.source) if entry.type == "btrfs" else entry.device) in members
        ]

    def _members(self) -> set[str]:
        """Return the numbers of all disks of its file system; Btrfs can have several."""
        for devices in SYSFS.glob("fs/btrfs/*/devices"):
            with suppress(OSError):  # it has been unmounted
                numbers = {file.read_text("ascii").strip() for file in devices.glob("*/dev")}
                if self.number in numbers:
                    return numbers
        return {self.number}

    def is_held_by(self, process: Process) -> bool:
        """Return whether a process sees a mount of it, or uses one that was unmounted lazily."""
        return bool(self.mounts_among(process.mounts())) or any(map(self._has, process.links()))

    def _has(self, file: Path) -> bool:
        try:
            return _as_text(device_of_file(file)) == self.number
        except OSError:
            return False

    def suspects(self) -> str:
        """Return where to look for a holder that is no process."""
        namespaces = [mount.path for mount in mounts() if mount.root.startswith("mnt:[")]
        found = [f"the mount namespace at {path}" for path in namespaces]
        for file in SYSFS.glob("block/*/loop/backing_file"):
            found.append(f"/dev/{file.parent.parent.name}")
        users = "a swap file, an NFS export, and what remains of a lazy unmount"
        return f"check {', '.join([*found, users])}"


def disk_of(mount: str) -> BlockDevice | None:
    """Return the block device that a mount unit names, or None if it names something else.

    :raises SystemdUnavailable: the unit cannot be read.
    :raises NoExitStatus: the search for a label has timed out.
    """
    what = Systemd(TIMEOUT).show([mount], "What")[mount]["What"]
    if DEVICE_TAG.match(what):
        what = run_command(["findfs", what], timeout=TIMEOUT).stdout.removesuffix("\n")
    number = _number_at(what)
    return None if number is None else BlockDevice(number, what)


def _number_at(path: str) -> str | None:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return _as_text(status.st_rdev) if stat.S_ISBLK(status.st_mode) else None


def _as_text(device: int) -> str:
    return f"{os.major(device)}:{os.minor(device)}"
