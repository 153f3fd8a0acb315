"""The state machine of a role check, which passes on the node whose service is the primary.

If the check does not pass, the node is a standby if the service has answered, and the check is
silent if it has not. A probe without an answer never counts towards a standby.

| from             | to      | when                                                    |
|------------------|---------|---------------------------------------------------------|
| any other state  | primary | the last `rise` probes have succeeded                   |
| standby          | primary | a success directly follows the `standby` answer         |
| standby          | silent  | the last `fall` probes had no answer                    |
| any other state  | standby | `fall` of the failures were answers, including the last |
| primary          | silent  | otherwise, after `fall` failures of any kind            |

The first result counts at once, and so does the answer that the `standby` setting names.
`flip.reconciler.candidacy.role_states` decides what follows from the role.
"""

from __future__ import annotations

from typing import Self, override

from msgspec.structs import replace

from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Check
from flip.errors import CheckFailed, NoAnswer, StandbyAnswer
from flip.reconciler.checks.states.common import CheckEffect, CheckOutcome, CheckState, CheckStep


def is_unanswered(check: Check, error: CheckFailed) -> bool:
    """Return whether the failure of a role check says nothing about the role.

    Without `standby`, a closed port or an exit status may be how the service says "standby".
    """
    if check.standby is None:
        return isinstance(error, NoAnswer)
    return not isinstance(error, StandbyAnswer)


class RoleCheckState(CheckState, frozen=True, kw_only=True):
    """The state of a role check.

    :ivar answers: how many of the `failures` were answers.
    :ivar unanswered: the number of consecutive probes without an answer.
    """

    answers: int = 0
    unanswered: int = 0

    @property
    def is_primary(self) -> bool | None:
        """Whether the service is the primary; None if that is unknown."""
        return None if self.outcome is CheckOutcome.SILENT else self.outcome.fit

    @property
    def _has_just_answered(self) -> bool:
        """Whether the last probe has failed with an answer."""
        return bool(self.failures) and not self.unanswered

    def step(self, check: Check, error: CheckFailed | None, now: float) -> CheckStep[Self]:
        """Count the result of a probe: its failure, or None on success."""
        if error is None:
            step = self._after_success(check, now)
            # A service that answered throughout was promoted; it is not recovering from a failure.
            is_promoted = check.standby is not None and self._has_just_answered
            return step.state._become(CheckOutcome.PASSING, now) if is_promoted else step
        state = self._with_failure(error.details)
        if is_unanswered(check, error):
            state = replace(state, unanswered=state.unanswered + 1)
        else:
            state = replace(state, unanswered=0, answers=state.answers + 1)
        counts_at_once = self.outcome.is_undecided or isinstance(error, StandbyAnswer)
        outcome = state._due_outcome(needed=1 if counts_at_once else check.fall)
        return CheckStep(state) if outcome is self.outcome else state._become(outcome, now)

    def _due_outcome(self, needed: int) -> CheckOutcome:
        """Return the outcome that the counted failures call for, which may be the present one."""
        if self.outcome is CheckOutcome.FAILING:
            return CheckOutcome.SILENT if self.unanswered >= needed else self.outcome
        if self.answers >= needed and not self.unanswered:
            return CheckOutcome.FAILING
        return CheckOutcome.SILENT if self.failures >= needed else self.outcome

    @override
    def effect(self, check: Check) -> CheckEffect:
        if self.outcome is CheckOutcome.SILENT:
            return CheckEffect(ExclusionCause.NO_ANSWER)
        if self.outcome is CheckOutcome.FAILING:
            return CheckEffect(ExclusionCause.STANDBY)
        return super().effect(check)

    @override
    def uncounted(self) -> Self:
        return replace(super().uncounted(), answers=0, unanswered=0)
