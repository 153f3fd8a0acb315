"""``python -m flip.units.mount_guard.evictor PATH``: ends the processes that keep a mount busy.

flip-unmount@.service runs it as root, and the units hook starts that after an unmount has failed.
It signals nobody unless it may end all users, because one is enough to keep the mount busy.
"""

from __future__ import annotations

import os
import re
import signal
import sys
import time
from collections.abc import Collection, Iterator
from contextlib import ExitStack, suppress

from flip.escaping import escape_line
from flip.units import permissions
from flip.units.mount_guard import guard_files
from flip.units.mount_guard.processes import PROCESSES, MountEntry, Process, mount_at, mounts

GRACE = 3.0  # seconds between SIGTERM and SIGKILL
LIMIT = 5.0  # seconds after which a remaining process is a failure
POLL = 0.1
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


def evict(path: str, managed: Collection[str]) -> None:
    """End the users of the mount at `path`, and print the name of each.

    :param managed: the units and templates that flip stops by itself.
    :raises Refusal: users remain.
    """
    mount = mount_at(path)
    if mount is None:
        return
    if nested := [other.path for other in mounts() if other.parent == mount.id]:
        raise Refusal(f'{nested[0]} is still mounted; list it in "units", after {path}')
    began = time.monotonic()
    asked: set[int] = set()
    while mount_at(path) == mount:  # the kernel reuses the ID of a mount that has gone
        with ExitStack() as descriptors:
            users = {descriptors.enter_context(user): name for user, name in _users(mount, managed)}
            waited = time.monotonic() - began
            if not users:
                return
            if asked and waited > LIMIT:
                raise Refusal(f"cannot end {', '.join(users.values())}")
            for user, name in users.items():
                with suppress(ProcessLookupError, FileNotFoundError):
                    if user.pid not in asked:
                        asked.add(user.pid)
                        print(escape_line(f"ending {name}, which keeps {path} busy"), flush=True)
                        for number in REQUESTS:
                            user.send(number)
                    elif waited > GRACE:
                        user.send(signal.SIGKILL)
        time.sleep(POLL)


def _users(mount: MountEntry, managed: Collection[str]) -> Iterator[tuple[Process, str]]:
    """Yield each user of a mount with its description. The caller must close it.

    :raises Refusal: a user must not be ended.
    """
    for entry in PROCESSES.glob("[0-9]*"):
        with suppress(OSError), ExitStack() as unless_it_uses:
            process = unless_it_uses.enter_context(Process(int(entry.name)))
            if not process.uses(mount):
                continue
            name = f"process {process.pid} ({process.name()}) in {process.control_group()}"
            if reason := _reason_to_spare(process, managed):
                raise Refusal(f"{name} keeps {mount.path} busy, and {reason}")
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


def main(path: str) -> int:
    """Free a mount, and return the exit status."""
    try:
        evict(path, permissions.read(guard_files.ROOT).units)
    except (Refusal, OSError, ValueError) as error:
        print(escape_line(f"cannot free {path}: {error}"), file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
