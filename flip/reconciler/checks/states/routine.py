"""Decides which failures of a check draw a warning.

A failure counts as routine if the check has yet to pass for the first time, or the node is drained
or shutting down. It has the usual effect, but draws a warning only if it outlasts that explanation
or `PLANNED_WORK`. In a disabled system, a failure is routine until the system is enabled.
"""

from __future__ import annotations

from typing import NamedTuple

from flip.base.durations import PLANNED_WORK
from flip.config import Check
from flip.reconciler.checks.states.common import CheckOutcome, CheckState


def is_fault(check: Check, outcome: CheckOutcome) -> bool:
    """Return whether a result has shown that something is wrong. A standby is not a fault."""
    if check.role:
        return outcome is CheckOutcome.SILENT
    return outcome is not CheckOutcome.PASSING


class FailureReport(NamedTuple):
    """How a check's present failure has been reported. The default stands for no failure.

    :ivar routine: whether the failure has only been reported as routine.
    :ivar never_passed: whether the check has failed ever since its first result.
    """

    routine: bool = False
    never_passed: bool = False

    def after_fault(self, before: CheckOutcome, *, in_maintenance: bool) -> FailureReport:
        """Return the report of a check whose outcome changes from `before` to a fault."""
        is_starting = before.is_undecided or (self.never_passed and self.routine)
        return FailureReport(
            routine=is_starting or in_maintenance,
            never_passed=before.is_undecided or self.never_passed,
        )

    def while_disabled(self, outcome: CheckOutcome) -> FailureReport:
        """Return the report in a disabled system, where a failure is overdue once it is enabled."""
        if outcome is CheckOutcome.PASSING or outcome.is_undecided:
            return self
        return FailureReport(routine=True)

    def is_overdue(self, state: CheckState, now: float, *, in_maintenance: bool) -> bool:
        """Return whether a routine failure has outlasted its explanation."""
        if not self.routine or not state.failures:  # without failures, the check is about to pass
            return False
        is_recent = now - state.since < PLANNED_WORK
        return not (is_recent and (self.never_passed or in_maintenance))
