"""Reaping of orphaned processes: as PID 1 in a container, and once after `flip restart`.

A hook's background processes are reparented to PID 1 when the hook exits. Unless they are reaped,
they remain zombies and use up PIDs.
"""

from __future__ import annotations

import os

from twisted.internet.interfaces import IReactorTime
from twisted.internet.process import reapAllProcesses, reapProcessHandlers
from twisted.internet.task import LoopingCall

INIT_PID = 1  # the PID of a container's init process
PAUSE = 1.0  # seconds between checks


def start_reaping(clock: IReactorTime) -> None:
    """Start reaping orphans periodically if this process is PID 1."""
    if os.getpid() == INIT_PID:
        loop = LoopingCall(reap)
        loop.clock = clock
        loop.start(PAUSE, now=False)


def reap() -> None:
    """Reap the children that have exited, except those with a Twisted reap handler."""
    reapAllProcesses()
    while True:
        try:
            # WNOWAIT only looks, so that Twisted still gets the status of its own children.
            ended = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        except ChildProcessError:
            return
        # `waitid` would keep returning that child, so the rest wait for the next call.
        if ended is None or ended.si_pid in reapProcessHandlers:
            return
        os.waitpid(ended.si_pid, os.WNOHANG)
