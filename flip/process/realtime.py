"""Scheduling priority on Linux, which keeps timers punctual under load.

flip raises its session's CPU share wherever that is permitted. On request it also uses SCHED_RR,
with SCHED_RESET_ON_FORK so that hooks run at normal priority. The guard imports this module, so it
uses only the standard library. See sched(7) and sched_setscheduler(2).
"""

from __future__ import annotations

import os
import resource
import sys
from contextlib import suppress

from flip.base.container import Remedy

LIMIT = "RLIMIT_RTPRIO"
TERMINAL = "/dev/tty"
PREFERENCE = -10  # autogroup niceness; flip needs little CPU, but needs it promptly
CAP_SYS_NICE = 23  # <linux/capability.h>


def precede(pid: int | None = None) -> None:
    """Give a process's session a larger CPU share, if permitted.

    Linux divides CPU time among sessions first (autogroup), so process niceness counts only within
    a session. Hooks start their own sessions and do not inherit the share. An interactive session
    is left unchanged.

    :param pid: a session leader; None for this process's session, unless that has a terminal.
    """
    if pid is None:
        try:
            os.close(os.open(TERMINAL, os.O_RDWR | os.O_NOCTTY))
        except OSError:  # no controlling terminal
            pid = os.getpid()
        else:
            return
    with suppress(OSError), open(f"/proc/{pid}/autogroup", "w", encoding="ascii") as share:
        share.write(str(PREFERENCE))


def enter(priority: int) -> str | None:
    """Switch this process to real-time scheduling; return the reason on failure, else None.

    :param priority: 1 to 99; 0 changes nothing.
    """
    if not priority:
        return None
    if not hasattr(os, "SCHED_RESET_ON_FORK"):
        return f"{sys.platform} has no SCHED_RESET_ON_FORK"
    try:
        policy = os.SCHED_RR | os.SCHED_RESET_ON_FORK
        os.sched_setscheduler(0, policy, os.sched_param(priority))
    except PermissionError:
        return _denial_reason(priority)
    except OSError as error:
        return f"the kernel rejected priority {priority}: {error.strerror}"
    return None


def leave() -> None:
    """Return this process to normal scheduling after `enter`."""
    if hasattr(os, "SCHED_RESET_ON_FORK"):  # clearing this flag requires CAP_SYS_NICE, so keep it
        os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))


def problem(priority: int) -> str | None:
    """Return the reason why this process cannot use real-time scheduling, or None if it can.

    The attempt runs in a temporary thread, because SCHED_RESET_ON_FORK cannot be cleared again
    without CAP_SYS_NICE.
    """
    import threading  # imported late, because the guard does not need it

    results: list[str | None] = []
    trial = threading.Thread(target=lambda: results.append(enter(priority)))
    trial.start()
    trial.join()
    return results[0]


def _denial_reason(priority: int) -> str:
    """Return the likely reason why the kernel has denied this real-time priority."""
    limit, _ = resource.getrlimit(resource.RLIMIT_RTPRIO)  # the soft limit
    if _capable():
        return (
            "this cgroup has no real-time budget (cpu.rt_runtime_us), or CAP_SYS_NICE applies only"
            " inside this container"
        )
    if limit == resource.RLIM_INFINITY or limit >= priority:
        return (
            f"{LIMIT} permits it, but this cgroup has no real-time budget"
            " (cpu.rt_runtime_us), or the container's system call filter denies it"
        )
    return (
        f"requires CAP_SYS_NICE or an {LIMIT} of at least {priority}, but the limit is {limit}"
        f" ({Remedy.REALTIME}{priority})"
    )


def _capable() -> bool:
    """Return whether this process has CAP_SYS_NICE."""
    try:
        with open("/proc/self/status", encoding="utf-8", errors="replace") as status:
            effective = next((line for line in status if line.startswith("CapEff:")), "CapEff: 0")
    except OSError:  # a chroot, or not Linux
        return False
    capabilities = int(effective.split()[1], 16)
    return bool(capabilities & (1 << CAP_SYS_NICE))
