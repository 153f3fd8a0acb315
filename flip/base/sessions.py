"""Signals the session that a hook leads.

Its process group is not enough: timeout(1) and shells with job control give their children a group
of their own. Only setsid(2) leaves a session. No system call addresses one, so its members are
looked up in /proc. Without that (the BSDs, macOS), only the leader's own group is reached.

The guard and the hooks import this module, so it uses only the standard library.
"""

from __future__ import annotations

import os
import signal
from contextlib import suppress

from flip.base.process_stat import read_stat

_PROC = "/proc"
_MOST_SCANS = 10  # processes that flip may not signal could create new groups forever


def signal_session(leader: int, number: int) -> None:
    """Send a signal to each process group of a session, once.

    :raises OSError: the leader's own group is gone or may not be signalled. The others have been.
    """
    try:
        os.killpg(leader, number)
    finally:
        signalled = {leader}
        for _ in range(_MOST_SCANS):  # a member may create a group between a scan and its signal
            groups = set(_members(leader).values()) - signalled
            if not groups:
                break
            signalled |= groups
            for group in groups:
                with suppress(ProcessLookupError, PermissionError):
                    os.killpg(group, number)


def kill_session(leader: int) -> None:
    """Kill the session of a leader that is running or has just exited.

    The kernel does not reuse an ID this quickly, and never while the session has members.
    """
    with suppress(ProcessLookupError, PermissionError):
        signal_session(leader, signal.SIGKILL)


def session_remains(leader: int) -> bool:
    """Return whether a session still has members."""
    try:
        os.killpg(leader, 0)
    except ProcessLookupError:
        return bool(_members(leader))
    except PermissionError:  # they have switched to a different user
        return True
    return True


def session_predates(leader: int, moment: float) -> bool:
    """Return whether a member of a session had started by `moment`, in seconds since boot.

    That tells an old session from a later one that has reused its ID.
    """
    ticks = moment * os.sysconf("SC_CLK_TCK")
    for pid in _members(leader):
        with suppress(OSError):  # it has exited
            if read_stat(f"{_PROC}/{pid}").started <= ticks:
                return True
    return False


def _members(leader: int) -> dict[int, int]:
    """Return the process group of each member of a session, by PID."""
    try:
        pids = [int(name) for name in os.listdir(_PROC) if name.isdecimal()]
    except OSError:
        return {}
    members = {}
    for pid in pids:
        with suppress(OSError):  # it has exited
            if os.getsid(pid) == leader:
                members[pid] = os.getpgid(pid)
    return members
