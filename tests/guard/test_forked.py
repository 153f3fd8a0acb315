"""The guard's hooks when the operating system refuses an operation."""

from __future__ import annotations

import os
import selectors
import signal
import time

from hamcrest import assert_that, contains_string, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.forked import ForkedHooks
from flip.guard.messages import OutputLine
from flip.programs.call import Hook, HookCall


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

    def test_refused_signal_is_reported_and_the_hook_is_still_reaped(self) -> None:
        """A hook can become a different user's process."""

        def refuse(group: int, number: int) -> None:
            raise PermissionError

        self.patch(os, "killpg", refuse)
        self.hooks.signal(1, signal.SIGTERM)
        assert_that(self.output, has_length(1))
        assert_that(self.output[0].line, contains_string("SIGTERM"))
        assert_that(self.end(), equal_to(["killed by SIGKILL"]))
