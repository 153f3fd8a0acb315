"""Finds out through /proc whether a process keeps a mount busy.

A process is matched by the ID of the mount, never by its device as with `fuser -m`: a bind mount
shares its device with the rest of that file system.
"""

from __future__ import annotations

import errno
import os
import re
import signal
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, Self

from flip.base.process_stat import read_stat
from flip.base.unit_names import escape
from flip.hooks.hidden_mounts import writable_disks

PROCESSES = Path("/proc")


class MountEntry(NamedTuple):
    """A line of a process's `mountinfo`.

    :ivar source: the device, and the directory of its file system that is mounted.
    :ivar is_private: whether mounts and unmounts in other namespaces leave it alone.
    """

    id: bytes
    parent: bytes
    source: tuple[bytes, bytes]
    path: str
    is_private: bool

    def contains(self, path: str) -> bool:
        """Return whether a path is at or below the mount point."""
        return f"{path}/".startswith(f"{self.path}/")


def mounts(process: Path = PROCESSES / "self") -> list[MountEntry]:
    """Return the mounts that a process sees."""
    found = []
    for line in (process / "mountinfo").read_bytes().split(b"\n")[:-1]:
        id, parent, device, root, path, _options, propagation, *_ = line.split(b" ")
        found.append(MountEntry(id, parent, (device, root), _unescape(path), propagation == b"-"))
    return found


def _unescape(path: bytes) -> str:
    return os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda match: bytes([int(match[1], 8)]), path))


def mount_at(path: str) -> MountEntry | None:
    """Return the topmost mount at a mount point, or None."""
    return next((mount for mount in reversed(mounts()) if mount.path == path), None)


def unit_of(path: str) -> str:
    """Return the name of the unit for a mount point."""
    return f"{escape(path.lstrip('/'))}.mount"


class Process:
    """A process, held by a descriptor, so that one which inherits its ID is never taken for it.

    Its methods, except for `has_exited` and `is_exiting`, raise `OSError` once it has exited.
    """

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._descriptor = os.open(PROCESSES / str(pid), os.O_RDONLY | os.O_DIRECTORY)
        self._directory = PROCESSES / "self/fd" / str(self._descriptor)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._descriptor)

    def name(self) -> str:
        """Return the name that `ps` shows."""
        return self._read("comm").removesuffix("\n")

    def arguments(self) -> list[str]:
        """Return the command line; that of a kernel thread is empty."""
        return self._read("cmdline").split("\0")[:-1]

    def parent(self) -> int:
        """Return the ID of the parent, or 0."""
        return read_stat(self._directory).parent

    def has_exited(self) -> bool:
        """Return whether it holds nothing any more, although its parent may not know that yet."""
        try:
            stat = read_stat(self._directory)
            threads = os.listdir(self._directory / "task")
        except OSError:
            return True
        return stat.is_zombie and len(threads) <= 1

    def is_exiting(self) -> bool:
        """Return whether it has left its namespace, and may still be unmounting what that had."""
        try:
            self._read("mountinfo")
        except OSError:
            return not self.has_exited()
        return False

    def control_group(self) -> str:
        """Return the path of the control group that systemd has put the process into."""
        paths = re.findall(r"(?m)^\d+:(?:name=systemd)?:(.*)$", self._read("cgroup"))
        return max(paths, key=len, default="/")

    def send(self, number: int) -> None:
        """Send a signal."""
        if hasattr(signal, "pidfd_send_signal"):  # some builds of Python lack it
            try:
                signal.pidfd_send_signal(self._descriptor, number)
            except OSError as error:
                if error.errno != errno.ENOSYS:  # before Linux 5.1
                    raise
            else:
                return
        self.name()  # raises if it has exited
        os.kill(self.pid, number)

    def uses(self, mount: MountEntry) -> bool:
        """Return whether it uses a mount, or a copy in its sandbox that an unmount reaches."""
        links = [link for link in self._links() if _leads_into(link, mount)]
        links += self._sockets_in(mount)
        if not links:
            return False
        ids = {mount.id}
        for copy in mounts(self._directory):
            if (copy.source, copy.path) == (mount.source, mount.path) and not copy.is_private:
                ids.add(copy.id)
        return any(_is_on(link, ids) for link in links)

    def has_mounted(self, disk: str, ignored_devices: Collection[bytes]) -> bool:
        """Return whether its namespace has a disk, given by its real path, mounted for writing."""
        return any(
            device not in ignored_devices and os.path.realpath(_unescape(source)) == disk
            for device, source in writable_disks(str(self._directory)).items()
        )

    def _links(self) -> Iterator[Path]:
        """Yield the links to its directories, its program, and its open and mapped files."""
        yield from (self._directory / name for name in ("cwd", "root", "exe"))
        for name in ("fd", "map_files"):
            yield from (self._directory / name).iterdir()

    def _sockets_in(self, mount: MountEntry) -> Iterator[Path]:
        """Yield the files below a mount point to which its Unix sockets are bound."""
        targets = set()
        for link in (self._directory / "fd").iterdir():
            with suppress(OSError):
                targets.add(os.readlink(link))
        if not any(target.startswith("socket:") for target in targets):
            return
        for inode, path in re.findall(r"(?m)^(?:\S+ +){6}(\d+) (/.*)$", self._read("net/unix")):
            if mount.contains(path) and f"socket:[{inode}]" in targets:
                yield self._directory / "root" / path.lstrip("/")

    def _read(self, name: str) -> str:
        return os.fsdecode((self._directory / name).read_bytes())


def _leads_into(link: Path, mount: MountEntry) -> bool:
    """Compare the paths only, which never waits for a file system that hangs."""
    try:
        return mount.contains(os.readlink(link))
    except OSError:
        return False


def _is_on(link: Path, mount_ids: Collection[bytes]) -> bool:
    try:
        descriptor = os.open(link, os.O_PATH)
    except OSError:
        return False
    try:
        details = (PROCESSES / f"self/fdinfo/{descriptor}").read_bytes()
    finally:
        os.close(descriptor)
    return details.partition(b"mnt_id:")[2].split()[0] in mount_ids
