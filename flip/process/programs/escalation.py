"""Termination of a hook that does not exit: SIGTERM, then SIGKILL after a grace period.

The guard also imports this module, so it uses only the standard library.
"""

from __future__ import annotations

import math
import signal

GRACE = 1.0  # seconds from SIGTERM to SIGKILL, and from SIGKILL until a hook counts as stuck

Signal = signal.Signals


class Escalation:
    """Decides which signal a program gets next, and when. The caller sends the signals.

    :param timeout: the seconds that the program may run.
    :param grace: how long before the timeout SIGTERM is sent; at most `GRACE`. SIGKILL then follows
        at the timeout. If 0, SIGTERM is sent at the timeout and SIGKILL `GRACE` seconds later.
    :ivar due: the time at which to call `escalate` next.
    :ivar reason: the cause of the termination.
    :ivar verdict: the error to report in place of the exit status, once a signal has been sent.
    """

    __slots__ = ("_latest", "_sent", "due", "reason", "verdict")

    def __init__(self, began: float, timeout: float, grace: float = 0.0) -> None:
        self.due = began + timeout - grace
        self.reason = f"timed out after {timeout:g} s"
        self.verdict: str | None = None
        self._latest = began + timeout if grace else math.inf  # the last time for SIGKILL
        self._sent: Signal | None = None

    def escalate(self, now: float) -> Signal | None:
        """Return the next signal to send, or None if the program has survived SIGKILL."""
        if self._sent is signal.SIGKILL:
            self.due = math.inf
            return None
        if self._sent is signal.SIGTERM:
            return self.kill(now, f"{self.reason}: terminated, then killed")
        self._sent = signal.SIGTERM
        self.due = min(now + GRACE, self._latest)
        self.verdict = f"{self.reason}: terminated"
        return self._sent

    def kill(self, now: float, verdict: str) -> Signal | None:
        """Skip the grace period: return SIGKILL, or None if it has already been sent."""
        if self._sent is signal.SIGKILL:
            return None
        self._sent = signal.SIGKILL
        self.due = now + GRACE
        self.verdict = verdict
        return self._sent
