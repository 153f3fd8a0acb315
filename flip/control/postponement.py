"""Postpones a change of configuration until an earlier one has stopped a fenced resource.

The whole command is repeated, so it reads its file again, is reviewed against the state after the
stop, and holds no lock in between.

A command that waits by itself returns an `ExplainedWait`, and gets the same reports of progress.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.steps import Computation
from flip.base.timers import Timers
from flip.errors import LeasesPending, StopInProgress
from flip.monitoring.history.wording import without_countdown

PAUSE = 1.0  # seconds between attempts
REMINDER = 10.0  # seconds after which an unchanged wait is reported again


class ExplainedWait[Result](Deferred[Result]):
    """The pending result of a command that can say what it waits for.

    :ivar awaited: returns the words that follow "waiting for".
    """

    def __init__(self, result: Deferred[Result], awaited: Callable[[], str]) -> None:
        super().__init__(lambda _: result.cancel())
        self.awaited = awaited
        result.chainDeferred(self)


class Postponement:
    """One command, which is repeated while it raises `StopInProgress`.

    The end of a stop is a revision too, after which the voters cannot change for one lease. A
    command that has waited for the stop therefore also waits out `LeasesPending`.

    :param report: gets a line of progress for the operator.
    """

    def __init__(self, clock: IReactorTime, report: Callable[[str], None]) -> None:
        self._clock = clock
        self._report = report
        self._timers = Timers(clock)
        self._result: Deferred[Any] = Deferred()
        self._computation: Computation[Any] | None = None
        self._began = clock.seconds()
        self._awaited: str | None = None  # by the last attempt
        self._awaited_since = self._began
        self._lease_patience = 0.0  # until the command has met a stop
        self._next_report = self._began

    def run(self, command: Callable[[], object]) -> Deferred[Any]:
        """Run the command; fires with its result, or with the error that ends the wait."""
        self._attempt(command)
        return self._result

    def stop(self) -> None:
        """Make no further attempt. The result then fires only if a running one is the last.

        A report is abandoned, because it changes nothing.
        """
        self._timers.stop()
        if self._computation is not None:
            self._computation.cancel()

    def _attempt(self, command: Callable[[], object]) -> None:
        attempt = maybeDeferred(command)
        if isinstance(attempt, Computation):
            self._computation = attempt
        elif isinstance(attempt, ExplainedWait):
            self._timers.start(PAUSE, self._explain, attempt)
        attempt.addCallbacks(self._result.callback, self._failed, errbackArgs=(command,))

    def _explain(self, wait: ExplainedWait[Any]) -> None:
        if not wait.called:
            self._timers.start(PAUSE, self._explain, wait)
            self._waited_for(wait.awaited())
            self._report_if_due()

    def _failed(self, failure: Failure, command: Callable[[], object]) -> None:
        if self._computation is not None and failure.check(CancelledError):
            return
        if not self._is_worth_waiting(failure.value):
            self._result.errback(failure)
            return
        self._timers.start(PAUSE, self._attempt, command)
        self._report_if_due()

    def _report_if_due(self) -> None:
        now = self._clock.seconds()
        if now >= self._next_report and not self._timers.stopped:
            self._next_report = now + REMINDER
            self._report(f"waiting for {self._awaited} ({now - self._began:.0f} s)")

    def _is_worth_waiting(self, error: object) -> bool:
        """Note what an error says is awaited, and return whether there is patience left for it."""
        if isinstance(error, StopInProgress):
            self._lease_patience = error.lease_patience
            return self._waited_for(error.awaited) < error.patience
        if isinstance(error, LeasesPending):
            return self._waited_for("the earlier leases to end") < self._lease_patience
        return False

    def _waited_for(self, awaited: str) -> float:
        """Return the seconds for which the attempts have awaited the same thing."""
        now = self._clock.seconds()
        if self._awaited is None or without_countdown(awaited) != without_countdown(self._awaited):
            self._awaited_since = now
            self._next_report = now
        self._awaited = awaited
        return now - self._awaited_since
