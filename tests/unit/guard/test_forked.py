"""The guard's hooks when the operating system refuses an operation."""

from __future__ import annotations

import os
import selectors
import signal
import time
from unittest.mock import Mock

from hamcrest import assert_that, contains_string, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.forked import CANNOT_EXEC, ForkedHooks
from flip.guard.messages import OutputLine
from flip.process.programs.call import Hook, HookCall


class ForkedTests(SynchronousTestCase):
    """A hook that runs until it is killed."""

    def setUp(self) -> None:
        self.output: list[OutputLine] = []
        selector = selectors.DefaultSelector()
        self.addCleanup(selector.close)
        self.hooks = ForkedHooks(time.monotonic, selector, os.environb, self.output.append)
        hook = Hook("down", ("/bin/sh", "-c", "exec sleep 60"))
        call = HookCall(hook, "down", "ip", "a", "{}", "me", 60.0, ("a",))
        self.pid = self.hooks.start(1, call, time.monotonic() + 60)

    def end(self) -> list[str | None]:
        """Kill the hook and return the failures that the guard reaps."""
        os.kill(self.pid, signal.SIGKILL)
        os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)
        failures: list[str | None] = []
        self.hooks.reap(lambda number, failure, output: failures.append(failure))
        return failures

    def test_hook_without_a_process_group_yet_is_signalled_directly(self) -> None:
        self.addCleanup(self.end)
        kill = Mock()
        self.patch(os, "killpg", Mock(side_effect=ProcessLookupError))
        self.patch(os, "kill", kill)
        self.hooks.signal(1, signal.SIGKILL)
        kill.assert_called_once_with(self.pid, signal.SIGKILL)

    def test_alive_does_not_run_if_the_guard_dies_during_the_fork(self) -> None:
        self.end()
        self.patch(os, "getppid", lambda: -1)
        call = HookCall(Hook("up", ("/bin/true",)), "alive", "ip", "a", "{}", "me", 60.0, ("a",))
        self.pid = self.hooks.start(2, call, time.monotonic() + 60)
        self.addCleanup(self.end)
        result = os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)
        assert_that(result.si_status, equal_to(CANNOT_EXEC))

    def test_failed_fork_leaks_no_descriptors(self) -> None:
        """The retries of a `down` would use them up."""
        self.end()
        self.patch(os, "fork", Mock(side_effect=BlockingIOError))
        call = HookCall(Hook("down", ("/bin/true",)), "down", "ip", "a", "{}", "me", 60.0, ("a",))
        before = set(os.listdir("/dev/fd"))
        self.assertRaises(BlockingIOError, self.hooks.start, 2, call, time.monotonic() + 60)
        assert_that(set(os.listdir("/dev/fd")) - before, equal_to(set()))

    def test_refused_signal_is_reported_and_the_hook_is_still_reaped(self) -> None:
        """A hook can become a different user's process."""

        def refuse(group: int, number: int) -> None:
            raise PermissionError

        self.patch(os, "killpg", refuse)
        self.hooks.signal(1, signal.SIGTERM)
        assert_that(self.output, has_length(1))
        assert_that(self.output[0].line, contains_string("SIGTERM"))
        assert_that(self.end(), equal_to(["killed by SIGKILL"]))
