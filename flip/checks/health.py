"""Periodic health checks, and the health state that is derived from their results.

The first result takes effect immediately; until then, a starting node acquires nothing. After that,
`fall` consecutive failures make the node unhealthy and `rise` consecutive successes make it
healthy. A failure during a stall of this node says nothing about the service and is ignored, but at
most `fall` times in a row, so that constant stalls cannot hide a real failure.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.checks.prober import Prober
from flip.config import Check, Config
from flip.errors import CheckFailed
from flip.journal.journal import EventDetails
from flip.log import Logger
from flip.membership.health import LagMonitor
from flip.reconciler.eligibility import Eligibility
from flip.wire.eligibility import EligibilityState, UnhealthyReason

UNKNOWN = "the first health check has not completed yet"
FAILS = "the health check is failing"
PATIENCE = 3.0  # seconds past its timeout after which a running check is considered stuck
PERIOD = 0.25  # seconds between checks for an event loop stall

_log = Logger()


class CheckResults(NamedTuple):
    """The current health state of one system.

    :ivar fit: whether this node is healthy; None before the first result.
    :ivar since: when `fit` last changed, on the reactor's clock.
    :ivar successes: the number of consecutive successes; `failures` is the counterpart.
    :ivar reason: the reason for the last failure; empty after a success.
    """

    fit: bool | None
    since: float
    successes: int
    failures: int
    reason: str


class HealthCheck:
    """The periodic health check of one system.

    :param stalled: returns whether this node has stalled since the given time.
    :param note: records an event; see `Journal.note_event`.
    """

    def __init__(
        self,
        system: str,
        check: Check,
        clock: IReactorTime,
        prober: Prober,
        eligibility: Eligibility,
        *,
        stalled: Callable[[float], bool],
        note: Callable[[str, str, EventDetails], None],
    ) -> None:
        self.condition = CheckResults(None, clock.seconds(), 0, 0, "")
        self._system = system
        self._check = check
        self._clock = clock
        self._prober = prober
        self._eligibility = eligibility
        self._stalled = stalled
        self._note = note
        self._began = self._watched = 0.0
        self._excused = 0  # consecutive failures ignored because of stalls
        self._timer: IDelayedCall | None = None
        self._probe: Deferred[None] | None = None
        self._stopped = False

    def start(self) -> None:
        """Start checking; this node is ineligible until the first result."""
        self._eligibility.exclude(UNKNOWN, None, (self._system,), EligibilityState.UNKNOWN)
        self._begin()

    def start_beside(self) -> None:
        """Start checking a system that is already running, assuming that it is healthy."""
        self.condition = self.condition._replace(fit=True)
        self._begin()

    def switch(self, check: Check, prober: Prober) -> None:
        """Apply new check settings from the next probe on; the health state is kept."""
        self._prober = prober
        if check != self._check:
            self._check = check
            self.condition = self.condition._replace(successes=0, failures=0)

    def stop(self) -> None:
        """Cancel the running probe, and stop checking."""
        self._stopped = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._probe is not None:
            self._probe.cancel()

    def _begin(self) -> None:
        self._began = self._watched = self._clock.seconds()
        self._wait(self._check.timeout + PATIENCE, self._overdue)
        # The probe may complete synchronously.
        probe = self._probe = maybeDeferred(self._prober.probe, self._system)
        probe.addCallbacks(lambda _: None, _reason).addCallback(self._ended).addErrback(
            lambda failure: _log.failure("unexpected error handling a health check result", failure)
        )

    def _ended(self, reason: str | None) -> None:
        """Handle a probe's result: the reason for its failure, or None on success."""
        self._probe = None
        if self._stopped:
            return
        # Schedule the next probe first, so that an exception below cannot stop the checks.
        elapsed = self._clock.seconds() - self._began
        self._wait(max(0.0, self._check.interval - elapsed), self._begin)
        self._judge(reason)

    def _overdue(self) -> None:
        """Count a stuck probe as a failure, without starting another that would also hang."""
        self._wait(self._check.interval, self._overdue)
        watched, self._watched = self._watched, self._clock.seconds()
        if self._stalled(watched):
            return  # the probe may have finished; its result is read after the overdue timers
        elapsed = self._clock.seconds() - self._began
        self._judge(f"still running after {elapsed:.0f} s and cannot be killed")

    def _wait(self, seconds: float, call: Callable[[], None]) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = self._clock.callLater(seconds, call)

    def _judge(self, reason: str | None) -> None:
        name, before = self._system, self.condition
        if reason is None:
            self._excused = 0
            successes = before.successes + 1
            self.condition = before._replace(successes=successes, failures=0, reason="")
            if before.fit is None or (not before.fit and successes >= self._check.rise):
                self._become(True, f"{name}: this node is healthy{self._again()}")
            return
        if self._stalled(self._began) and self._excused < self._check.fall:
            self._excused += 1
            _log.info(
                "{system}: health check failure ignored because this node stalled: {reason}",
                system=name,
                reason=reason,
            )
            return
        failures = before.failures + 1
        self.condition = before._replace(successes=0, failures=failures, reason=reason)
        if before.fit is None or (before.fit and failures >= self._check.fall):
            often = "" if failures == 1 else f" {failures} times in a row"
            text = f"{name}: this node is unhealthy, its health check failed{often}: {reason}"
            self._become(False, text)
        elif before.fit:
            count = f"{failures} of {self._check.fall}"
            _log.warn(
                "{system}: the health check failed ({count}): {reason}",
                system=name,
                count=count,
                reason=reason,
            )

    def _again(self) -> str:
        if self.condition.fit is None:
            return ""
        return f" again, after {self._clock.seconds() - self.condition.since:.1f} s"

    def _become(self, fit: bool, text: str) -> None:
        (_log.info if fit else _log.warn)("{text}", text=text)
        self._note("fit" if fit else "unfit", text, EventDetails(self._system))
        self.condition = self.condition._replace(fit=fit, since=self._clock.seconds())
        if fit:
            self._eligibility.admit(FAILS, self._system)
        else:
            self._eligibility.exclude(FAILS, None, (self._system,), ailment=UnhealthyReason.CHECK)
        self._eligibility.admit(UNKNOWN, self._system)


class HealthChecks:
    """The health checks of all of this node's systems.

    :param prober: runs the probes.
    :param note: records an event; see `Journal.note_event`.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        prober: Prober,
        eligibility: Eligibility,
        note: Callable[[str, str, EventDetails], None],
    ) -> None:
        self._clock = clock
        self._prober = prober
        self._eligibility = eligibility
        self._note = note
        self._last_stall = float("-inf")
        self._lag_monitor = LagMonitor(clock, PERIOD, self._late)
        self._checks = {
            name: self._create_check(name, check) for name, check in _configured_checks(config)
        }

    def _create_check(self, system: str, check: Check) -> HealthCheck:
        return HealthCheck(
            system,
            check,
            self._clock,
            self._prober,
            self._eligibility,
            stalled=self._stalled,
            note=self._note,
        )

    def switch(self, config: Config, prober: Prober, before: Collection[str]) -> None:
        """Apply a new configuration, keeping the health state of existing checks.

        :param before: this node's systems under the previous configuration.
        """
        self._prober = prober
        configured = dict(_configured_checks(config))
        for name in self._checks.keys() - configured.keys():
            self._checks.pop(name).stop()
            self._eligibility.admit(UNKNOWN, name)
            self._eligibility.admit(FAILS, name)
        for name, check in configured.items():
            if name in self._checks:
                self._checks[name].switch(check, prober)
                continue
            added = self._checks[name] = self._create_check(name, check)
            if name in before:
                added.start_beside()
            else:
                added.start()
        self._lag_monitor.stop()
        if self._checks:
            self._lag_monitor.start()

    @property
    def conditions(self) -> Mapping[str, CheckResults]:
        """The health state, by system."""
        return {name: check.condition for name, check in self._checks.items()}

    def start(self, healthy: Collection[str] = ()) -> None:
        """Start all checks; a system is not served until its first result.

        :param healthy: the systems that were healthy before a graceful restart, and stay so.
        """
        if self._checks:
            self._lag_monitor.start()
        for name, check in self._checks.items():
            if name in healthy:
                check.start_beside()
            else:
                check.start()

    def stop(self) -> None:
        """Stop all checks."""
        self._lag_monitor.stop()
        for check in self._checks.values():
            check.stop()

    def _stalled(self, since: float) -> bool:
        self._lag_monitor.check()
        return self._last_stall >= since

    def _late(self, silence: float) -> None:
        self._last_stall = self._clock.seconds()


def _configured_checks(config: Config) -> Iterator[tuple[str, Check]]:
    """Yield the name and check of each of this node's systems that has a check."""
    for name in config.me.systems:
        check = config.systems[name].check
        if check is not None:
            yield name, check


def _reason(failure: Failure) -> str:
    """Return why a probe failed; log unexpected exceptions as bugs."""
    if isinstance(failure.value, CheckFailed):
        return failure.value.details
    if isinstance(failure.value, CancelledError):
        return "the check was cancelled"
    _log.failure("unexpected error running a health check", failure)
    return failure.getErrorMessage()
