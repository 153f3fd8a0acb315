"""Gives the mounts that are already allowed their guards, as the last step of an upgrade.

The package runs this module as root, and ``flip setup`` and ``flip restart`` call it. A guard lets
a release end the processes in the mount. So none is added while a node has yet to restart, which
releases the mount, or while the upgrade itself uses the mount.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress

import flip
from flip.base.escaping import escape_line
from flip.cli.installation import allow
from flip.cli.installation.guard_choice import GuardRequest
from flip.cli.local_nodes import STATUS_TIMEOUT, answering_sockets
from flip.cli.own_shell import used_mount_point
from flip.config import paths
from flip.control import client
from flip.errors import FlipError
from flip.hooks import units
from flip.units import permissions
from flip.units.mount_guard import guard_files
from flip.units.mount_guard.coverage import exclusive_mounts


def add_guards() -> None:
    """Add the missing guards. A problem is only printed, because the node works without them."""
    is_configured = os.path.exists(paths.SYSTEM_FILE) and os.path.isdir(units.BOOTED)
    if os.geteuid() != 0 or not is_configured or guard_files.choice() is False:
        return
    try:
        _add_missing()
    except (FlipError, OSError, ValueError) as error:
        _warn(str(error))


def _warn(reason: str) -> None:
    print(f"warning: the mounts are NOT guarded yet. {reason}", file=sys.stderr)


def _add_missing() -> None:
    """Guard the allowed mounts that exclusive systems list, unless that has to wait.

    :raises FlipError, OSError, ValueError: why some remain unguarded.
    """
    granted = permissions.read(allow.ROOT)
    unguarded = {name for name in granted.units if name.endswith(".mount")} - granted.guarded
    if not unguarded or _awaits_restart():
        return
    systems = allow.served_systems(str(paths.SYSTEM_FILE), None)
    missing = unguarded & exclusive_mounts(systems)
    if not missing:
        return
    if path := used_mount_point(missing):
        _warn(
            f"This shell or command uses {escape_line(path)}, and the guard could end it. Run"
            " 'cd /', also in any outer shell, and then run as root: flip allow"
        )
        return
    allow.allow((), None, print, keep=True, guard=GuardRequest(guard_files.choice(), systems))


def _awaits_restart() -> bool:
    """Return whether a node on this host runs a different version than the installed one."""
    for control in answering_sockets():
        with suppress(FlipError, LookupError, TypeError):  # it hangs, or is not a node
            status = client.request(control, "status", timeout=STATUS_TIMEOUT)
            if status["version"] != flip.__version__:
                return True
    return False


if __name__ == "__main__":
    add_guards()
