"""``python -IS .../flip/guard NODE LOCK [PRIORITY]``: the guard's process.

Its standard input is the connection to the daemon. It never imports Twisted, or
anything else that is not Python's own: it starts in some 30 ms and stays small.
"""

from __future__ import annotations

import os
import resource
import socket
import sys
import time
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from flip.process.spool import Spool

ROOT = os.path.dirname(os.path.abspath(__file__))
for _ in range(2):
    ROOT = os.path.dirname(ROOT)

NICENESS = -10  # a deadline is worth more than throughput
PATIENCE = 1.0  # seconds for who reads its last words


def main() -> None:
    """Be the guard of a node until it is not needed any more."""
    niceness = os.getpriority(os.PRIO_PROCESS, 0)
    _be_preferred()  # first of all: on a busy host the imports take seconds without it
    sys.path.insert(0, ROOT)  # without site, flip is where this file is
    from flip.guard.loop import Loop
    from flip.process import realtime
    from flip.programs.protection import expose

    node, lock, *priority = sys.argv[1:]
    with suppress(OSError), open("/proc/self/comm", "w", encoding="ascii") as name:
        name.write("flip-guard")
    missing = realtime.enter(int(priority[0])) if priority else None
    if missing is not None:
        _say(node, f"the guard is not real-time: {missing}")
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):
        # All data points are let go of at once, with three descriptors each.
        resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))

    def prepare() -> None:
        _be_ordinary(niceness, limits)
        expose()

    clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    loop = Loop(
        lambda: time.clock_gettime(clock),
        socket.socket(fileno=os.dup(0)),
        lock,
        os.environb,
        lambda text: _say(node, text),
        prepare,
    )
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)
    loop.run()
    if _errors.cache_info().currsize:
        _errors().finish(PATIENCE)


def _be_preferred() -> None:
    """Run before others where that is allowed; the hooks do not inherit it."""
    with suppress(AttributeError, OSError):  # Linux only, and only for root
        policy = os.sched_getscheduler(0)
        os.sched_setscheduler(0, policy | os.SCHED_RESET_ON_FORK, os.sched_getparam(0))
        os.setpriority(os.PRIO_PROCESS, 0, NICENESS)


def _be_ordinary(niceness: int, limits: tuple[int, int]) -> None:
    """In a hook, before it begins: have no more than the daemon had."""
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    with suppress(OSError):  # a negative one, which it could not keep anyway
        os.setpriority(os.PRIO_PROCESS, 0, niceness)


def _say(node: str, text: str) -> None:
    """Write to standard error, by a thread: whoever reads that, or a disk, may stand still."""
    from flip.escaping import escape_text

    stamp = time.strftime("%Y-%m-%dT%H:%M:%S%z")
    for line in escape_text(text).splitlines():
        _errors().put(f"{stamp} [flip-guard {node}] {line}\n")


@cache
def _errors() -> Spool[str]:
    # Only now: while there is a daemon, a guard has nothing to say itself.
    from threading import Event

    from flip.process.sinks import SharedStream
    from flip.process.spool import Spool

    stream = SharedStream(2, Event())
    spool = Spool(
        lambda lines: stream.write("".join(lines).encode("utf-8", "backslashreplace")),
        lambda count, seconds: f"[flip-guard] {count} lines are missing here\n",
    )
    spool.start()
    return spool


if __name__ == "__main__":
    main()
