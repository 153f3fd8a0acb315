"""The first process of a container is the last parent of all others, and has to reap them.

What a hook leaves in the background is nobody's child when the hook has ended, so it becomes this
process's. Nobody waits for its end: it would stay a zombie, and take a number, for ever.
"""

from __future__ import annotations

import os

from twisted.internet.interfaces import IReactorTime
from twisted.internet.process import reapAllProcesses, reapProcessHandlers
from twisted.internet.task import LoopingCall

FIRST = 1  # the process id of a container's first process
PAUSE = 1.0  # seconds between two looks


def adopt(clock: IReactorTime) -> None:
    """Reap orphans from now on, if they come to this process."""
    if os.getpid() == FIRST:
        looking = LoopingCall(reap)
        looking.clock = clock
        looking.start(PAUSE, now=False)


def reap() -> None:
    """Reap the children that have ended, but for those whose status somebody waits for."""
    reapAllProcesses()
    while True:
        try:
            ended = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        except ChildProcessError:
            return
        if ended is None or ended.si_pid in reapProcessHandlers:
            return
        os.waitpid(ended.si_pid, os.WNOHANG)
