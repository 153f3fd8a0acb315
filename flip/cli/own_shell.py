"""Warns an operator whose command may end their own shell, because that is in a guarded mount."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Collection
from contextlib import suppress

from flip.base.escaping import escape_line
from flip.units.mount_guard import guard_files
from flip.units.mount_guard.processes import Process, mounts, unit_of

DELAY = 5  # seconds in which an operator at a terminal can cancel


def warn_if_in_guarded_mount(command: str) -> None:
    """Print a warning if this process or one of its ancestors uses a guarded mount."""
    path = None
    with suppress(OSError):  # this user may not inspect the host
        path = used_mount_point(guard_files.guarded(guard_files.ROOT))
    if path is None:
        return
    warning = (
        f"warning: this shell or command uses {path}. If 'flip {command}' makes this host unmount"
        " that, flip ends them, and the change goes on. To avoid it, first run 'cd /', also in any"
        " outer shell."
    )
    print(escape_line(warning), file=sys.stderr)
    if os.isatty(0) and os.isatty(2):
        print(f"Press Ctrl-C within {DELAY} s to cancel.", file=sys.stderr)
        time.sleep(DELAY)


def used_mount_point(units: Collection[str]) -> str | None:
    """Return the path of one of these mounts that this process or an ancestor uses, if any.

    :raises OSError: this user may not inspect the host.
    """
    if not units:
        return None
    active = [mount for mount in mounts() if unit_of(mount.path) in units]
    pid = os.getpid()
    while active and pid > 1:
        with Process(pid) as process:
            for mount in active:
                with suppress(PermissionError):  # it is a different user's, unlike its parent
                    if process.uses(mount):
                        return mount.path
            pid = process.parent()
    return None
