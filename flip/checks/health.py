"""Is this node fit? Checks that are repeated, and the conclusion from their results.

A first result decides at once: until then a node that starts takes nothing. From then on
`fall` failures in a row make it unfit, and `rise` successes fit again. What ended badly
while this node itself stood still says nothing about the service and is not counted, but
for a node that does so all the time: that is no excuse for ever.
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

UNKNOWN = "its health check has not ended yet"
FAILS = "its health check fails"
PATIENCE = 3.0  # seconds after its timeout in which a check that runs has to be ended
PERIOD = 0.25  # seconds between two looks whether this node stood still

_log = Logger()


class CheckResults(NamedTuple):
    """What the checks of a system found.

    :ivar fit: None before the first result.
    :ivar since: when that began, by the reactor's clock.
    :ivar successes: in a row, at most as many as are needed; so are `failures`.
    :ivar reason: of the last failure, empty after a success.
    """

    fit: bool | None
    since: float
    successes: int
    failures: int
    reason: str


class HealthCheck:
    """The check of one system, again and again.

    :param stalled: whether this node has stood still since a time.
    :param note: called with what an operator may ask about later: see `Journal.note_event`.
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
        self._excused = 0  # failures in a row that were not counted
        self._timer: IDelayedCall | None = None
        self._probe: Deferred[None] | None = None
        self._stopped = False

    def start(self) -> None:
        """Take nothing until something is known, and begin."""
        self._eligibility.exclude(UNKNOWN, None, (self._system,), EligibilityState.UNKNOWN)
        self._begin()

    def start_beside(self) -> None:
        """Begin to look at what is served already: it is well until a check says otherwise."""
        self.condition = self.condition._replace(fit=True)
        self._begin()

    def switch(self, check: Check, prober: Prober) -> None:
        """From the next time on look in another way; what was found counts until then."""
        self._prober = prober
        if check != self._check:
            self._check = check
            self.condition = self.condition._replace(successes=0, failures=0)

    def stop(self) -> None:
        """End what runs, and begin no other."""
        self._stopped = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._probe is not None:
            self._probe.cancel()

    def _begin(self) -> None:
        self._began = self._watched = self._clock.seconds()
        self._wait(self._check.timeout + PATIENCE, self._overdue)
        # It may end in this very call.
        probe = self._probe = maybeDeferred(self._prober.probe, self._system)
        probe.addCallbacks(lambda _: None, _reason).addCallback(self._ended).addErrback(
            lambda failure: _log.failure("a health check's result could not be judged", failure)
        )

    def _ended(self, reason: str | None) -> None:
        """A probe has ended; the reason says why it failed, None that it did not."""
        self._probe = None
        if self._stopped:
            return
        # First of all, so that there is a next time whatever happens here.
        elapsed = self._clock.seconds() - self._began
        self._wait(max(0.0, self._check.interval - elapsed), self._begin)
        self._judge(reason)

    def _overdue(self) -> None:
        """It cannot be ended, and another one beside it would only be stuck as well."""
        self._wait(self._check.interval, self._overdue)
        watched, self._watched = self._watched, self._clock.seconds()
        if self._stalled(watched):
            return  # it may have ended; that is read after all timers that are late
        elapsed = self._clock.seconds() - self._began
        self._judge(f"it has not ended after {elapsed:.0f} s, and cannot be ended")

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
                self._become(True, f"{name}: this node is fit{self._again()}")
            return
        if self._stalled(self._began) and self._excused < self._check.fall:
            self._excused += 1
            _log.info(
                "{system}: a health check does not count, this node stood still: {reason}",
                system=name,
                reason=reason,
            )
            return
        failures = before.failures + 1
        self.condition = before._replace(successes=0, failures=failures, reason=reason)
        if before.fit is None or (before.fit and failures >= self._check.fall):
            often = "" if failures == 1 else f" {failures} times in a row"
            self._become(False, f"{name}: this node is unfit, its check failed{often}: {reason}")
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
    """The checks of all systems that this server lists.

    :param prober: carries them out.
    :param note: called with what an operator may ask about: see `Journal.note_event`.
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
        self._stood_still = float("-inf")
        self._lag_monitor = LagMonitor(clock, PERIOD, self._late)
        self._checks = {name: self._checking(name, check) for name, check in _asked(config)}

    def _checking(self, system: str, check: Check) -> HealthCheck:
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
        """Go by another configuration; what was found of a system counts on.

        :param before: the systems that this server has had until now.
        """
        self._prober = prober
        asked = dict(_asked(config))
        for name in self._checks.keys() - asked.keys():
            self._checks.pop(name).stop()
            self._eligibility.admit(UNKNOWN, name)
            self._eligibility.admit(FAILS, name)
        for name, check in asked.items():
            if name in self._checks:
                self._checks[name].switch(check, prober)
                continue
            added = self._checks[name] = self._checking(name, check)
            if name in before:
                added.start_beside()
            else:
                added.start()
        self._lag_monitor.stop()
        if self._checks:
            self._lag_monitor.start()

    @property
    def conditions(self) -> Mapping[str, CheckResults]:
        """What was found, by system."""
        return {name: check.condition for name, check in self._checks.items()}

    def start(self) -> None:
        """Begin; until its first result a system is not served."""
        if self._checks:
            self._lag_monitor.start()
        for check in self._checks.values():
            check.start()

    def stop(self) -> None:
        """End them."""
        self._lag_monitor.stop()
        for check in self._checks.values():
            check.stop()

    def _stalled(self, since: float) -> bool:
        self._lag_monitor.check()
        return self._stood_still >= since

    def _late(self, silence: float) -> None:
        self._stood_still = self._clock.seconds()


def _asked(config: Config) -> Iterator[tuple[str, Check]]:
    """The checks of this server's systems."""
    for name in config.me.systems:
        check = config.systems[name].check
        if check is not None:
            yield name, check


def _reason(failure: Failure) -> str:
    """Why a probe failed. Anything but `CheckFailed` is a bug, and goes to the log as one."""
    if isinstance(failure.value, CheckFailed):
        return failure.value.details
    if isinstance(failure.value, CancelledError):
        return "it was given up"
    _log.failure("a health check could not be carried out", failure)
    return failure.getErrorMessage()
