"""The state of a health check in the restart ticket.

Other versions read this format. It is one record for all kinds of check, and does not name the
kind.
"""

from __future__ import annotations

from msgspec.structs import replace

from flip.config import Check
from flip.process.memories import Memory
from flip.reconciler.checks.states.common import CheckOutcome
from flip.reconciler.checks.states.history import ProbeHistory
from flip.reconciler.checks.states.kinds import AnyCheckState, converted
from flip.reconciler.checks.states.link import LinkState
from flip.reconciler.checks.states.probe import ProbeState
from flip.reconciler.checks.states.role import RoleCheckState
from flip.reconciler.checks.states.routine import FailureReport
from flip.reconciler.checks.states.tcp import TcpState


class CheckMemory(Memory, frozen=True):
    """The state, `ProbeHistory` and `FailureReport` of one check, under their fields' names.

    :ivar fit: with `presumed`, `silent`, `timed_out` and `hung`, the `CheckOutcome`.
    :ivar due: when its next probe starts; None stands for now.
    :ivar role: whether it is a role check.
    :ivar has_standby: whether it has the `standby` setting.
    :ivar denials: `ProbeState.denials` or `RoleCheckState.answers`.
    :ivar unanswered: `RoleCheckState.unanswered` or `TcpState.silences`.
    """

    system: str
    name: str
    fit: bool | None
    since: float
    successes: int
    failures: int
    reason: str
    due: float | None
    role: bool = False
    presumed: bool = False
    differs_since: float | None = None
    silent: bool = False
    denials: int = 0
    unanswered: int = 0
    has_standby: bool = False
    timed_out: bool = False
    routine: bool = False
    never_passed: bool = False
    ignored_since: float | None = None
    recent_failures: int = 0
    unstable: bool = False
    reacted_at: str = ""
    unreacting: bool = False
    hung: bool = False

    def applies_to(self, check: Check) -> bool:
        """Return whether the remembered results have the same meaning under these settings."""
        return self.role == check.role and self.has_standby == (check.standby is not None)

    def state_for(self, check: Check) -> AnyCheckState:
        """Return the state with which a check continues. Its kind may have changed."""
        state = converted(self._probing_state(), check)
        if isinstance(state, LinkState):
            return replace(state, differs_since=self.differs_since)
        return state

    def history_for(self, check: Check) -> ProbeHistory:
        """Return the history with which a check continues."""
        history = ProbeHistory(
            ignored_since=self.ignored_since,
            recent_failures=self.recent_failures,
            unstable=self.unstable,
        )
        return history.without_recent_probes() if check.kind == "link" else history

    def failure_report(self) -> FailureReport:
        """Return how the previous run has reported the check's failure."""
        return FailureReport(self.routine, self.never_passed)

    def _probing_state(self) -> RoleCheckState | TcpState:
        """Return the state of a role check, or else the one that has room for most fields."""
        if self.role:
            return RoleCheckState(
                outcome=self._outcome(),
                since=self.since,
                successes=self.successes,
                failures=self.failures,
                reason=self.reason,
                answers=self.denials,
                unanswered=self.unanswered,
            )
        return TcpState(
            outcome=self._outcome(),
            since=self.since,
            successes=self.successes,
            failures=self.failures,
            reason=self.reason,
            denials=self.denials,
            reacted_at=self.reacted_at,
            unreacting=self.unreacting,
            silences=self.unanswered,
        )

    def _outcome(self) -> CheckOutcome:
        if self.fit is None:
            return CheckOutcome.UNKNOWN
        if self.fit:
            return CheckOutcome.PASSING
        if self.presumed:
            return CheckOutcome.PRESUMED
        if self.silent:
            return CheckOutcome.SILENT
        if self.hung:
            return CheckOutcome.HUNG
        return CheckOutcome.TIMED_OUT if self.timed_out else CheckOutcome.FAILING


def remember_check(
    system: str,
    check: Check,
    state: AnyCheckState,
    history: ProbeHistory,
    report: FailureReport,
    *,
    due: float | None,
) -> CheckMemory:
    """Return the memory of a running check; `due` is when its next probe starts."""
    memory = CheckMemory(
        system=system,
        name=check.name,
        role=check.role,
        has_standby=check.standby is not None,
        due=due,
        fit=state.outcome.fit,
        presumed=state.outcome is CheckOutcome.PRESUMED,
        silent=state.outcome is CheckOutcome.SILENT,
        timed_out=state.outcome is CheckOutcome.TIMED_OUT,
        hung=state.outcome is CheckOutcome.HUNG,
        since=state.since,
        successes=state.successes,
        failures=state.failures,
        reason=state.reason,
        ignored_since=history.ignored_since,
        recent_failures=history.recent_failures,
        unstable=history.unstable,
        routine=report.routine,
        never_passed=report.never_passed,
    )
    match state:
        case TcpState():
            return replace(
                memory,
                denials=state.denials,
                unanswered=state.silences,
                reacted_at=state.reacted_at,
                unreacting=state.unreacting,
            )
        case ProbeState():
            return replace(memory, denials=state.denials)
        case RoleCheckState():
            return replace(memory, denials=state.answers, unanswered=state.unanswered)
        case LinkState():
            return replace(memory, differs_since=state.differs_since)
