"""Keeps the records that must outlive a node's processes, but not the host's uptime, in memory.

The records say which hooks are running, and whether the watchdog device is armed.

They are written around every hook and between watchdog keepalives, and a successor relies on them
at once. On a disk that hangs, they would block the writer. A thread would not help: its records
would be late, and while it hangs, its process cannot die and release its locks.

The daemon creates the directory. Without one, the records are files in the state directory.
"""

from __future__ import annotations

import errno
import os
import stat
import zlib
from contextlib import suppress

from flip.base import service_files
from flip.base.service_files import AnyPath

PARENTS = ("/run/flip", "/dev/shm")  # any user can fill the second one
MOUNTS = "/proc/self/mountinfo"


class VolatileFile:
    """The location of one record.

    :param on_disk: its path in the state directory.
    """

    def __init__(self, on_disk: AnyPath) -> None:
        self._on_disk = os.fspath(on_disk)
        self._state_dir, self._name = os.path.split(os.path.abspath(on_disk))
        self._directory: str | None = None  # the one in memory, once it has been found
        self._owner = -1  # the user ID of the state directory; -1 matches no user

    def for_writing(self) -> str:
        """Return the path at which to write the record."""
        was_deleted = self._directory is not None and not os.path.lexists(self._directory)
        if was_deleted:
            with suppress(OSError):  # systemd-logind empties /dev/shm when a user logs out
                create_directory(self._state_dir)
        return self.for_reading()[0]

    def for_reading(self) -> list[str]:
        """Return the present path of the record, followed by any that earlier versions use."""
        directory = self._locate()
        if directory is None:
            return [self._on_disk]
        return [os.path.join(directory, self._name), self._on_disk]

    def in_memory(self) -> str | None:
        """Return the path at which to write the record, unless that is on the disk."""
        path = self.for_writing()
        return None if path == self._on_disk else path

    def _locate(self) -> str | None:
        """Return the directory in memory, or None. Search only if the last one is not usable."""
        if self._directory is not None and _is_private(self._directory, self._owner):
            return self._directory
        directory = _find_directory(self._state_dir)
        if directory is not None:
            self._directory = directory
            with suppress(OSError):
                self._owner = os.stat(self._state_dir).st_uid
        return directory

    def supersede(self) -> None:
        """Empty a record that an earlier version has left on the disk, if this one is in memory.

        Unless there is such a record, nothing is written to the disk.

        :raises OSError: it cannot be emptied.
        """
        for path in self.for_reading()[1:]:
            if os.path.isfile(path) and os.path.getsize(path):
                os.close(service_files.open_file(path, os.O_WRONLY | os.O_TRUNC))


def create_directory(state_dir: AnyPath) -> None:
    """Create the directory in memory that belongs to a state directory, unless it exists.

    :raises OSError: none of the `PARENTS` can hold it.
    """
    if _find_directory(state_dir) is not None:
        return
    problem = OSError(errno.ENOTSUP, f"no tmpfs at {' or '.join(PARENTS)}")
    for directory in _candidates(state_dir):
        if _is_in_memory(os.path.dirname(directory)):
            try:
                service_files.make_directory_like(directory, state_dir)
            except OSError as error:
                problem = error
            else:
                return
    raise problem


def remove_directory(state_dir: AnyPath) -> None:
    """Remove the directory in memory, unless it has a record for the next run."""
    directory = _find_directory(state_dir)
    if directory is None:
        return
    with suppress(OSError):
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        try:
            for name in os.listdir(descriptor):
                if not os.lstat(name, dir_fd=descriptor).st_size:
                    os.unlink(name, dir_fd=descriptor)
        finally:
            os.close(descriptor)
        os.rmdir(directory)


def _find_directory(state_dir: AnyPath) -> str | None:
    with suppress(OSError):
        owner = os.stat(state_dir).st_uid
        for directory in _candidates(state_dir):
            if _is_private(directory, owner):
                return directory
    return None


def _candidates(state_dir: AnyPath) -> list[str]:
    """Return the possible paths of the directory in memory, in the order of `PARENTS`.

    The name has both the inode of the state directory and a checksum of its path. Neither is enough
    alone, because containers share path names, and file systems reuse inodes.
    """
    status = os.stat(state_dir)
    checksum = zlib.crc32(os.fsencode(os.path.realpath(state_dir)))
    name = f"flip-records-{status.st_uid}-{status.st_dev}-{status.st_ino}-{checksum:08x}"
    return [os.path.join(parent, name) for parent in PARENTS]


def _is_private(directory: str, owner: int) -> bool:
    """Return whether only this user or `owner` can write there: records name processes to kill."""
    try:
        status = os.lstat(directory)
    except OSError:
        return False
    shared = status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
    return stat.S_ISDIR(status.st_mode) and not shared and status.st_uid in (os.geteuid(), owner)


def _is_in_memory(directory: str) -> bool:
    with suppress(OSError), open(MOUNTS, errors="replace") as mounts:
        device = os.stat(directory).st_dev
        number = f"{os.major(device)}:{os.minor(device)}"
        # In proc(5), the third field is the device, and the type follows " - ".
        return any(line.split()[2] == number and " - tmpfs " in line for line in mounts)
    return False
