"""Tests for `flip.process.realtime`."""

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
    """The CPU share on a busy host, with a real process."""

    SCRIPT = (
        "import os; from flip.process import realtime; realtime.precede({pid})\n"
        "print(open('/proc/self/autogroup').read().split()[-1], flush=True)\n"
        "if not os.fork(): os.setsid(); print(open('/proc/self/autogroup').read().split()[-1])\n"
    )

    def shares(self, pid: str) -> list[str]:
        """Return the autogroup nice values of a process that raises its share, and of its hook."""
        if not os.path.exists("/proc/self/autogroup"):
            self.skipTest("needs Linux with autogroup")
        ran = subprocess.run(
            [sys.executable, "-c", self.SCRIPT.format(pid=pid)],
            stdout=subprocess.PIPE, text=True, check=True, start_new_session=True,
            env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)},
        )  # fmt: skip
        return ran.stdout.split()

    def test_cpu_share_is_raised_but_not_for_child_sessions(self) -> None:
        expected = str(realtime.PREFERENCE) if realtime._capable() else "0"
        for pid in ("", "os.getpid()"):
            assert_that(self.shares(pid), equal_to([expected, "0"]))

    def test_cpu_share_is_unchanged_on_a_terminal(self) -> None:
        self.patch(realtime, "TERMINAL", os.devnull)
        self.patch(os, "getpid", lambda: self.fail("the share was raised"))
        realtime.precede()


class EnterTests(SynchronousTestCase):
    """The scheduling request, and the messages when the kernel refuses it."""

    def setUp(self) -> None:
        self.requests: list[tuple[int, int, int]] = []
        self.refusal: OSError | None = None
        self.patch(os, "sched_setscheduler", self.set)

    def set(self, pid: int, policy: int, param: Any) -> None:
        if self.refusal is not None:
            raise self.refusal
        self.requests.append((pid, policy, param.sched_priority))

    def test_policy_is_round_robin_and_not_inherited(self) -> None:
        assert_that(realtime.enter(10), none())
        policy = os.SCHED_RR | os.SCHED_RESET_ON_FORK
        assert_that(self.requests, equal_to([(0, policy, 10)]))

    def test_priority_0_requests_nothing(self) -> None:
        assert_that([realtime.enter(0), realtime.problem(0)], equal_to([None, None]))
        assert_that(self.requests, equal_to([]))

    def test_check_runs_in_another_thread(self) -> None:
        """With RLIMIT_RTPRIO alone, the main thread could not restore its policy."""
        threads: list[threading.Thread] = []
        self.patch(os, "sched_setscheduler", lambda *_: threads.append(threading.current_thread()))
        assert_that(realtime.problem(10), none())
        assert_that([thread is threading.main_thread() for thread in threads], equal_to([False]))

    def test_missing_permission_is_reported_with_the_current_limit(self) -> None:
        self.refusal = PermissionError(errno.EPERM, "Operation not permitted")
        self.patch(realtime, "_capable", lambda: False)
        self.patch(resource, "getrlimit", lambda which: (3, 3))
        expected = (
            "requires CAP_SYS_NICE or an RLIMIT_RTPRIO of at least 10, but the limit is 3"
            " (systemd: LimitRTPRIO=10)"
        )
        assert_that(realtime.enter(10), equal_to(expected))
        assert_that(realtime.problem(10), equal_to(expected))

    def test_refusal_despite_the_capability_points_to_the_cgroup(self) -> None:
        self.refusal = PermissionError(errno.EPERM, "Operation not permitted")
        self.patch(realtime, "_capable", lambda: True)
        assert_that(str(realtime.enter(10)), contains_string("cpu.rt_runtime_us"))

    def test_refusal_despite_a_sufficient_limit_is_explained(self) -> None:
        self.refusal = PermissionError(errno.EPERM, "Operation not permitted")
        self.patch(realtime, "_capable", lambda: False)
        for limit in (10, resource.RLIM_INFINITY):
            self.patch(resource, "getrlimit", lambda which, limit=limit: (limit, limit))
            assert_that(str(realtime.enter(10)), contains_string("permits it, but"))

    def test_refusal_is_reported_without_proc(self) -> None:
        self.refusal = PermissionError(errno.EPERM, "Operation not permitted")
        self.patch(builtins, "open", _no_file)
        assert_that(str(realtime.enter(10)), contains_string("RLIMIT_RTPRIO"))

    def test_other_errors_are_reported(self) -> None:
        self.refusal = OSError(errno.EINVAL, "Invalid argument")
        assert_that(str(realtime.enter(10)), contains_string("Invalid argument"))

    def test_unsupported_platform_is_reported(self) -> None:
        self.patch(realtime, "os", object())
        self.patch(sys, "platform", "freebsd14")
        assert_that(str(realtime.enter(10)), contains_string("freebsd14 has no"))


def _no_file(*_: object, **__: object) -> None:
    raise FileNotFoundError
