"""The part of `flip.startup_check` that refuses to replace a daemon that is too old."""

from __future__ import annotations

import os
from contextlib import suppress

from flip.base.support import require_supported
from flip.config import Config
from flip.control import client
from flip.control.socket_discovery import directories, discover
from flip.errors import CannotRestart, ControlUnavailable
from flip.process.predecessor import Predecessor
from flip.process.preflight import UNKNOWN_PID, listener

STATUS_LIMIT = 30.0  # seconds for the running daemon to report its status


def refuse_old_daemon(config: Config, running: Predecessor | None) -> None:
    """Refuse the restart of the daemon that has started this process, unless it is supported.

    :param running: None if a user runs the check, or a daemon too old to describe itself.
    :raises OldNode: it is too old.
    :raises CannotRestart: its version is unknown.
    """
    if running is None:
        version = _ask_for_version(config, os.getppid())
    else:
        version = running.version or _ask_for_version(config, running.pid)
    if version is not None:
        require_supported(version)
    elif running is not None:
        raise CannotRestart(
            f"The running version is unknown, because it does not answer on {config.control}. If"
            " you have changed 'control', undo that, restart, and then change it."
        )


def _ask_for_version(config: Config, pid: int) -> str | None:
    """Return the version of the node in a process; None if it answers on no known socket."""
    user = os.geteuid()
    # The file may name a new socket for the next run.
    registered = discover(directories(os.environ, user), user).answering
    for socket in (config.control, *registered):
        if listener(socket) in (pid, UNKNOWN_PID):
            with suppress(ControlUnavailable):
                status = client.request(socket, "status", timeout=STATUS_LIMIT)
                if status["id"] == config.id:
                    return str(status["version"])
    return None
