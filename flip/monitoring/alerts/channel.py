"""Delivers reports to one destination, one at a time, until one arrives.

There is no queue. Each attempt carries a fresh report, which includes what the last one lacked.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.durations import backoff
from flip.base.log import Logger
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.ledger import AlertLedger, ReportDraft
from flip.monitoring.alerts.peers import PeerReports
from flip.monitoring.alerts.problem_history import REJOINING
from flip.monitoring.alerts.report import Destination, Report

TIMEOUT = 25.0  # seconds for one attempt; the next one must still find a problem that lasts 30 s
STALLED = 5.0  # seconds after which peers no longer count on an attempt
SETTLING = 0.5  # seconds for which a due report waits for a critical state that has just begun
FIRST_RETRY = 5.0  # seconds
RETRY = 25.0  # the most seconds between the first `EAGER_ATTEMPTS`
SPREAD = 15.0  # seconds over which nodes without quorum spread their retries
EAGER_ATTEMPTS = 20
LATE_RETRY = 300.0  # seconds; a destination that reports errors may deliver nevertheless
LONGEST_RETRY_AFTER = LATE_RETRY  # seconds; so that one response cannot silence a node

_log = Logger()


class AlertChannel:
    """One destination, with what it has been told.

    :param changed: called when an attempt has ended.
    :ivar error: why the last attempt failed. Attempts go on until one succeeds, even if a peer has
        delivered the news, because nothing else shows that this node's alerts work again.
    :ivar deliveries: the reports that this run has delivered.
    :ivar phase: this node's place among the servers, from 0 to 1. If all are cut off, those that
        retry between the network's return and that of quorum each send a report.
    """

    def __init__(
        self,
        clock: IReactorTime,
        destination: Destination,
        ledger: AlertLedger,
        changed: Callable[[], None],
        error: str | None = None,
    ) -> None:
        self.destination = destination
        self.ledger = ledger
        self.error = error
        self.deliveries = 0
        self.phase = 0.0
        self.peer_reports = PeerReports()
        self._clock = clock
        self._changed = changed
        self._attempt: Deferred[None] | None = None
        self._began = -math.inf  # the last attempt
        self._failures = 0
        self._retry_at = clock.seconds() + RETRY
        self._held_until = -math.inf  # the destination has asked for no attempt before then
        self._rejoined_at = -math.inf  # after attempts that failed without quorum
        self._is_excused = False  # whether it has only failed while this node had no quorum

    @property
    def is_failing(self) -> bool:
        """Whether peers have to deliver in this node's place."""
        return self.error is not None or self._clock.seconds() >= self.stalls_at

    @property
    def stalls_at(self) -> float:
        """When the running attempt counts as failing; infinity without one."""
        return math.inf if self._attempt is None else self._began + STALLED

    def due(self, turn: float) -> float:
        """Return when the next attempt is due, given the seconds until this node's turn."""
        if self._attempt is not None:
            return math.inf
        deadline = self._deadline(turn)
        # A failover passes through a critical state, which a report of something else would list.
        settled = self.ledger.last_critical_discovery() + SETTLING
        return max(deadline, min(settled, deadline + SETTLING), self._held_until)

    def _deadline(self, turn: float) -> float:
        deadlines = self.ledger.deadlines(turn)
        if self.error is None:
            return max(min(deadlines), self._rejoined_at + REJOINING + turn)
        return min([self._retry_at, *(time for time in deadlines if time > self._began)])

    def send(
        self, draft: ReportDraft, report: Report, *, has_quorum: bool, timeout: float = TIMEOUT
    ) -> Deferred[None]:
        """Make one attempt. The result fires when it has ended, whatever its outcome."""

        def ended(error: str | None) -> None:
            if self._attempt is None:  # it was cancelled
                return
            self._attempt = None
            if error is None:
                name = self.destination.name
                _log.info("alert sent ({name}): {subject}", name=name, subject=report.subject)
                self.ledger.delivered(draft)
                self.deliveries += 1
                self._clear_error()
            else:
                self._failed(error)
            self._changed()

        self._began = self._clock.seconds()
        self._is_excused = not has_quorum and (self._is_excused or self.error is None)
        self._attempt = attempt = maybeDeferred(self.destination.send, report)
        return self._outcome(attempt, timeout).addCallback(ended)

    def prepare(self) -> None:
        """Count an unusable destination as a failed attempt, so that it is shown and retried."""

        def failed(failure: Failure) -> None:
            failure.trap(DeliveryFailed)
            assert isinstance(failure.value, DeliveryFailed)
            if destination is self.destination:
                self.error = failure.value.details
                self._changed()

        destination = self.destination
        destination.prepare().addErrback(failed)

    async def test(self, report: Report) -> str | None:
        """Send a report that changes no ledger, and return the error, if any."""
        error = await self._outcome(maybeDeferred(self.destination.send, report), TIMEOUT)
        if error is None:
            self._clear_error()
            self._changed()
        return error

    def replace(self, destination: Destination) -> None:
        """Reach the same readers by different settings, which may have cured the error."""
        self.destination = destination
        self._failures = 0
        self._retry_at = self._clock.seconds()

    def rejoined(self) -> None:
        """Forget the attempts of a node that was cut off, which say nothing of the destination."""
        if self._is_excused:
            self.cancel()
            self._clear_error()
            self._rejoined_at = self._clock.seconds()

    def cancel(self) -> None:
        """Abandon the running attempt, if any. Its report stays due."""
        attempt = self._attempt
        self._attempt = None
        if attempt is not None:
            attempt.cancel()

    def _outcome(self, attempt: Deferred[None], timeout: float) -> Deferred[str | None]:
        def timed_out(result: Failure | None, timeout: float) -> None:
            raise DeliveryFailed(f"no answer within {timeout:.0f} s")

        def describe(failure: Failure) -> str:
            if isinstance(failure.value, DeliveryFailed):
                if pause := min(failure.value.retry_after, LONGEST_RETRY_AFTER):
                    self._held_until = self._clock.seconds() + pause
                return failure.value.details
            if failure.check(CancelledError):
                return "cancelled"
            _log.failure("unexpected error while sending an alert", failure)
            return "an unexpected error; see the log"

        return attempt.addTimeout(timeout, self._clock, timed_out).addErrback(describe)

    def _failed(self, error: str) -> None:
        is_eager = self._failures < EAGER_ATTEMPTS
        pause = backoff(self._failures, FIRST_RETRY, RETRY) if is_eager else LATE_RETRY
        self._retry_at = self._began + pause
        if self._is_excused and not self._failures:
            self._retry_at = max(self._retry_at, self._clock.seconds()) + self.phase * SPREAD
        self.error = error
        self._failures += 1

    def _clear_error(self) -> None:
        self.error = None
        self._failures = 0
        self._held_until = -math.inf
        self._is_excused = False
