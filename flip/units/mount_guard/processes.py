"""Finds out through /proc whether a process keeps a mount busy.

A user is matched by the ID of the mount, not by its device as with `fuser -m`: a bind mount shares
its device with the rest of that file system.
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
from flip.units.mount_guard.system_calls import open_socket_file

PROCESSES = Path("/proc")
OWN_MOUNTS = PROCESSES / "self/mountinfo"


class MountEntry(NamedTuple):
    """A line of a process's `mountinfo`.

    :ivar device: the number of the file system, as MAJOR:MINOR. With Btrfs, it is no disk's.
    :ivar root: the directory of the file system that is mounted.
    :ivar source: what was mounted, such as the path of a disk.
    :ivar is_private: whether mounts and unmounts in other namespaces leave it alone.
    """

    id: str
    parent: str
    device: str
    root: str
    path: str
    type: str
    source: str
    is_private: bool

    @property
    def view(self) -> tuple[str, str, str]:
        """What is mounted where. Unlike the ID, it is the same for a copy or a second mounting."""
        return self.device, self.root, self.path

    def contains(self, path: str) -> bool:
        """Return whether a path is at or below the mount point."""
        return f"{path}/".startswith(f"{self.path}/")


def mounts(file: Path = OWN_MOUNTS) -> list[MountEntry]:
    """Return the mounts in a `mountinfo`. The host's own are in the order of their creation."""
    found = []
    for line in file.read_bytes().split(b"\n")[:-1]:
        fields = [_unescape(field) for field in line.split(b" ")]
        id, parent, device, root, path, _options, *propagation, _, type, source, _ = fields
        found.append(MountEntry(id, parent, device, root, path, type, source, not propagation))
    return found


def _unescape(field: bytes) -> str:
    return os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda match: bytes([int(match[1], 8)]), field))


def mount_at(path: str) -> MountEntry | None:
    """Return the topmost mount at a mount point, or None. An automount's trigger is none."""
    real = (mount for mount in reversed(mounts()) if mount.type != "autofs")
    return next((mount for mount in real if mount.path == path), None)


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

    def mounts(self) -> list[MountEntry]:
        """Return the mounts that it sees."""
        return mounts(self._directory / "mountinfo")

    def uses(self, mount: MountEntry) -> bool:
        """Return whether it uses a mount, or a copy that an unmount reaches."""
        reached = [mount, *_copies_of(mount, self.mounts())]
        ids = {entry.id for entry in reached}
        return any(
            any(_leads_into(link, entry) for entry in reached) and _is_on(link, ids)
            for link in self.links()
        )

    def links(self) -> Iterator[Path]:
        """Yield links to its directories, its program, its open and mapped files, and its sockets.

        Each is valid only until the next is requested.
        """
        yield from (self._directory / name for name in ("cwd", "root", "exe"))
        for name in ("fd", "map_files"):
            yield from (self._directory / name).iterdir()
        for number, path in self._bound_sockets():
            with suppress(OSError):
                descriptor = self._open_socket_file(number, path)
                try:
                    yield PROCESSES / "self/fd" / str(descriptor)
                finally:
                    os.close(descriptor)

    def _open_socket_file(self, number: int, path: str) -> int:
        """Ask the kernel first, because the file may have been renamed or deleted."""
        try:
            return open_socket_file(self.pid, number)
        except OSError:  # a container may forbid that
            start = "root" if path.startswith("/") else "cwd"
            return os.open(self._directory / start / path.lstrip("/"), os.O_PATH)

    def _bound_sockets(self) -> list[tuple[int, str]]:
        """Return the descriptor and the path, as it was given, of its Unix sockets with a file."""
        sockets = {}
        for link in (self._directory / "fd").iterdir():
            with suppress(OSError):
                if socket := re.fullmatch(r"socket:\[(\d+)\]", os.readlink(link)):
                    sockets[socket[1]] = int(link.name)
        if not sockets:
            return []
        bound = re.findall(r"(?m)^(?:\S+ +){6}(\d+) ([^@].*)$", self._read("net/unix"))
        return [(sockets[inode], path) for inode, path in bound if inode in sockets]

    def _read(self, name: str) -> str:
        return os.fsdecode((self._directory / name).read_bytes())


def _copies_of(mount: MountEntry, entries: list[MountEntry]) -> Iterator[MountEntry]:
    """Yield the propagated copies of a mount. Below a bind of its parent, their path differs."""
    for entry in entries:
        if entry.is_private or (entry.device, entry.root) != (mount.device, mount.root):
            continue
        if entry.path == mount.path or _covered(entry, entries) == _covered(mount, mounts()):
            yield entry


def _covered(mount: MountEntry, entries: list[MountEntry]) -> tuple[str, Path]:
    """Return the file system and the directory in it on which a mount lies, if that is visible."""
    for parent in entries:
        if parent.id == mount.parent:
            return parent.device, Path(parent.root, os.path.relpath(mount.path, parent.path))
    return "", Path(mount.path)


def _leads_into(link: Path, mount: MountEntry) -> bool:
    """Compare the paths only, which never waits for a file system that hangs."""
    try:
        return mount.contains(os.readlink(link))
    except OSError:
        return False


def _is_on(link: Path, mount_ids: Collection[str]) -> bool:
    try:
        descriptor = os.open(link, os.O_PATH)
    except OSError:
        return False
    try:
        details = (PROCESSES / f"self/fdinfo/{descriptor}").read_text(encoding="ascii")
    finally:
        os.close(descriptor)
    return details.partition("mnt_id:")[2].split()[0] in mount_ids
