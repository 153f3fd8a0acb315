"""Runs one probe periodically, and passes its results to the checks that subscribe to it.

An ordinary check is the only subscriber of its schedule. Checks with the same `Check.sharing_key`
have one schedule, which keeps its pace while they come and go.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import NamedTuple, Protocol

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.config import Check
from flip.errors import CheckFailed, CheckTimedOut, NoAnswer

STUCK_AFTER = 3.0  # seconds past its timeout after which a running check is considered stuck

Batch = Callable[[], AbstractContextManager[None]]

_log = Logger()


class ProbeResult(NamedTuple):
    """The result of a probe.

    :ivar error: its failure, or None on success.
    :ivar stalled: whether it has failed during a stall of this node. This is decided once, because
        counting a failure in hundreds of systems can itself look like a stall.
    """

    began: float
    error: CheckFailed | None
    stalled: bool


class Subscriber(Protocol):
    """A check that counts the results of a schedule. Times are on the reactor's clock."""

    check: Check

    def probe(self) -> Deferred[None]:
        """Run the probe once; see `Prober.probe`."""

    def probe_ended(self, result: ProbeResult) -> None:
        """Handle a probe's result."""

    def probe_overdue(self, result: ProbeResult, watched: float) -> None:
        """Handle a stuck probe, which was last seen running at the time `watched`."""


class ProbeSchedule:
    """The timer and the running probe of one or more checks. It ends with its last subscriber.

    :param stalled: returns whether this node has stalled since the given time.
    :param batch: encloses the delivery of a result to all subscribers.
    """

    def __init__(
        self, clock: IReactorTime, stalled: Callable[[float], bool], batch: Batch = nullcontext
    ) -> None:
        self._stalled = stalled
        self._batch = batch
        self._clock = clock
        self._timers = Timers(clock)
        self._subscribers: dict[Subscriber, None] = {}  # an ordered set
        self._probe: Deferred[None] | None = None  # the running probe
        self._last_result: ProbeResult | None = None

    @property
    def due(self) -> float | None:
        """When the next probe starts; None while one is running."""
        return self._timers.deadline(self._start_probe)

    @property
    def has_ended(self) -> bool:
        """Whether the last subscriber has left."""
        return self._timers.stopped

    def subscribe(self, subscriber: Subscriber, due: float | None = None) -> None:
        """Add a subscriber unless it is one, and give it a result as soon as possible.

        :param due: the time until which the next probe may wait instead.
        """
        self._subscribers[subscriber] = None
        if self._probe is not None:
            return
        if due is not None:
            self._timers.by(due, self._start_probe)
        elif self._last_result is not None and len(self._subscribers) > 1:
            # An extra probe would make the other checks rise or fall early.
            subscriber.probe_ended(self._last_result)
        else:
            self._start_probe()

    def unsubscribe(self, subscriber: Subscriber) -> None:
        """Remove a subscriber; if it is the last, cancel the running probe."""
        del self._subscribers[subscriber]
        if not self._subscribers:
            self._timers.stop()
            if self._probe is not None:
                self._probe.cancel()

    @property
    def _first(self) -> Subscriber:
        """The subscriber that supplies the probe and its timing, on which all of them agree."""
        return next(iter(self._subscribers))

    def _start_probe(self) -> None:
        now = self._clock.seconds()
        self._timers.clear()
        self._timers.start(self._first.check.timeout + STUCK_AFTER, self._probe_overdue, now, now)
        # The probe may complete synchronously.
        probe = self._probe = maybeDeferred(self._first.probe)
        probe.addCallbacks(lambda _: None, _as_check_failure).addCallback(self._probe_ended, now)

    def _probe_ended(self, error: CheckFailed | None, began: float) -> None:
        self._probe = None
        if self.has_ended:
            return
        stalled = error is not None and self._stalled(began)
        result = self._last_result = ProbeResult(began, error, stalled)
        elapsed = self._clock.seconds() - began
        self._timers.clear()
        self._timers.start(self._first.check.interval - elapsed, self._start_probe)
        self._publish(lambda subscriber: subscriber.probe_ended(result))

    def _probe_overdue(self, began: float, watched: float) -> None:
        """Report a stuck probe, without starting another that would also hang."""
        now = self._clock.seconds()
        self._timers.start(self._first.check.interval, self._probe_overdue, began, now)
        if self._stalled(watched):
            return  # the probe may have finished; its result is read after the overdue timers
        error = CheckTimedOut(f"still running after {now - began:.0f} s and cannot be killed")
        result = ProbeResult(began, error, self._stalled(began))
        self._publish(lambda subscriber: subscriber.probe_overdue(result, watched))

    def _publish(self, notify: Callable[[Subscriber], None]) -> None:
        with self._batch():
            for subscriber in list(self._subscribers):
                try:
                    notify(subscriber)
                except Exception:  # noqa: BLE001 - the other subscribers still need the result
                    _log.failure("unexpected error handling a health check result")


class ProbeSchedules:
    """Assigns the checks of a node to their schedules; see `ProbeSchedule` for the arguments."""

    def __init__(
        self, clock: IReactorTime, stalled: Callable[[float], bool], batch: Batch = nullcontext
    ) -> None:
        self._stalled = stalled
        self._batch = batch
        self._clock = clock
        self._shared: dict[Check, ProbeSchedule] = {}  # by `Check.sharing_key`

    def for_check(self, check: Check) -> ProbeSchedule:
        """Return the schedule that a check shares with others, or else a new one."""
        sharing_key = check.sharing_key
        if sharing_key is None:
            return ProbeSchedule(self._clock, self._stalled)
        self._shared = {key: other for key, other in self._shared.items() if not other.has_ended}
        if sharing_key not in self._shared:
            self._shared[sharing_key] = ProbeSchedule(self._clock, self._stalled, self._batch)
        return self._shared[sharing_key]


def _as_check_failure(failure: Failure) -> CheckFailed:
    """Return why a probe failed; log unexpected exceptions as bugs."""
    if isinstance(failure.value, CheckFailed):
        return failure.value
    if isinstance(failure.value, CancelledError):
        return NoAnswer("the check was cancelled")
    _log.failure("unexpected error running a health check", failure)
    return NoAnswer(failure.getErrorMessage())
