"""Periodic health checks, and the health state that is derived from their results.

The first result takes effect immediately; until then, a starting node acquires nothing. After that,
`fall` consecutive failures make the node unhealthy and `rise` consecutive successes make it
healthy. A failure during a stall of this node says nothing about the service and is ignored, but at
most `fall` times in a row, so that constant stalls cannot hide a real failure. A link check has no
schedule: kernel events are its results, and each takes effect immediately.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import chain
from types import MappingProxyType
from typing import NamedTuple

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.checks.link import LinkStates
from flip.checks.memory import CheckMemory, ChecksMemory
from flip.checks.prober import Prober
from flip.config import Check, Config
from flip.errors import CheckFailed
from flip.journal.journal import EventDetails
from flip.log import Logger
from flip.membership.health import LagMonitor
from flip.process.memories import deadline_of
from flip.reconciler.eligibility import Eligibility, Exclusion
from flip.wire.eligibility import ExclusionCause

PATIENCE = 3.0  # seconds past its timeout after which a running check is considered stuck
PERIOD = 0.25  # seconds between checks for an event loop stall

_log = Logger()


class CheckResults(NamedTuple):
    """The current state of one health check.

    :ivar fit: whether the check counts as passing; None before the first result.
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
    """One health check of a system.

    :param stalled: returns whether this node has stalled since the given time.
    :param note: records an event; see `Journal.note_event`.
    :param others_pass: returns whether the system's other checks leave this node healthy.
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
        others_pass: Callable[[HealthCheck], bool] = lambda check: True,
    ) -> None:
        self.condition = CheckResults(None, clock.seconds(), 0, 0, "")
        self.check = check
        self._system = system
        self._others_pass = others_pass
        self._exclusion: Exclusion | None = None  # that this check currently imposes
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
        self._apply()
        self._begin()

    def start_beside(self, *, passing: bool = True) -> None:
        """Start checking a system that is already running, assuming the given state."""
        self.condition = self.condition._replace(fit=passing)
        self.start()

    def memory(self) -> CheckMemory:
        """Return the current state."""
        due = deadline_of(self._timer) if self._probe is None else None
        return CheckMemory(self._system, self.check.name, *self.condition, due)

    def resume(self, memory: CheckMemory) -> None:
        """Start checking where the previous run has stopped."""
        self.condition = CheckResults(
            memory.fit, memory.since, memory.successes, memory.failures, memory.reason
        )
        self._apply()
        left = (memory.due or 0.0) - self._clock.seconds()
        self._wait(max(0.0, min(left, self.check.interval)), self._begin)

    def switch(self, check: Check, prober: Prober) -> None:
        """Apply new check settings from the next probe on; the health state is kept."""
        before, self.check, self._prober = self.check, check, prober
        if check == before:
            return
        self.condition = self.condition._replace(successes=0, failures=0)
        if check.name != before.name:  # first, or peers would see the penalty twice
            self._eligibility.penalize(self._system, before.name, 0)
        self._apply()
        if (check.kind == "link") != (before.kind == "link"):
            self.stop()
            self._stopped = False
            self._begin()

    def retire(self) -> None:
        """Stop checking, and withdraw the effect on this node's eligibility."""
        self.stop()
        self._eligibility.penalize(self._system, self.check.name, 0)
        self._withdraw(self._exclusion)

    def link_changed(self, problem: str | None) -> None:
        """Handle the current state of a link check's interface."""
        passes = problem is None
        self.condition = self.condition._replace(
            successes=int(passes), failures=int(not passes), reason=problem or ""
        )
        if self.condition.fit is not passes:
            self._become(passes)

    def stop(self) -> None:
        """Cancel the running probe, and stop checking."""
        self._stopped = True
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None
        if self._probe is not None:
            self._probe.cancel()

    def _begin(self) -> None:
        if self.check.kind == "link":
            return
        self._began = self._watched = self._clock.seconds()
        self._wait(self.check.timeout + PATIENCE, self._overdue)
        name = (self.check.name,) if self.check.name else ()  # an older `Prober` takes none
        # The probe may complete synchronously.
        probe = self._probe = maybeDeferred(self._prober.probe, self._system, *name)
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
        self._wait(max(0.0, self.check.interval - elapsed), self._begin)
        self._judge(reason)

    def _overdue(self) -> None:
        """Count a stuck probe as a failure, without starting another that would also hang."""
        self._wait(self.check.interval, self._overdue)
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
            if before.fit is None or (not before.fit and successes >= self.check.rise):
                self._become(True)
            return
        if self._stalled(self._began) and self._excused < self.check.fall:
            self._excused += 1
            _log.info(
                "{system}: {check} failure ignored because this node stalled: {reason}",
                system=name,
                check=self.check.title,
                reason=reason,
            )
            return
        failures = before.failures + 1
        self.condition = before._replace(successes=0, failures=failures, reason=reason)
        if before.fit is None or (before.fit and failures >= self.check.fall):
            self._become(False)
        elif before.fit:
            count = f"{failures} of {self.check.fall}"
            _log.warn(
                "{system}: the {check} failed ({count}): {reason}",
                system=name,
                check=self.check.title,
                count=count,
                reason=reason,
            )

    def _become(self, fit: bool) -> None:
        kind, text = self._passed() if fit else self._failed()
        (_log.info if fit else _log.warn)("{system}: {text}", system=self._system, text=text)
        if kind is not None:
            about = EventDetails(self._system, subject=self.check.name or None)
            self._note(kind, f"{self._system}: {text}", about)
        self.condition = self.condition._replace(fit=fit, since=self._clock.seconds())
        self._apply()

    def _passed(self) -> tuple[str | None, str]:
        """Return the kind of event, if any, and the message for a check that now passes."""
        first, title = self.condition.fit is None, self.check.title
        after = self._clock.seconds() - self.condition.since
        again = "" if first else f" again, after {after:.1f} s"
        if self.check.penalty or not self._others_pass(self):
            return None if first else "check-passed", f"the {title} passes{again}"
        which = f": its {title} passes" if self.check.name and not first else ""
        return "fit", f"this node is healthy{again}{which}"

    def _failed(self) -> tuple[str, str]:
        """Return the kind of event and the message for a check that now fails."""
        failures, penalty = self.condition.failures, self.check.penalty
        often = "" if failures == 1 else f" {failures} times in a row"
        why = f"its {self.check.title} failed{often}: {self.condition.reason}"
        if penalty:
            return "demoted", f"this node is demoted by a penalty of {penalty}, {why}"
        return "unfit", f"this node is unhealthy, {why}"

    def _apply(self) -> None:
        """Impose the effect of the current state, and only then withdraw the previous one."""
        check, fit = self.check, self.condition.fit
        before, self._exclusion = self._exclusion, None
        if fit is None:
            self._impose(ExclusionCause.UNCHECKED, "has no result yet")
        elif not fit and not check.penalty:
            cause = ExclusionCause.LINK if check.kind == "link" else ExclusionCause.CHECK
            self._impose(cause, "is failing")
        self._eligibility.penalize(self._system, check.name, check.penalty if fit is False else 0)
        if before != self._exclusion:
            self._withdraw(before)

    def _impose(self, cause: ExclusionCause, state: str) -> None:
        # An interface name has no spaces, so this subject differs from those of a VIP's links.
        subject = f"check {self.check.name}"
        detailed = self.check.name or cause is ExclusionCause.LINK
        message = f"the {self.check.title} {state}" if detailed else None
        self._exclusion = Exclusion(self._system, cause, subject)
        self._eligibility.add(cause, (self._system,), subject, message=message)

    def _withdraw(self, exclusion: Exclusion | None) -> None:
        if exclusion is not None:
            self._eligibility.remove(exclusion.cause, exclusion.system, exclusion.subject)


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
        self._resumed: dict[tuple[str, str], CheckMemory] = {}
        self._lag_monitor = LagMonitor(clock, PERIOD, self._late)
        self._links = LinkStates(clock, lambda: self._prober.links(), self._links_changed)
        self._checks = {
            name: [self._create_check(name, check) for check in config.systems[name].checks]
            for name in config.me.systems
        }

    def _create_check(self, system: str, check: Check) -> HealthCheck:
        def others_pass(asking: HealthCheck) -> bool:
            others = (one for one in self._checks[system] if one is not asking)
            return all(one.condition.fit or one.check.penalty for one in others)

        return HealthCheck(
            system,
            check,
            self._clock,
            self._prober,
            self._eligibility,
            stalled=self._stalled,
            note=self._note,
            others_pass=others_pass,
        )

    def switch(self, config: Config, prober: Prober, before: Collection[str]) -> None:
        """Apply a new configuration, keeping the health state of existing checks.

        :param before: this node's systems under the previous configuration.
        """
        self._prober = prober
        previous, self._checks = self._checks, {}
        for name in config.me.systems:
            checks, running = config.systems[name].checks, previous.pop(name, [])
            kept = _successions(running, checks)
            self._checks[name] = [kept.get(one) or self._create_check(name, one) for one in checks]
            for check, one in kept.items():
                one.switch(check, prober)
            for one in self._checks[name]:
                if one not in running:
                    (one.start_beside if name in before else one.start)()
            previous[name] = [one for one in running if one not in self._checks[name]]
        for one in chain.from_iterable(previous.values()):
            one.retire()
        self._lag_monitor.stop()
        self._watch_stalls()
        self._watch_links()

    def results(self, system: str) -> list[tuple[Check, CheckResults]]:
        """Return each check of a system with its state, in configuration order."""
        return [(one.check, one.condition) for one in self._checks.get(system, ())]

    @property
    def conditions(self) -> Mapping[str, CheckResults]:
        """The state of the check that is in the worst state, by system."""
        return {
            name: max(checks, key=_severity).condition
            for name, checks in self._checks.items()
            if checks
        }

    def memory(self) -> ChecksMemory:
        """Return the state of all checks."""
        return ChecksMemory(tuple(one.memory() for one in self._all()))

    def resume(self, memory: ChecksMemory) -> None:
        """Let `start` continue the checks of the previous run."""
        self._resumed = {(one.system, one.name): one for one in memory.checks}

    def start(
        self,
        healthy: Collection[str] = (),
        penalized: Mapping[str, Collection[str]] = MappingProxyType({}),
    ) -> None:
        """Start all checks; a system is not served until each has its first result.

        :param healthy: the systems that were healthy before a graceful restart, and stay so.
        :param penalized: by system, the checks that demoted this node then, and continue to.
        """
        self._watch_stalls()
        for name, checks in self._checks.items():
            for one in checks:
                if (known := self._resumed.pop((name, one.check.name), None)) is not None:
                    one.resume(known)
                elif name in healthy:
                    one.start_beside(passing=one.check.name not in penalized.get(name, ()))
                else:
                    one.start()
        self._watch_links()

    def stop(self) -> None:
        """Stop all checks."""
        self._lag_monitor.stop()
        self._links.stop()
        for one in self._all():
            one.stop()

    def _all(self) -> Iterator[HealthCheck]:
        return chain.from_iterable(self._checks.values())

    def _watch_stalls(self) -> None:
        if any(one.check.kind != "link" for one in self._all()):
            self._lag_monitor.start()

    def _watch_links(self) -> None:
        if any(one.check.kind == "link" for one in self._all()):
            self._links.start()
            self._links_changed()
        else:
            self._links.stop()

    def _links_changed(self) -> None:
        for one in self._all():
            if one.check.kind == "link" and self._links.known:
                one.link_changed(self._links.problem(one.check.target))

    def _stalled(self, since: float) -> bool:
        self._lag_monitor.check()
        return self._last_stall >= since

    def _late(self, silence: float) -> None:
        self._last_stall = self._clock.seconds()


def _successions(running: list[HealthCheck], checks: tuple[Check, ...]) -> dict[Check, HealthCheck]:
    """Pair new settings with running checks: by name, or by target if only the name is new."""
    left = {one.check.name: one for one in running}
    kept = {check: left.pop(check.name) for check in checks if check.name in left}
    targets = {(one.check.kind, one.check.program): one for one in left.values()}
    for check in checks:
        if check not in kept and (check.kind, check.program) in targets:
            kept[check] = targets.pop((check.kind, check.program))
    return kept


def _severity(one: HealthCheck) -> tuple[bool, bool, int, bool]:
    fit, penalty = one.condition.fit, one.check.penalty
    demotion = penalty if fit is False else 0
    return fit is False and not penalty, fit is None, demotion, bool(one.condition.reason)


def _reason(failure: Failure) -> str:
    """Return why a probe failed; log unexpected exceptions as bugs."""
    if isinstance(failure.value, CheckFailed):
        return failure.value.details
    if isinstance(failure.value, CancelledError):
        return "the check was cancelled"
    _log.failure("unexpected error running a health check", failure)
    return failure.getErrorMessage()
