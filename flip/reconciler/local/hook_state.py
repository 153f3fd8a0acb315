"""The running hook of one data point, its failures and its retry; a part of `Holding`."""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass
from typing import NamedTuple

from twisted.internet.interfaces import IDelayedCall


class Activity(enum.Enum):
    """What runs for a data point; the value is the hook's event. Its hooks never overlap."""

    IDLE = None
    ALIVE = "alive"
    DOWN = "down"
    CHECK = "check"  # a verification


class Failures(NamedTuple):
    """The failures of `alive` or `down` since the last success, in the present phase of a claim.

    :ivar consecutive: how many there are; 0 after `HookState.reset_backoff`.
    :ivar error: the error of the last one.
    :ivar took: the seconds that the last one ran.
    :ivar since: when the first of those that are counted started.
    """

    consecutive: int
    error: str
    took: float
    since: float


@dataclass(slots=True)
class HookState:
    """The running or last hook.

    :ivar began: when it started. A verification counts only if it may end a failing release.
    :ivar overtaken: the situation may have changed since `alive` or `down` started.
    :ivar failures: None unless the last `alive` or `down` in the present phase has failed.
    :ivar retry: the timer before which no hook starts. It is a plain delayed call, because every
        decision reads it, and there may be thousands.
    """

    activity: Activity = Activity.IDLE
    began: float = -math.inf
    overtaken: bool = False
    failures: Failures | None = None
    retry: IDelayedCall | None = None

    @property
    def is_running(self) -> bool:
        """True while any hook runs, even a verification."""
        return self.activity is not Activity.IDLE

    @property
    def is_acting(self) -> bool:
        """True while `alive` or `down` runs."""
        return self.activity in (Activity.ALIVE, Activity.DOWN)

    @property
    def may_start(self) -> bool:
        """True if no hook is running, and no retry is awaited."""
        return self.activity is Activity.IDLE and self.retry is None

    @property
    def error(self) -> str | None:
        """The error of the last hook, or None if it has not failed."""
        return None if self.failures is None else self.failures.error

    @property
    def failure_count(self) -> int:
        """The number of consecutive failures, which determines the backoff."""
        return 0 if self.failures is None else self.failures.consecutive

    def start(self, event: str, now: float) -> None:
        """Record the start of `alive` or `down`."""
        self.activity = Activity(event)
        self.overtaken = False
        self.began = now

    def start_check(self) -> None:
        """Record the start of a verification."""
        self.activity = Activity.CHECK

    def start_absence_check(self, now: float) -> None:
        """Record the start of a verification that may end a failing release."""
        self.activity = Activity.CHECK
        self.began = now

    def overtake(self) -> None:
        """Record that the running hook's data point needs a new decision afterwards."""
        self.overtaken = True

    def end(self) -> None:
        """Record the end of a verification or of an abandoned `alive`; the failures stay."""
        self.activity = Activity.IDLE

    def succeeded(self) -> None:
        """Record the success of `alive` or `down`."""
        self.activity = Activity.IDLE
        self.failures = None

    def failed(self, error: str, seconds: float) -> None:
        """Record the failure of `alive` or `down`, which has run for `seconds`."""
        self.activity = Activity.IDLE
        earlier = self.failures
        if earlier is None or earlier.consecutive == 0:
            self.failures = Failures(1, error, seconds, since=self.began)
        else:
            self.failures = Failures(earlier.consecutive + 1, error, seconds, earlier.since)

    def restore(self, failures: Failures) -> None:
        """Take over the previous run's failures."""
        self.failures = failures

    def forget_failures(self) -> None:
        """Forget the failures, and cancel their retry."""
        self.failures = None
        self.stop_waiting()

    def reset_backoff(self) -> bool:
        """Clear the count but not the error, so that a retry is due now; False if it was 0."""
        if self.failures is None or self.failures.consecutive == 0:
            return False
        self.failures = self.failures._replace(consecutive=0)
        self.stop_waiting()
        return True

    def wait(self, retry: IDelayedCall) -> None:
        """Start no hook until the timer has fired."""
        self.retry = retry

    def waited(self) -> None:
        """Record that the retry timer has fired."""
        self.retry = None

    def stop_waiting(self) -> None:
        """Cancel the retry timer, if any."""
        if self.retry is not None:
            self.retry.cancel()
            self.retry = None
