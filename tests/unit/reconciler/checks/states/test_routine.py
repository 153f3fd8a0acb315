"""Which failures of a check draw a warning."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.durations import PLANNED_WORK
from flip.reconciler.checks.states.common import CheckOutcome
from flip.reconciler.checks.states.probe import ProbeState
from flip.reconciler.checks.states.routine import FailureReport, is_fault
from tests.unit.reconciler.checks.case import check

NEWS = FailureReport()
PLANNED = FailureReport(routine=True)
STARTING = FailureReport(routine=True, never_passed=True)


class RoutineTests(SynchronousTestCase):
    def test_standby_is_no_fault(self):
        role = check("run", "role", role=True)
        assert_that(is_fault(role, CheckOutcome.FAILING), equal_to(False))
        assert_that(is_fault(role, CheckOutcome.SILENT), equal_to(True))
        assert_that(is_fault(check("run", "web"), CheckOutcome.FAILING), equal_to(True))

    def test_failure_is_routine_at_the_start_and_in_maintenance(self):
        overdue = FailureReport(never_passed=True)
        for report, before, in_maintenance, expected in (
            (NEWS, CheckOutcome.UNKNOWN, False, STARTING),
            (NEWS, CheckOutcome.PRESUMED, False, STARTING),
            (STARTING, CheckOutcome.TIMED_OUT, False, STARTING),
            (overdue, CheckOutcome.TIMED_OUT, False, overdue),
            (NEWS, CheckOutcome.PASSING, True, PLANNED),
            (NEWS, CheckOutcome.PASSING, False, NEWS),
        ):
            after = report.after_fault(before, in_maintenance=in_maintenance)
            assert_that(after, equal_to(expected), f"{report}, {before}")

    def test_routine_failure_is_overdue_once_its_explanation_has_ended(self):
        for report, failures, now, in_maintenance, expected in (
            (PLANNED, 1, 1, True, False),
            (PLANNED, 1, 1, False, True),
            (PLANNED, 1, PLANNED_WORK, True, True),
            (STARTING, 1, 1, False, False),
            (STARTING, 1, PLANNED_WORK, False, True),
            (STARTING, 0, PLANNED_WORK, False, False),
            (NEWS, 1, PLANNED_WORK, False, False),
        ):
            state = ProbeState(since=0, outcome=CheckOutcome.FAILING, failures=failures)
            found = report.is_overdue(state, now, in_maintenance=in_maintenance)
            assert_that(found, equal_to(expected), f"{report}, {failures}, {now}")

    def test_only_a_real_failure_in_a_disabled_system_is_kept_for_later(self):
        assert_that(STARTING.while_disabled(CheckOutcome.FAILING), equal_to(PLANNED))
        assert_that(NEWS.while_disabled(CheckOutcome.PRESUMED), equal_to(NEWS))
        assert_that(NEWS.while_disabled(CheckOutcome.PASSING), equal_to(NEWS))
