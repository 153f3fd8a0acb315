"""Running before other processes of a host (Linux), so that timers are on time under load.

Before most of them wherever that is allowed; before all ordinary ones on request, by SCHED_RR with
SCHED_RESET_ON_FORK. Hooks are ordinary again. It needs nothing but Python's own, because the guard
needs it, too. sched(7) and sched_setscheduler(2) say more.
"""

from __future__ import annotations

import os
import resource
import sys
from contextlib import suppress

LIMIT = "RLIMIT_RTPRIO"
TERMINAL = "/dev/tty"
PREFERENCE = -10  # niceness of a session: little work, that cannot wait
CAP_SYS_NICE = 23  # <linux/capability.h>


def precede(pid: int | None = None) -> None:
    """Give a process's session a greater share of a busy host's processor, where that is allowed.

    Linux shares the processor among sessions first (autogroup): niceness counts within one only.
    Each hook begins a session of its own, without this. A person's session stays as it is.

    :param pid: leads a session of its own; None: this process, whatever its session.
    """
    if pid is None:
        try:
            os.close(os.open(TERMINAL, os.O_RDWR | os.O_NOCTTY))
        except OSError:  # none belongs to this session
            pid = os.getpid()
        else:
            return
    with suppress(OSError), open(f"/proc/{pid}/autogroup", "w", encoding="ascii") as share:
        share.write(str(PREFERENCE))


def enter(priority: int) -> str | None:
    """Make this process real-time; returns what is missing when it may not be, else None.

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
        return _missing(priority)
    except OSError as error:
        return f"the kernel refuses priority {priority}: {error.strerror}"
    return None


def leave() -> None:
    """Make this process, which was real-time by `enter`, an ordinary one again."""
    if hasattr(os, "SCHED_RESET_ON_FORK"):  # which who lacks CAP_SYS_NICE cannot give up
        os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))


def complaint(priority: int) -> str | None:
    """What keeps this process from being real-time; None: nothing.

    A thread tries it and ends: who lacks CAP_SYS_NICE could not give up SCHED_RESET_ON_FORK again.
    """
    import threading  # the guard needs none

    found: list[str | None] = []
    trial = threading.Thread(target=lambda: found.append(enter(priority)))
    trial.start()
    trial.join()
    return found[0]


def _missing(priority: int) -> str:
    limit = resource.getrlimit(resource.RLIMIT_RTPRIO)[0]
    if _capable():
        return (
            "this cgroup has no real-time budget (cpu.rt_runtime_us), or a container keeps the"
            " capability CAP_SYS_NICE to itself"
        )
    if limit == resource.RLIM_INFINITY or limit >= priority:
        return (
            f"{LIMIT} would permit it, but this cgroup has no real-time budget"
            " (cpu.rt_runtime_us), or a container's filter refuses it"
        )
    return (
        f"it takes CAP_SYS_NICE, or {LIMIT} of {priority} or more, and that is {limit}"
        f" (systemd: LimitRTPRIO={priority})"
    )


def _capable() -> bool:
    try:
        with open("/proc/self/status", encoding="utf-8", errors="replace") as status:
            found = next((line for line in status if line.startswith("CapEff:")), "CapEff: 0")
    except OSError:  # a chroot, or another system
        return False
    return bool(int(found.split()[1], 16) >> CAP_SYS_NICE & 1)
