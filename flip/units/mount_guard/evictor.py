"""``python -m flip.units.mount_guard.evictor PATH``: ends a mount's users, and frees its disk.

flip-unmount@.service runs it as root. The units hook starts that after each unmount, whether it has
failed or not: a bind mount, a copy in a different namespace or a lazy unmount can keep the disk.

It signals nobody unless it may end all users, because one is enough to keep the mount busy.
"""

from __future__ import annotations

import os
import re
import signal
import sys
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, suppress
from itertools import takewhile
from typing import NamedTuple

from flip.base.escaping import escape_line
from flip.base.subprocesses import run_command
from flip.errors import NoExitStatus, SystemdUnavailable
from flip.units import permissions
from flip.units.mount_guard import guard_files, records
from flip.units.mount_guard.disks import BlockDevice, disk_of
from flip.units.mount_guard.processes import (
    PROCESSES,
    MountEntry,
    Process,
    mount_at,
    mounts,
    unit_of,
)
from flip.units.permissions import Permissions

GRACE = 3.0  # seconds between SIGTERM and SIGKILL
LIMIT = 5.0  # seconds after which a remaining process is a failure
LONGEST_UNMOUNT = 3600.0  # seconds; it includes the flush of the disk
POLL = 0.1
EXIT_POLL = 0.005  # far below the 0.1 s after which systemd restarts a service by default
# An interactive shell ignores SIGTERM, and a stopped process handles no signal.
REQUESTS = (signal.SIGTERM, signal.SIGHUP, signal.SIGCONT)
# The control groups of systemd's managers, and of the services that flip and the host depend on.
VITAL_GROUP = re.compile(
    r"/init\.scope|/user\.slice/[^/]+/user@\d+\.service/init\.scope"
    r"|/system\.slice/(system-[^/]+\.slice/)?"
    r"(flip|flip-handover|dbus|dbus-broker|polkit|systemd-[^/@]+)(@[^/]*)?\.service(/.*)?"
)


class Refusal(Exception):
    """The mount cannot be freed; the message says why."""


class DiskHold(NamedTuple):
    """A way in which processes keep a disk from being unmounted.

    :ivar effect: what such a process does, for the log.
    :ivar is_held_by: returns whether a process is one of them.
    :ivar release: tries what they prevent, and returns whether nothing is left to do.
    """

    effect: str
    is_held_by: Callable[[Process], bool]
    release: Callable[[], bool]


def evict(path: str, allowed: Permissions) -> None:
    """End the users of the mount at `path`. If it is then unmounted, free its disk.

    :raises Refusal: the mount or its disk is still in use.
    """
    records.write_if_missing(path)
    if mount := mount_at(path):
        _end_users(_uses_of(mount), allowed.units)
        if mount_at(path):
            return  # the hook stops it again
    disk = disk_of(unit_of(path))
    if disk is not None and disk.is_held() and not _is_needed(disk, path, allowed.guarded):
        _free(disk, allowed.units)
    records.delete(path)


def _is_needed(disk: BlockDevice, path: str, guarded: Collection[str]) -> bool:
    """Return whether the host has a mount of the disk that a release of `path` must leave alone."""

    def is_listed(mount: MountEntry) -> bool:
        return unit_of(mount.path) in guarded and disk_of(unit_of(mount.path)) == disk

    present = disk.mounts_among(mounts())
    if any(map(is_listed, present)):
        return True  # the release of the last one frees the disk
    recorded = disk.mounts_among(records.read(path))
    earlier = {mount.view for mount in takewhile(lambda mount: not is_listed(mount), recorded)}
    for mount in present:
        if mount.view in earlier:
            _say(f"{disk.path} stays in use, because {mount.path} was mounted before {path}")
            return True
    return False


def _free(disk: BlockDevice, managed: Collection[str]) -> None:
    """Remove the host's other mounts of a disk, and then end the processes that still hold it."""
    for mount in reversed(disk.mounts_among(mounts())):
        if mount in mounts():  # an unmount can propagate
            _say(f"unmounting {mount.path}, which holds {disk.path}")
            _unmount(mount, managed)
    if disk.is_held():
        hold = DiskHold(f"holds {disk.path}", disk.is_held_by, lambda: not disk.is_held())
        _end_users(hold, managed)
    deadline = time.monotonic() + LIMIT  # the kernel may still be closing the file system
    while disk.is_held():
        if time.monotonic() > deadline:
            raise Refusal(f"{disk.path} is still in use; {disk.suspects()}")
        time.sleep(POLL)


def _unmount(mount: MountEntry, managed: Collection[str]) -> None:
    hold = _uses_of(mount)
    if not hold.release():
        _end_users(hold, managed)
    if not hold.release():
        raise Refusal(f"cannot unmount {mount.path}, although no process uses it")


def _uses_of(mount: MountEntry) -> DiskHold:
    if nested := [other.path for other in mounts() if other.parent == mount.id]:
        raise Refusal(f'{nested[0]} is still mounted; list it in "units", after {mount.path}')

    def is_mounted() -> bool:
        return mount_at(mount.path) == mount  # the kernel reuses the ID of a mount that has gone

    def unmount() -> bool:
        # A supervisor would restart a user before the hook could ask systemd for this.
        if is_mounted():
            run_command(["umount", "--", mount.path], timeout=LONGEST_UNMOUNT)
        return not is_mounted()

    def is_used_by(process: Process) -> bool:
        return process.uses(mount) and is_mounted()

    return DiskHold(f"keeps {mount.path} busy", is_used_by, unmount)


def _end_users(hold: DiskHold, managed: Collection[str]) -> None:
    began = time.monotonic()
    asked: set[int] = set()
    killed: set[int] = set()
    while True:
        with ExitStack() as descriptors:
            users = {descriptors.enter_context(user): name for user, name in _users(hold, managed)}
            waited = time.monotonic() - began
            if not users:
                _await_last_writes(asked)
                return
            if asked and waited > LIMIT:
                raise Refusal(_failure(users, killed))
            for user, name in users.items():
                with suppress(ProcessLookupError, FileNotFoundError):
                    if user.pid not in asked:
                        asked.add(user.pid)
                        _say(f"ending {name}, which {hold.effect}")
                        for number in REQUESTS:
                            user.send(number)
                    elif waited > GRACE:
                        killed.add(user.pid)
                        user.send(signal.SIGKILL)
            _await_exits(users)
        if hold.release():
            return
        time.sleep(POLL)


def _await_exits(users: Collection[Process]) -> None:
    deadline = time.monotonic() + POLL
    while time.monotonic() < deadline and not all(user.has_exited() for user in users):
        time.sleep(EXIT_POLL)


def _await_last_writes(pids: Collection[int]) -> None:
    """Wait without a limit, because the last process of a namespace flushes its disks to exit."""
    for pid in pids:
        with suppress(ProcessLookupError, FileNotFoundError), Process(pid) as process:
            while process.is_exiting():
                time.sleep(POLL)


def _failure(users: Mapping[Process, str], killed: Collection[int]) -> str:
    if survivors := [name for user, name in users.items() if user.pid in killed]:
        return f"cannot end {', '.join(survivors)}"
    return f"new users keep appearing, such as {min(users.values())}; stop what starts them"


def _users(hold: DiskHold, managed: Collection[str]) -> Iterator[tuple[Process, str]]:
    """Yield each process that has a hold, with its description. The caller must close it.

    :raises Refusal: one of them must not be ended.
    """
    for entry in PROCESSES.glob("[0-9]*"):
        with suppress(OSError), ExitStack() as unless_it_uses:
            process = unless_it_uses.enter_context(Process(int(entry.name)))
            if not hold.is_held_by(process):
                continue
            name = f"process {process.pid} ({process.name()}) in {process.control_group()}"
            if reason := _reason_to_spare(process, managed):
                raise Refusal(f"{name} {hold.effect}, and {reason}")
            unless_it_uses.pop_all()
            yield process, name


def _reason_to_spare(process: Process, managed: Collection[str]) -> str | None:
    group = process.control_group()
    is_listener = process.name() == "sshd" and process.parent() == 1
    if process.pid == 1 or VITAL_GROUP.fullmatch(group) or is_listener or _is_flip(process):
        return "is never ended"
    # SIGKILL would cost a database its clean stop.
    for unit in group.split("/"):
        template = re.sub(r"@.*\.", "@.", unit)
        if unit in managed or template in managed:
            return f'flip has not stopped {unit}; list that in the same "units", after the mount'
    return None


def _is_flip(process: Process) -> bool:
    """Recognize a daemon that runs outside flip's units, and its lease watchdog."""
    words = {os.path.basename(word) for word in process.arguments()}
    return {"twistd", "flip"} <= words or process.name() == "flip-guard"


def _say(line: str) -> None:
    print(escape_line(line), flush=True)


def main(path: str) -> int:
    """Free a mount, and return the exit status."""
    try:
        evict(path, permissions.read(guard_files.ROOT))
    except (Refusal, NoExitStatus, SystemdUnavailable, OSError, ValueError) as error:
        print(escape_line(f"cannot free {path}: {error}"), file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
