"""Entry point of the guard process: ``python -IS .../flip/guard NODE LOCK [PRIORITY]``.

The guard (lease watchdog) runs the hooks of exclusive systems, and releases their resources on time
even if the daemon fails. `flip.guard.link` starts it, with the connection to the daemon as its
standard input. The guard imports no third-party package, not even Twisted, so that it starts in
about 30 ms and stays small.
"""

from __future__ import annotations

import os
import resource
import socket
import sys
import time
from contextlib import suppress
from functools import partial

# The directory that contains the package `flip`.
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))

NICENESS = -10  # deadlines matter more than throughput
_STDIN = 0


def main() -> None:
    """Run a node's guard until it is no longer needed."""
    niceness = os.getpriority(os.PRIO_PROCESS, 0)
    _raise_priority()  # first, because imports can otherwise take seconds on a busy host
    sys.path.insert(0, ROOT)  # -IS omits site-packages, so import flip from this location
    # Nothing of flip is imported later, because pip may have replaced its files by then.
    from flip.guard import own_log
    from flip.guard.loop import Loop
    from flip.process import realtime
    from flip.process.programs.protection import expose

    node, lock_path, *priority = sys.argv[1:]
    with suppress(OSError), open("/proc/self/comm", "w", encoding="ascii") as process_name:
        process_name.write("flip-guard")
    realtime_problem = realtime.enter(int(priority[0])) if priority else None
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):
        # All data points may be released at once, and each hook needs three descriptors.
        _, hard_limit = limits
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))

    def prepare() -> None:
        """Undo the guard's privileges in a hook's process, before exec."""
        _restore_limits(niceness, limits)
        expose()  # to the OOM killer, from which the guard may be protected

    clock_id = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    loop = Loop(
        clock=lambda: time.clock_gettime(clock_id),
        connection=socket.socket(fileno=os.dup(_STDIN)),
        lock=lock_path,
        environ=os.environb,
        log_line=partial(own_log.log_line, node),
        prepare=prepare,
        log_critical=partial(own_log.log_critical, node),
    )
    # Leave only the loop's descriptor, so that closing it really ends the connection.
    with open(os.devnull, "rb") as devnull:
        os.dup2(devnull.fileno(), _STDIN)
    if realtime_problem is not None:
        loop.note(f"runs without real-time priority: {realtime_problem}")
    sys.dont_write_bytecode = True  # a late import must not wait for a frozen disk
    loop.run()
    own_log.flush()


def _raise_priority() -> None:
    """Raise this process's priority if permitted. Hooks do not inherit it."""
    with suppress(AttributeError, OSError):  # requires Linux and root
        policy = os.sched_getscheduler(0)
        os.sched_setscheduler(0, policy | os.SCHED_RESET_ON_FORK, os.sched_getparam(0))
        os.setpriority(os.PRIO_PROCESS, 0, NICENESS)


def _restore_limits(niceness: int, limits: tuple[int, int]) -> None:
    """Restore the daemon's niceness and descriptor limit in a hook's process, before exec."""
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    with suppress(OSError):  # fails only for a negative niceness; SCHED_RESET_ON_FORK has set 0
        os.setpriority(os.PRIO_PROCESS, 0, niceness)


if __name__ == "__main__":
    main()
