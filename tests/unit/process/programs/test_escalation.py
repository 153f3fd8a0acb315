"""The signals that end a program after its timeout."""

from __future__ import annotations

import math
import signal

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.process.programs.escalation import Escalation


class EscalationTests(SynchronousTestCase):
    """TERM, KILL, and then nothing more; each when it is due."""

    def signals(self, escalation: Escalation, late: float = 0.0) -> list[tuple[float, int | None]]:
        """Return the time and number of each signal, until none is due.

        :param late: the delay of each step, in seconds.
        """
        sent = []
        while escalation.due < math.inf:
            now = escalation.due + late
            sent.append((now, escalation.escalate(now)))
        return sent

    def test_ordinary_hook_gets_its_timeout_and_a_full_grace_period(self) -> None:
        expected = [(110.0, signal.SIGTERM), (111.0, signal.SIGKILL), (112.0, None)]
        assert_that(self.signals(Escalation(100.0, 10.0)), equal_to(expected))
        expected = [(115.0, signal.SIGTERM), (121.0, signal.SIGKILL), (127.0, None)]
        assert_that(self.signals(Escalation(100.0, 10.0), late=5.0), equal_to(expected))

    def test_inner_grace_period_keeps_kill_at_the_timeout(self) -> None:
        """Peers wait for such a hook, so TERM may be late but KILL may not."""
        escalation = Escalation(100.0, 2.0, grace=0.5)
        assert_that((escalation.due, escalation.escalate(101.9)), equal_to((101.5, signal.SIGTERM)))
        assert_that((escalation.due, escalation.escalate(102.0)), equal_to((102.0, signal.SIGKILL)))
        assert_that(escalation.verdict, equal_to("timed out after 2 s: terminated, then killed"))

    def test_kill_happens_once_and_keeps_the_first_reason(self) -> None:
        escalation = Escalation(100.0, 10.0)
        assert_that(escalation.kill(101.0, "cancelled"), equal_to(signal.SIGKILL))
        assert_that(escalation.kill(101.5, "late"), equal_to(None))
        assert_that((escalation.due, escalation.verdict), equal_to((102.0, "cancelled")))
        assert_that(escalation.escalate(102.0), equal_to(None))
