"""The guard's hooks where the system refuses something."""

from __future__ import annotations

import os
import selectors
import signal
import time

from hamcrest import assert_that, contains_string, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.forked import ForkedHooks
from flip.guard.messages import Said
from flip.programs.call import Hook, HookCall


class ForkedTests(SynchronousTestCase):
    """A hook that runs until it is killed."""

    def setUp(self) -> None:
        self.said: list[Said] = []
        selector = selectors.DefaultSelector()
        self.addCleanup(selector.close)
        self.hooks = ForkedHooks(time.monotonic, selector, os.environb, self.said.append)
        hook = Hook("down", ("/bin/sh", "-c", "exec sleep 60"))
        call = HookCall(hook, "down", "ip", "a", "{}", "me", 60.0, ("a",))
        self.pid = self.hooks.start(1, call, time.monotonic() + 60)

    def end(self) -> list[str | None]:
        """It is killed; what the guard hears of it."""
        os.kill(self.pid, signal.SIGKILL)
        os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)
        failures: list[str | None] = []
        self.hooks.reap(lambda number, failure, said: failures.append(failure))
        return failures

    def test_may_not_be_signalled(self) -> None:
        """One that became another user's is reported and waited for; the guard lives on."""

        def refuse(group: int, number: int) -> None:
            raise PermissionError

        self.patch(os, "killpg", refuse)
        self.hooks.signal(1, signal.SIGTERM)
        assert_that(self.said, has_length(1))
        assert_that(self.said[0].line, contains_string("cannot send SIGTERM"))
        assert_that(self.end(), equal_to(["killed by SIGKILL"]))
