"""A periodic health check, and the health state that is derived from its results.

`flip.reconciler.checks.health` has one `HealthCheck` for each check of each system. It counts the
results of *probes*, which `flip.reconciler.checks.schedule` runs, and applies its state to this
node's eligibility: a failing check either excludes the node from the system, or *demotes* it by a
penalty. The thresholds below, such as `fall` and `rise`, are settings of the check.

Rules for checks that probe:

- The first result takes effect immediately; until then, a starting node acquires nothing. With
  `rise_on_start`, a starting node's check counts as failed instead.
- After that, `fall` consecutive failures make the check fail, and `rise` consecutive successes make
  it pass. A *dead port* (see `flip.reconciler.checks.dead_ports`) makes it fail at once.
- A failure during a stall of this node says nothing about the service and is ignored, but at most
  `fall` times in a row, so that constant stalls cannot hide a real failure.
- While an operator has paused the system, results are void, except those of a role check and those
  that decide the first state. Void failures only set `ignored_since`, for an alarm.
- A failing check has *timed out* until `fall` of its consecutive failures were not timeouts. Only
  then does a check with a `timeout_penalty` exclude the node, and no timeout reverses that.
- A plain TCP check passes without a reaction until its service has reacted once, in any run. After
  that, `fall` probes without one make the service *hung*, which `flip.reconciler.checks.silence`
  ranks. Such probes and other failures end each other's series, and `rise` of them end an
  exclusion.
- A check that counts as passing is *unstable* while many of its recent probes have failed. That
  only raises an alarm.

A failure is *routine* if the check has yet to pass for the first time, or the node is drained or
shutting down. It has the usual effect, but draws a warning only if it outlasts that explanation or
`PLANNED_WORK`. In a disabled system, a failure is routine until the system is enabled.

A *link check* does not probe. Kernel events are its results, and each takes effect once it has
lasted for `fall_after` or `rise_after`.

A *role check* passes on the node whose service is the primary. If it does not pass, the node is a
*standby* if the service has answered, and the check is *silent* if it has not. The answer that the
`standby` setting names counts at once, and a probe without an answer never counts towards a
standby.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.durations import PLANNED_WORK
from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.journal.run_file import StoredReaction
from flip.cluster.journal.store import EventDetails
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Check
from flip.errors import CheckFailed, CheckTimedOut, DeadPort, NoReaction, StandbyAnswer
from flip.reconciler.candidacy.eligibility import Eligibility, Exclusion
from flip.reconciler.checks.prober import Prober, is_unanswered
from flip.reconciler.checks.results import CheckMemory, CheckResults
from flip.reconciler.checks.schedule import ProbeResult, ProbeSchedule, ProbeSchedules

UNPROVEN = "it has not passed for long enough since this node started (rise_on_start)"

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
    :param silence_changed: is called when a probe has changed `CheckResults.silence`.
    :ivar condition: the current state.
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
    ) -> None:
        self.condition = CheckResults(
            fit=None, since=clock.seconds(), successes=0, failures=0, reason=""
        )
        self.check = check
        self.last_pass: float | None = None
        self._passes_in_pause = False  # whether all probes have succeeded since a void one
        self._system = system
        self._others_pass = others_pass
        self._role_checked = role_checked
        self._exclusion: Exclusion | None = None  # that this check currently imposes
        self._clock = clock
        self._prober = prober
        self._eligibility = eligibility
        self._paused = paused
        self._is_leaving = is_leaving
        self._is_disabled = is_disabled
        self._reaction_changed = reaction_changed
        self._silence_changed = silence_changed
        self._note = note
        self._port_died = -math.inf  # when that last happened
        self._excused = 0  # consecutive failures ignored because of stalls
        self._timers = Timers(clock)  # for the delays of a link check
        self._schedules = schedules or ProbeSchedules(clock, stalled)
        self._schedule: ProbeSchedule | None = None  # to which this check subscribes

    @property
    def demotion(self) -> int | None:
        """The penalty for failing as the check now does; None if that excludes the node."""
        if self.condition.hung:
            return _NO_PENALTY  # `SilenceRanking` imposes one, depending on the peers
        return self.check.demotion(timed_out=self.condition.timed_out)

    @property
    def reaction(self) -> StoredReaction | None:
        """What a later run must know about a service that has reacted to this check."""
        state = self.condition
        if not state.reacted_at:
            return None
        return StoredReaction(self._system, self.check.name, state.reacted_at, state.hung)

    def recall(self, reaction: StoredReaction) -> None:
        """Take over an earlier run's `reaction`, before the check starts."""
        state = self.condition._replace(reacted_at=reaction.target, unreacting=reaction.hung)
        self.condition = state.reactions_for(self.check)

    def start(self) -> None:
        """Start checking; this node is ineligible until the first result."""
        self._update_eligibility()
        self._subscribe()

    def start_failed(self) -> None:
        """Start checking; the check counts as failed until it has risen."""
        self.condition = self.condition._replace(fit=False, reason=UNPROVEN, presumed=True)
        self.start()

    def start_assuming(self, *, passing: bool = True) -> None:
        """Start checking a system that is already running, assuming the given state.

        A role is never assumed.
        """
        self.condition = self.condition._replace(fit=None if self.check.role else passing)
        self.start()

    def memory(self) -> CheckMemory:
        """Return the current state."""
        due = None if self._schedule is None else self._schedule.due
        state = self.condition._asdict()
        return CheckMemory(
            self._system,
            self.check.name,
            due=due,
            role=self.check.role,
            has_standby=self.check.standby is not None,
            **state,
        )

    def resume(self, memory: CheckMemory) -> None:
        """Start checking where the previous run has stopped."""
        has_standby = self.check.standby is not None
        if memory.role != self.check.role or memory.has_standby != has_standby:
            self.start_assuming()  # the old results had a different meaning
            return
        remembered = CheckResults(*(getattr(memory, name) for name in CheckResults._fields))
        self.condition = remembered.reactions_for(self.check)
        if self.check.kind != "link":  # it may have been one in the previous run
            self.condition = self.condition._replace(differs_since=None)
        else:
            self.condition = self.condition.without_probes()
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
        # The result of a different probe says nothing about the role, or about a reaction.
        role_unknown = check.role and (not before.role or check.probe != before.probe)
        is_outdated = role_unknown or (check.awaits_reaction and check.probe != before.probe)
        self._forget_results(before, role_unknown=role_unknown)
        if check.name != before.name:  # first, or peers would see the penalty twice
            self._eligibility.penalize(self._system, before.name, _NO_PENALTY)
        self._update_eligibility()
        schedule_changed = (check.kind == "link") != (before.kind == "link")
        if schedule_changed or is_outdated or check.sharing_key != before.sharing_key:
            self._timers.clear()
            self._unsubscribe()
        self._subscribe()

    def _forget_results(self, before: Check, *, role_unknown: bool) -> None:
        """Reset the parts of the state that had a meaning only under the settings `before`."""
        condition = self.condition.uncounted().reactions_for(self.check)
        if self.check.probe != before.probe:
            condition = condition.without_probes()._replace(differs_since=None)
        if role_unknown:
            condition = condition._replace(fit=None, presumed=False, silent=False)
        elif not self.check.role:  # only a role check can be silent
            condition = condition._replace(silent=False)
        self.condition = condition

    def retire(self) -> None:
        """Stop checking, and withdraw the effect on this node's eligibility."""
        self.stop()
        self._eligibility.penalize(self._system, self.check.name, _NO_PENALTY)
        self._withdraw(self._exclusion)

    def link_changed(self, problem: str | None, *, missing: bool = False) -> None:
        """Handle the current state of a link check's interface.

        :param missing: whether the interface does not exist, which is no flap and counts at once.
        """
        passes = problem is None
        before = self.condition
        now = self._clock.seconds()
        self._timers.clear()
        self.condition = before._replace(
            successes=1 if passes else 0,
            failures=0 if passes else 1,
            reason=problem or "",
            differs_since=None,
        )
        if before.fit is not passes:
            self._follow_link(before, problem, now, at_once=before.fit is None or missing)
        elif before.presumed:  # the presumed failure is now a real one
            self._become(fit=False)
        elif before.differs_since is not None:
            # A flap has ended before it counted. The cause of an exclusion depends on that.
            self._update_eligibility()

    def _follow_link(
        self, before: CheckResults, problem: str | None, now: float, *, at_once: bool
    ) -> None:
        """Adopt the state of a link that contradicts `fit`, or wait until that has lasted enough.

        :param before: the state before the link's present report.
        """
        passes = problem is None
        is_new = before.differs_since is None
        if is_new and before.fit:
            self.last_pass = now
        waiting = self.condition._replace(differs_since=now if is_new else before.differs_since)
        due = waiting.changes_at(self.check)
        if at_once or due is None or due <= now:
            self._become(fit=passes)
            return
        reason = problem or f"{self.check.target} has not been up for long enough (rise_after)"
        self.condition = waiting._replace(reason=reason)
        self._timers.start(due - now, self.link_changed, problem)
        if is_new:
            self._log_link_delay(due - now, is_up=passes)
            self._update_eligibility()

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

    def stop(self) -> None:
        """Stop checking, and cancel the running probe unless other checks share it."""
        self._timers.stop()
        self._unsubscribe()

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

    def probe(self) -> Deferred[None]:
        """Run the probe once, for the schedule."""
        return self._prober.probe(self._system, self.check.name)

    def port_died(self, reason: str) -> None:
        """Count a refusal after the crash of the service, which ends the wait for `fall`."""
        now = self._clock.seconds()
        self._port_died = now
        self.probe_ended(ProbeResult(now, DeadPort(reason), stalled=False))

    def probe_ended(self, result: ProbeResult) -> None:
        """Handle a probe's result."""
        if result.began < self._port_died:  # a pass would contradict later evidence
            return
        silence = self.condition.silence
        reaction = self.reaction
        error = self._note_reaction(result.error) if self.check.awaits_reaction else result.error
        was_proven = self._is_proven
        is_void = self._void_if_paused(result.began)
        self._passes_in_pause = error is None and (is_void or self._passes_in_pause)
        if self.condition.fit is False and self._is_proven != was_proven:
            self._update_eligibility()
        if not is_void:
            self._judge(error, stalled=result.stalled)
        self._track_ignored(error, is_void=is_void)
        if error is None and self.condition.fit:
            self.last_pass = result.began
        if self.condition.silence is not silence:
            self._silence_changed()
        if self.reaction != reaction:
            self._reaction_changed()

    def _note_reaction(self, error: CheckFailed | None) -> CheckFailed | None:
        """Record whether a plain TCP check had a reaction; return the error that counts."""
        state = self.condition
        if state.has_stopped_reacting and isinstance(error, CheckTimedOut):
            error = NoReaction(error.details)
        reacted_at = self.check.target if error is None else state.reacted_at
        unreacting = isinstance(error, NoReaction)
        self.condition = state._replace(reacted_at=reacted_at, unreacting=unreacting)
        return None if unreacting and not reacted_at else error

    @property
    def _is_proven(self) -> bool:
        """Whether a check that counts as failed has evidence that the service does not work."""
        link_is_rising = self.condition.differs_since is not None
        return not (self.condition.presumed or link_is_rising or self._passes_in_pause)

    def probe_overdue(self, result: ProbeResult, watched: float) -> None:
        """Count a stuck probe as a failure; it was last seen running at the time `watched`."""
        is_void = self._void_if_paused(watched)
        if not is_void:
            self._judge(result.error, stalled=result.stalled)
        self._track_ignored(result.error, is_void=is_void)

    def _track_ignored(self, error: CheckFailed | None, *, is_void: bool) -> None:
        """Update `CheckResults.ignored_since` after a result."""
        state = self.condition
        if state.ignored_since is not None:
            has_taken_effect = not is_void and not state.fit
            if error is None or has_taken_effect:
                self.condition = state._replace(ignored_since=None)
        elif is_void and error is not None and not isinstance(error, NoReaction):
            penalty = self.check.demotion(timed_out=isinstance(error, CheckTimedOut))
            if penalty is None:
                self.condition = state._replace(ignored_since=self._clock.seconds())

    @property
    def _is_undecided(self) -> bool:
        """Whether no result has set the state yet."""
        return self.condition.fit is None or self.condition.presumed

    def _void_if_paused(self, since: float) -> bool:
        """Return whether a pause voids a result; if so, also reset the counts of results."""
        if self._is_undecided or not self.check.pausable or not self._paused(since):
            return False
        self.condition = self.condition.uncounted()
        return True

    def _judge(self, error: CheckFailed | None, *, stalled: bool = False) -> None:
        """Count the result of a probe: its failure, or None on success."""
        if error is None:
            self._count_success()
        else:
            self._count_failure(error, stalled=stalled)
        if self.condition.fit:
            is_explained = stalled or self._is_in_maintenance
            has_failed = error is not None and not is_explained
            self.condition = self.condition.with_probe(has_failed=has_failed)

    def _count_success(self) -> None:
        before = self.condition
        self._excused = 0
        successes = before.successes + 1
        self.condition = before.uncounted()._replace(successes=successes, reason="")
        has_risen = not before.fit and successes >= self.check.rise
        if before.fit is None or has_risen:
            self._become(fit=True)
        elif before.presumed:
            self.condition = self.condition._replace(reason=UNPROVEN)

    def _count_failure(self, error: CheckFailed, *, stalled: bool) -> None:
        before = self.condition
        reason = error.details
        excusable = self._excused < self.check.fall and not isinstance(error, StandbyAnswer)
        if stalled and excusable:
            self._excused += 1
            _log.info(
                "{system}: {check} failure ignored because this node stalled: {reason}",
                system=self._system,
                check=self.check.title,
                reason=reason,
            )
            return
        is_silence = self.check.awaits_reaction and isinstance(error, NoReaction)
        if self.check.awaits_reaction and is_silence != bool(before.unanswered):
            before = before.uncounted()  # a different kind of failure begins its own series
        failures = before.failures + 1
        self.condition = before._replace(successes=0, failures=failures, reason=reason)
        if self.check.role:
            self._judge_role(error)
        elif is_silence:
            self._judge_silence()
        else:
            self._judge_health(error)
        if self.condition.fit:
            count = f"{failures} of {self.check.fall}"
            log = _log.info if self._is_in_maintenance else _log.warn
            log(
                "{system}: the {check} failed ({count}): {reason}",
                system=self._system,
                check=self.check.title,
                count=count,
                reason=reason,
            )

    def _judge_silence(self) -> None:
        """Count a probe without a reaction, and declare the service hung if that is due."""
        counts = self.condition = self.condition._replace(unanswered=self.condition.failures)
        needed = self.check.fall if counts.fit else self.check.rise
        if counts.fit is None or (not counts.hung and counts.unanswered >= needed):
            self._become(fit=False, hung=True)

    def _judge_health(self, error: CheckFailed) -> None:
        """Count the failure of a check without a role, and let the check fail if that is due.

        It fails after `needed` failures of any kind, but counts as `timed_out` until that many were
        not timeouts. That can be later, when it is already failing.
        """
        if not isinstance(error, CheckTimedOut):
            self.condition = self.condition._replace(denials=self.condition.denials + 1)
        counts = self.condition
        needed = 1 if self._is_undecided or isinstance(error, DeadPort) else self.check.fall
        confirmed = counts.denials >= needed  # enough of the failures were not timeouts
        has_fallen = (counts.fit or counts.hung) and counts.failures >= needed
        if self._is_undecided or has_fallen:
            self._become(fit=False, timed_out=not confirmed)
        elif counts.timed_out and confirmed:
            self.condition = counts._replace(timed_out=False)
            if self.check.timeout_penalty is not None:  # otherwise the effect stays the same
                self._become(fit=False)

    def _judge_role(self, error: CheckFailed) -> None:
        """Count the failure of a role check, and become a standby or silent if that is due.

        | from              | to      | when                                                      |
        |-------------------|---------|-----------------------------------------------------------|
        | standby           | silent  | the last `needed` probes had no answer                    |
        | any other state   | standby | `needed` of the failures were answers, including this one |
        | primary, or none  | silent  | otherwise, after `needed` failures of any kind            |
        """
        before = self.condition
        if is_unanswered(self.check, error):
            self.condition = before._replace(unanswered=before.unanswered + 1)
        else:
            self.condition = before._replace(unanswered=0, denials=before.denials + 1)
        counts = self.condition
        counts_at_once = self._is_undecided or isinstance(error, StandbyAnswer)
        needed = 1 if counts_at_once else self.check.fall
        was_standby = before.fit is False and not before.silent
        if was_standby:
            if counts.unanswered >= needed:
                self._become(fit=False, silent=True)
        elif counts.denials >= needed and not counts.unanswered:
            self._become(fit=False)
        elif counts.failures >= needed and not before.silent:
            self._become(fit=False, silent=True)

    def _become(
        self, fit: bool, *, silent: bool = False, timed_out: bool = False, hung: bool = False
    ) -> None:
        """Change the state, report that, and update this node's eligibility.

        :param fit: whether the check now passes. See `CheckResults` for the other arguments.
        """
        was_eligible = self.demotion is not None  # a failure would only have demoted this node
        self.condition = self.condition._replace(silent=silent, timed_out=timed_out, hung=hung)
        # The descriptions need the new cause, but still the old `fit`, `since` and `presumed`.
        kind, text = self._describe_pass(was_eligible) if fit else self._describe_failure()
        is_normal = fit or (self.check.role and not silent)
        self._classify(is_normal=is_normal)
        self._report(kind, text, is_news=not (is_normal or self.condition.routine))
        now = self._clock.seconds()
        self.condition = self.condition.without_probes()._replace(
            fit=fit, since=now, presumed=False
        )
        self._update_eligibility()

    def _classify(self, *, is_normal: bool) -> None:
        """Decide whether the state that the check is about to take is a routine failure."""
        before = self.condition
        never_passed = not is_normal and (self._is_undecided or before.never_passed)
        is_starting = self._is_undecided or (before.never_passed and before.routine)
        routine = not is_normal and (is_starting or self._is_in_maintenance)
        self.condition = before._replace(routine=routine, never_passed=never_passed)

    @property
    def _is_in_maintenance(self) -> bool:
        is_handing_over = self._eligibility.is_in_maintenance(self._system)
        return is_handing_over or self._is_leaving() or self._is_disabled()

    def report_overdue(self) -> None:
        """Report a routine failure again, as news, if planned work no longer explains it."""
        state = self.condition
        if self._is_disabled():
            if state.fit is False and not state.presumed:  # it is news once the system is enabled
                self.condition = state._replace(routine=True, never_passed=False)
            return
        if not state.routine or not state.failures:  # without failures, it is about to pass
            return
        is_recent = self._clock.seconds() - state.since < PLANNED_WORK
        if is_recent and (state.never_passed or self._is_in_maintenance):
            return
        self.condition = state._replace(routine=False)
        self._report(*self._describe_failure(), is_news=True)

    def _report(self, kind: EventKind | None, text: str, *, is_news: bool) -> None:
        log = _log.warn if is_news else _log.info
        log("{system}: {text}", system=self._system, text=text)
        if kind is not None:
            about = EventDetails(
                self._system, subject=self.check.name or None, routine=self.condition.routine
            )
            self._note(kind, f"{self._system}: {text}", about)

    def _describe_pass(self, was_eligible: bool) -> tuple[EventKind | None, str]:
        """Return the kind of event, if any, and the message for a check that now passes."""
        first = self._is_undecided
        title = self.check.title
        if self.check.role:
            return "role", f"this node is primary: its {title} passes"
        again = "" if first else " again"
        if not first and self.last_pass is not None:
            seconds = self._clock.seconds() - self.last_pass
            again += f", after a failure of up to {seconds:.1f} s"
        if was_eligible or not self._others_pass(self):  # the node's health does not change
            kind: EventKind | None = None if first else "check-passed"
            return kind, f"the {title} passes{again}"
        detail = f": its {title} passes" if self.check.name and not first else ""
        return "fit", f"this node is healthy{again}{detail}"

    def _describe_failure(self) -> tuple[EventKind, str]:
        """Return the kind of event and the message for a check that now fails."""
        failures = self.condition.failures
        penalty = self.demotion
        repeated = "" if failures == 1 else f" {failures} times in a row"
        cause = f"its {self.check.title} failed{repeated}: {self.condition.reason}"
        if self.condition.silent:
            cause = f"its {self.check.title} gets no answer: {self.condition.reason}"
            return "role", f"this node's role is unknown, {cause}"
        if self.check.standby is not None:
            return "role", f"this node is a standby, as its {self.check.title} reports"
        if self.check.role:
            return "role", f"this node is a standby, {cause}"
        if self.condition.hung:
            return "demoted", f"this node gives way to a peer whose service reacts, {cause}"
        if penalty == 0:
            return "demoted", f"this node keeps its rank (timeout_penalty is 0), but {cause}"
        if penalty:
            return "demoted", f"this node is demoted by a penalty of {penalty}, {cause}"
        return "unfit", f"this node is unhealthy, {cause}"

    def _update_eligibility(self) -> None:
        """Impose the effect of the current state, and only then withdraw the previous one."""
        check = self.check
        fit = self.condition.fit
        before = self._exclusion
        self._exclusion = None
        if fit is None:
            self._impose(ExclusionCause.UNCHECKED, "has no result yet")
        elif self.condition.silent:
            self._impose(ExclusionCause.NO_ANSWER, "gets no answer")
        elif not fit and check.role:
            self._impose(ExclusionCause.STANDBY, "does not pass, so this node is a standby")
        elif not fit and self.demotion is None:
            # Peers conclude from LINK that this node's VIPs do not answer.
            down = check.kind == "link" and self.condition.differs_since is None
            self._impose(ExclusionCause.LINK if down else ExclusionCause.CHECK, "is failing")
        penalty = self.demotion if fit is False else None
        self._eligibility.penalize(self._system, check.name, penalty or _NO_PENALTY)
        if check.role:
            is_primary = None if self.condition.silent else fit  # None: unknown
            self._role_checked(self._system, is_primary)
        if before != self._exclusion:
            self._withdraw(before)

    def _impose(self, cause: ExclusionCause, state: str) -> None:
        """Exclude this node from the system; `state` completes the sentence "the check ..."."""
        # An interface name has no spaces, so this subject differs from those of a VIP's links.
        subject = f"check {self.check.name}"
        detailed = self.check.name or cause is ExclusionCause.LINK
        message = f"the {self.check.title} {state}" if detailed else None
        self._exclusion = Exclusion(self._system, cause, subject)
        self._eligibility.add(
            cause, (self._system,), subject, message=message, proven=self._is_proven
        )

    def _withdraw(self, exclusion: Exclusion | None) -> None:
        if exclusion is not None:
            self._eligibility.remove(exclusion.cause, exclusion.system, exclusion.subject)
