"""Tests for `flip.process.realtime`, without asking the kernel for anything."""

from __future__ import annotations

import builtins
import errno
import os
import resource
import subprocess
import sys
import threading
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.process import realtime


class PrecedeTests(SynchronousTestCase):
    """The share of a busy host's processor, with a real process."""

    SCRIPT = (
        "import os; from flip import realtime; realtime.precede({pid})\n"
        "print(open('/proc/self/autogroup').read().split()[-1], flush=True)\n"
        "if not os.fork(): os.setsid(); print(open('/proc/self/autogroup').read().split()[-1])\n"
    )

    def shares(self, pid: str) -> list[str]:
        """What a process has that asks for more, and a hook of it."""
        if not os.path.exists("/proc/self/autogroup"):
            self.skipTest("needs Linux with autogroup")
        ran = subprocess.run(
            [sys.executable, "-c", self.SCRIPT.format(pid=pid)],
            stdout=subprocess.PIPE, text=True, check=True, start_new_session=True,
            env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)},
        )  # fmt: skip
        return ran.stdout.split()

    def test_share(self) -> None:
        """The process has more of it, where it may; what it starts in another session has not."""
        expected = str(realtime.PREFERENCE) if realtime._capable() else "0"
        for pid in ("", "os.getpid()"):
            assert_that(self.shares(pid), equal_to([expected, "0"]))

    def test_terminal(self) -> None:
        """Whoever sits at a terminal keeps the host as it was."""
        self.patch(realtime, "TERMINAL", os.devnull)
        self.patch(os, "getpid", lambda: self.fail("it asks for more"))
        realtime.precede()


class EnterTests(SynchronousTestCase):
    """What is asked of the kernel, and what is said when it refuses."""

    def setUp(self) -> None:
        self.asked: list[tuple[int, int, int]] = []
        self.refusal: OSError | None = None
        self.patch(os, "sched_setscheduler", self.set)

    def set(self, pid: int, policy: int, param: Any) -> None:
        if self.refusal is not None:
            raise self.refusal
        self.asked.append((pid, policy, param.sched_priority))

    def test_entered(self) -> None:
        """Round robin, that no child inherits."""
        assert_that(realtime.enter(10), none())
        policy = os.SCHED_RR | os.SCHED_RESET_ON_FORK
        assert_that(self.asked, equal_to([(0, policy, 10)]))

    def test_not_asked(self) -> None:
        """Without a priority nothing is done."""
        assert_that([realtime.enter(0), realtime.complaint(0)], equal_to([None, None]))
        assert_that(self.asked, equal_to([]))

    def test_checked(self) -> None:
        """A check leaves the process as it was.

        Another thread tries it: with RLIMIT_RTPRIO alone there is no way back.
        """
        threads: list[threading.Thread] = []
        self.patch(os, "sched_setscheduler", lambda *_: threads.append(threading.current_thread()))
        assert_that(realtime.complaint(10), none())
        assert_that([thread is threading.main_thread() for thread in threads], equal_to([False]))

    def test_not_permitted(self) -> None:
        """What is missing is named, with the limit that there is."""
        self.refusal = PermissionError(errno.EPERM, "Operation not permitted")
        self.patch(realtime, "_capable", lambda: False)
        self.patch(resource, "getrlimit", lambda which: (3, 3))
        expected = (
            "requires CAP_SYS_NICE or an RLIMIT_RTPRIO of at least 10, but the limit is 3"
            " (systemd: LimitRTPRIO=10)"
        )
        assert_that(realtime.enter(10), equal_to(expected))
        assert_that(realtime.complaint(10), equal_to(expected))

    def test_no_budget(self) -> None:
        """With the capability it is the cgroup."""
        self.refusal = PermissionError(errno.EPERM, "Operation not permitted")
        self.patch(realtime, "_capable", lambda: True)
        assert_that(str(realtime.enter(10)), contains_string("cpu.rt_runtime_us"))

    def test_container(self) -> None:
        """The limit is high enough, and it is refused all the same."""
        self.refusal = PermissionError(errno.EPERM, "Operation not permitted")
        self.patch(realtime, "_capable", lambda: False)
        for limit in (10, resource.RLIM_INFINITY):
            self.patch(resource, "getrlimit", lambda which, limit=limit: (limit, limit))
            assert_that(str(realtime.enter(10)), contains_string("permits it, but"))

    def test_no_proc(self) -> None:
        """Without /proc nobody knows of capabilities, and nothing breaks."""
        self.refusal = PermissionError(errno.EPERM, "Operation not permitted")
        self.patch(builtins, "open", _no_file)
        assert_that(str(realtime.enter(10)), contains_string("RLIMIT_RTPRIO"))

    def test_refused(self) -> None:
        """Any other error is told."""
        self.refusal = OSError(errno.EINVAL, "Invalid argument")
        assert_that(str(realtime.enter(10)), contains_string("Invalid argument"))

    def test_other_systems(self) -> None:
        """A system that has it not says so."""
        self.patch(realtime, "os", object())
        self.patch(sys, "platform", "freebsd14")
        assert_that(str(realtime.enter(10)), contains_string("freebsd14 has no"))


def _no_file(*_: object, **__: object) -> None:
    raise FileNotFoundError
