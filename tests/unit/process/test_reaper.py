"""Reaping the orphaned processes that flip inherits."""

from __future__ import annotations

import json
import os
import subprocess
import sys

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.process import reaper

# A process that adopts orphans like a container's first one. Each hook leaves one behind, which
# ends before the hook does, or after it.
ADOPTER = """
import ctypes, json, os
PR_SET_CHILD_SUBREAPER = 36
ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)

from twisted.internet import reactor
from twisted.internet.task import LoopingCall
from flip.process.programs.child import Child
from flip.process import reaper as orphans

statuses = []

def begin():
    for n in range(1, 9):
        script = f"(sleep 0.0{n} &) ; sleep 0.05; exit {n}".encode()
        child = Child(reactor, [b"/bin/sh", b"-c", script], {b"PATH": b"/usr/bin:/bin"}, b"")
        child.watch(lambda stream, data: None, statuses.append)
    LoopingCall(look).start(0.01)

def look():
    orphans.reap()
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:  # there is none left, neither running nor a zombie
        if len(statuses) == 8:
            print(json.dumps(sorted(statuses)))
            reactor.stop()

reactor.callWhenRunning(begin)
reactor.run()
"""


class OrphanTests(SynchronousTestCase):
    def test_orphans_are_reaped_without_stealing_hook_statuses(self) -> None:
        if not sys.platform.startswith("linux"):
            self.skipTest("needs PR_SET_CHILD_SUBREAPER")
        ran = subprocess.run(
            [sys.executable, "-c", ADOPTER],
            env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)},
            stdout=subprocess.PIPE,
            check=True,
            timeout=60,
        )
        assert_that(json.loads(ran.stdout), equal_to([*range(1, 9)]))

    def test_only_pid_1_reaps_orphans(self) -> None:
        reaps: list[None] = []
        self.patch(reaper, "reap", lambda: reaps.append(None))
        clock = Clock()
        reaper.start_reaping(clock)
        assert_that(clock.getDelayedCalls(), empty())
        self.patch(os, "getpid", lambda: reaper.INIT_PID)
        reaper.start_reaping(clock)
        clock.pump([reaper.PAUSE] * 3)
        assert_that(len(reaps), equal_to(3))
