"""One running health check: it obtains results, and reports what follows from them.

`flip.reconciler.checks.health` has one `HealthCheck` for each check of each system. Its results
come from probes, which `flip.reconciler.checks.schedule` runs, or from the events of a link. It
passes them to a state machine in `flip.reconciler.checks.states`, which has the rules, and applies
the effect to this node's eligibility: a failing check either excludes the node from the system, or
gives it a penalty.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.journal.run_file import StoredReaction
from flip.cluster.journal.store import EventDetails
from flip.cluster.wire.silences import Silence
from flip.config import Check
from flip.errors import CheckFailed, DeadPort
from flip.reconciler.candidacy.eligibility import Eligibility, Exclusion
from flip.reconciler.candidacy.stay_states import ProbeTurn
from flip.reconciler.checks.memory import CheckMemory, remember_check
from flip.reconciler.checks.messages import describe_exclusion, describe_failure, describe_pass
from flip.reconciler.checks.prober import PortDeath, Prober
from flip.reconciler.checks.results import CheckResults
from flip.reconciler.checks.schedule import ProbeResult, ProbeSchedule, ProbeSchedules
from flip.reconciler.checks.states.common import UNPROVEN, CheckEffect, CheckOutcome
from flip.reconciler.checks.states.history import ProbeHistory, ProbeView, Treatment, count_probe
from flip.reconciler.checks.states.kinds import AnyCheckState, forgets_role, machine_for, switched
from flip.reconciler.checks.states.link import LinkState
from flip.reconciler.checks.states.role import RoleCheckState
from flip.reconciler.checks.states.routine import FailureReport, is_fault
from flip.reconciler.checks.states.tcp import TcpState

_NO_PENALTY = 0  # withdraws an earlier one
_log = Logger()


class HealthCheck:
    """One health check of a system.

    :param stalled: returns whether this node has stalled since the given time.
    :param note: records an event; see `Journal.note_event`.
    :param others_pass: returns whether the system's other checks leave this node healthy.
    :param paused: returns whether the system has been paused at any time since the given one.
    :param role_checked: receives the system and the state of a role check; see `Roles.checked`.
    :param schedules: those of the node; without them, the check shares no probes.
    :param is_leaving: returns whether this node is shutting down.
    :param is_disabled: returns whether the system is disabled.
    :param reaction_changed: is called when a probe has changed `reaction`.
    :param silence_changed: is called when a probe has changed `silence`.
    :param probed: is called after each probe that counts, before its effect; see `Stays.probed`.
    :param may_stay: returns whether timeouts and silence have no effect; see `reconsider`.
    :ivar state: that of its state machine.
    :ivar last_pass: when the service was last seen to work while the check counted as passing; None
        if this run has not seen that.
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
        note: Callable[[EventKind, str, EventDetails], None],
        others_pass: Callable[[HealthCheck], bool] = lambda check: True,
        paused: Callable[[float], bool] = lambda since: False,
        role_checked: Callable[[str, bool | None], None] = lambda system, passes: None,
        schedules: ProbeSchedules | None = None,
        is_leaving: Callable[[], bool] = lambda: False,
        is_disabled: Callable[[], bool] = lambda: False,
        reaction_changed: Callable[[], None] = lambda: None,
        silence_changed: Callable[[], None] = lambda: None,
        probed: Callable[[str, ProbeTurn], None] = lambda check, turn: None,
        may_stay: Callable[[], bool] = lambda: False,
    ) -> None:
        self.check = check
        self.state = machine_for(check)(since=clock.seconds())
        self.last_pass: float | None = None
        self._history = ProbeHistory()
        self._failure_report = FailureReport()
        self._effect = CheckEffect()  # that this check currently imposes
        self._exclusion: Exclusion | None = None  # the part of it that must be withdrawn
        self._system = system
        self._others_pass = others_pass
        self._role_checked = role_checked
        self._clock = clock
        self._prober = prober
        self._eligibility = eligibility
        self._paused = paused
        self._is_leaving = is_leaving
        self._is_disabled = is_disabled
        self._reaction_changed = reaction_changed
        self._silence_changed = silence_changed
        self._probed = probed
        self._may_stay = may_stay
        self._is_tolerated = False  # as of `_effect`
        self._note = note
        self._port_died = -math.inf  # when that last happened
        self._fails_by_stop = False  # whether a stop of the service began the present failure
        self._timers = Timers(clock)  # for the delays of a link check
        self._schedules = schedules or ProbeSchedules(clock, stalled)
        self._schedule: ProbeSchedule | None = None  # to which this check subscribes

    @property
    def condition(self) -> CheckResults:
        """A snapshot of the current state."""
        state = self.state
        has_stopped_reacting = isinstance(state, TcpState) and state.has_stopped_reacting
        return CheckResults(
            state.outcome,
            state.since,
            state.successes,
            state.failures,
            state.reason,
            routine=self._failure_report.routine,
            unstable=self._history.unstable,
            ignored_since=self._history.ignored_since,
            changes_at=state.changes_at(self.check) if isinstance(state, LinkState) else None,
            silence=self.silence,
            stopped_reacting_at=self.check.target if has_stopped_reacting else None,
            is_tolerated=self._is_tolerated,
        )

    @property
    def demotion(self) -> int | None:
        """The penalty for failing as the check now does; None if that excludes the node."""
        return _NO_PENALTY if self._is_tolerated else self.state.demotion(self.check)

    @property
    def silence(self) -> Silence:
        """What peers are told about the service of a plain TCP check."""
        return self.state.silence if isinstance(self.state, TcpState) else Silence.NONE

    @property
    def reaction(self) -> StoredReaction | None:
        """What a later run must know about a service that has reacted to this check."""
        state = self.state
        if not isinstance(state, TcpState) or not state.reacted_at:
            return None
        is_hung = state.outcome is CheckOutcome.HUNG
        return StoredReaction(self._system, self.check.name, state.reacted_at, is_hung)

    def recall(self, reaction: StoredReaction) -> None:
        """Take over an earlier run's `reaction`, before the check starts."""
        if isinstance(self.state, TcpState):
            state = replace(self.state, reacted_at=reaction.target, unreacting=reaction.hung)
            self.state = state.with_reactions_for(self.check)

    def start(self) -> None:
        """Start checking; this node is ineligible until the first result."""
        self._update_eligibility()
        self._subscribe()

    def start_failed(self) -> None:
        """Start checking; the check counts as failed until it has risen."""
        self.state = replace(self.state, outcome=CheckOutcome.PRESUMED, reason=UNPROVEN)
        self.start()

    def start_assuming(self, *, passing: bool = True) -> None:
        """Start checking a system that is already running, assuming the given state.

        A role is never assumed.
        """
        if not self.check.role:
            outcome = CheckOutcome.PASSING if passing else CheckOutcome.FAILING
            self.state = replace(self.state, outcome=outcome)
        self.start()

    def memory(self) -> CheckMemory:
        """Return the current state."""
        due = None if self._schedule is None else self._schedule.due
        return remember_check(
            self._system, self.check, self.state, self._history, self._failure_report, due=due
        )

    def resume(self, memory: CheckMemory) -> None:
        """Start checking where the previous run has stopped."""
        if not memory.applies_to(self.check):
            self.start_assuming()
            return
        self.state = memory.state_for(self.check)
        self._history = memory.history_for(self.check)
        self._failure_report = memory.failure_report()
        self._update_eligibility()
        # If no probe was scheduled, one starts at once.
        latest = self._clock.seconds() + self.check.interval
        self._subscribe(due=min(memory.due or 0.0, latest))

    def switch(self, check: Check, prober: Prober) -> None:
        """Apply new check settings, and get a result for them now; the health state is kept."""
        before = self.check
        self.check = check
        self._prober = prober
        if check == before:
            return
        self.state = switched(self.state, before, check)
        if check.probe != before.probe:
            self._history = self._history.without_recent_probes()
        if check.name != before.name:  # first, or peers would see the penalty twice
            self._eligibility.penalize(self._system, before.name, _NO_PENALTY)
        self._update_eligibility()
        if _needs_new_schedule(before, check):
            self._timers.clear()
            self._unsubscribe()
        self._subscribe()

    def reconsider(self) -> None:
        """Apply a change of `may_stay`, and report what the failure means from now on."""
        if self._tolerates() != self._is_tolerated:
            self._update_eligibility()
            self._report_failure(is_news=not self._is_in_maintenance)

    def stop(self) -> None:
        """Stop checking, and cancel the running probe unless other checks share it."""
        self._timers.stop()
        self._unsubscribe()

    def retire(self) -> None:
        """Stop checking, and withdraw the effect on this node's eligibility."""
        self.stop()
        self._eligibility.penalize(self._system, self.check.name, _NO_PENALTY)
        self._withdraw(self._exclusion)

    def _subscribe(self, due: float | None = None) -> None:
        """Ask for results; see `ProbeSchedule.subscribe`."""
        if self.check.kind == "link" or self._timers.stopped:
            return
        if self._schedule is None:
            self._schedule = self._schedules.for_check(self.check)
        self._schedule.subscribe(self, due)

    def _unsubscribe(self) -> None:
        if self._schedule is not None:
            self._schedule.unsubscribe(self)
            self._schedule = None

    def link_changed(self, problem: str | None, *, missing: bool = False) -> None:
        """Handle the current state of a link check's interface; see `LinkState.step`."""
        before = self.state
        assert isinstance(before, LinkState)
        now = self._clock.seconds()
        was_steady = before.differs_since is None
        if was_steady and before.outcome.fit and problem is not None:
            self.last_pass = now
        state, changed = before.step(self.check, problem, now, missing=missing)
        self._timers.clear()
        if (due := state.changes_at(self.check)) is not None:
            self._timers.start(due - now, self.link_changed, problem)
            if was_steady:
                self._log_link_delay(due - now, is_up=problem is None)
        self.state = state
        self._follow(before, changed=changed)

    def probe(self) -> Deferred[None]:
        """Run the probe once, for the schedule."""
        return self._prober.probe(self._system, self.check.name)

    def port_died(self, death: PortDeath) -> None:
        """Count a refusal after the end of the service, which ends the wait for `fall`."""
        if self.state.outcome.fit:
            self._fails_by_stop = death.is_stop
        now = self._clock.seconds()
        self._port_died = now
        self.probe_ended(ProbeResult(now, DeadPort(death.reason), stalled=False))

    def probe_ended(self, result: ProbeResult) -> None:
        """Handle a probe's result."""
        if result.began < self._port_died:  # a pass would contradict later evidence
            return
        silence = self.silence
        reaction = self.reaction
        self._count(result, paused=self._paused(result.began))
        if self.silence is not silence:
            self._silence_changed()
        if self.reaction != reaction:
            self._reaction_changed()

    def probe_overdue(self, result: ProbeResult, watched: float) -> None:
        """Count a stuck probe as a failure; it was last seen running at the time `watched`."""
        self._count(result, paused=self._paused(watched), is_stuck=True)

    def _count(self, result: ProbeResult, *, paused: bool, is_stuck: bool = False) -> None:
        assert not isinstance(self.state, LinkState)
        view = ProbeView(
            result.error,
            self._clock.seconds(),
            stalled=result.stalled,
            paused=paused,
            in_maintenance=result.error is not None and self._is_in_maintenance,
            is_stuck=is_stuck,
        )
        counted = count_probe(self.state, self._history, self.check, view)
        self._history = counted.history
        before = self.state
        self.state = counted.state
        if counted.treatment in (Treatment.COUNTED, Treatment.DECISIVE):
            self._probed(self.check.name, _turn(before, counted.state))
        self._follow(before, changed=counted.treatment is Treatment.DECISIVE)
        if self.state.outcome.fit:
            self._fails_by_stop = False
        if counted.error is not None:
            self._log_failed_probe(counted.error, counted.treatment)
        elif self.state.outcome.fit:
            self.last_pass = result.began

    def _follow(self, before: AnyCheckState, *, changed: bool) -> None:
        """Report a new state, and apply its effect; see `CheckStep` for `changed`."""
        if changed:
            self._report_change(before)
        if changed or self._due_effect() != self._effect:
            self._update_eligibility()
        self.reconsider()  # an answer can end the tolerance without being a change

    @property
    def _is_in_maintenance(self) -> bool:
        is_handing_over = self._eligibility.is_in_maintenance(self._system)
        return is_handing_over or self._is_leaving() or self._is_disabled()

    def report_overdue(self) -> None:
        """Report a routine failure again, as news, if planned work no longer explains it."""
        report = self._failure_report
        if self._is_disabled():
            self._failure_report = report.while_disabled(self.state.outcome)
        elif report.routine and report.is_overdue(
            self.state, self._clock.seconds(), in_maintenance=self._is_in_maintenance
        ):
            self._failure_report = report._replace(routine=False)
            self._report_failure(is_news=True)

    def _report_change(self, before: AnyCheckState) -> None:
        """Report that the check has left the outcome of `before`."""
        state = self.state
        if is_fault(self.check, state.outcome):
            self._failure_report = self._failure_report.after_fault(
                before.outcome, in_maintenance=self._is_in_maintenance
            )
            is_news = not self._failure_report.routine
        else:
            self._failure_report = FailureReport()
            is_news = False
        if not state.outcome.fit:
            self._report_failure(is_news=is_news)
            return
        kind, text = describe_pass(
            self.check,
            before,
            failed_for=None if self.last_pass is None else state.since - self.last_pass,
            others_pass=self._others_pass(self),
            was_tolerated=self._is_tolerated,
        )
        self._report(kind, text, is_news=is_news)

    def _report_failure(self, *, is_news: bool) -> None:
        kind, text = describe_failure(self.check, self.state, is_tolerated=self._tolerates())
        self._report(kind, text, is_news=is_news)

    def _report(self, kind: EventKind | None, text: str, *, is_news: bool) -> None:
        log = _log.warn if is_news else _log.info
        log("{system}: {text}", system=self._system, text=text)
        if kind is not None:
            about = EventDetails(
                self._system, subject=self.check.name or None, routine=self._failure_report.routine
            )
            self._note(kind, f"{self._system}: {text}", about)

    def _log_failed_probe(self, error: CheckFailed, treatment: Treatment) -> None:
        if treatment is Treatment.EXCUSED:
            _log.info(
                "{system}: {check} failure ignored because this node stalled: {reason}",
                system=self._system,
                check=self.check.title,
                reason=error.details,
            )
        elif treatment is Treatment.COUNTED and self.state.outcome.fit:
            log = _log.info if self._is_in_maintenance else _log.warn
            log(
                "{system}: the {check} failed ({count}): {reason}",
                system=self._system,
                check=self.check.title,
                count=f"{self.state.failures} of {self.check.fall}",
                reason=error.details,
            )

    def _log_link_delay(self, seconds: float, *, is_up: bool) -> None:
        _log.info(
            "{system}: {link} is {state}; the {check} {verb} if that lasts for {seconds:g} s",
            system=self._system,
            link=self.check.target,
            state="up" if is_up else "down",
            check=self.check.title,
            verb="passes" if is_up else "fails",
            seconds=round(seconds, 3),
        )

    def _tolerates(self) -> bool:
        return self.state.outcome.is_unanswered and self._may_stay()

    def _due_effect(self) -> CheckEffect:
        if self._is_tolerated:
            return CheckEffect()
        return self._history.qualify(self.state.effect(self.check))

    def _update_eligibility(self) -> None:
        """Impose the effect of the current state, and only then withdraw the previous one."""
        self._is_tolerated = self._tolerates()
        effect = self._effect = self._due_effect()
        before = self._exclusion
        self._exclusion = None
        if (cause := effect.exclusion) is not None:
            # An interface name has no spaces, so this subject differs from those of a VIP's links.
            subject = f"check {self.check.name}"
            message = describe_exclusion(self.check, cause)
            self._exclusion = Exclusion(self._system, cause, subject)
            self._eligibility.add(
                cause,
                (self._system,),
                subject,
                message=message,
                proven=effect.proven,
                is_stop=self._fails_by_stop,
            )
        self._eligibility.penalize(self._system, self.check.name, effect.penalty)
        if isinstance(self.state, RoleCheckState):
            self._role_checked(self._system, self.state.is_primary)
        if before != self._exclusion:
            self._withdraw(before)

    def _withdraw(self, exclusion: Exclusion | None) -> None:
        if exclusion is not None:
            self._eligibility.remove(exclusion.cause, exclusion.system, exclusion.subject)


def _turn(before: AnyCheckState, after: AnyCheckState) -> ProbeTurn:
    """Return what a probe has meant, given the states of its check."""
    if after.outcome is CheckOutcome.FAILING:
        return ProbeTurn.DENIAL
    if after.failures:
        return ProbeTurn.NONE if before.failures else ProbeTurn.FIRST_FAILURE
    # While a peer is hung, a single probe without a reaction can cost a node its resources.
    was_silent = isinstance(before, TcpState) and before.has_stopped_reacting
    if not (before.outcome.is_unanswered or was_silent):
        return ProbeTurn.PASS
    return ProbeTurn.RECOVERY if after.outcome.fit else ProbeTurn.SUCCESS


def _needs_new_schedule(before: Check, check: Check) -> bool:
    """Return whether the running probe or link delay of `before` is of no use to `check`."""
    if (check.kind == "link") != (before.kind == "link"):
        return True
    # The result of a different probe says nothing about the role, or about a reaction.
    forgets_reaction = check.awaits_reaction and check.probe != before.probe
    is_outdated = forgets_role(before, check) or forgets_reaction
    return is_outdated or check.sharing_key != before.sharing_key
