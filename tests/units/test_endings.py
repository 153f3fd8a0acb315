"""Which failed units have crashed for good; tests.hosts.dead_service has the real systemd."""

from hamcrest import assert_that, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.units.endings import lasting_crash
from tests.units.fake import KILLED

DEACTIVATED_FIRST = {"ActiveExitTimestampMonotonic": 400}


class LastingCrashTests(SynchronousTestCase):
    def test_program_that_dies_or_exits_with_an_error_has_crashed(self):
        assert_that(lasting_crash(KILLED), equal_to("signal"))
        exited = KILLED | {"Result": "exit-code", "ExecMainStatus": 1}
        assert_that(lasting_crash(exited), equal_to("exit-code"))

    def test_program_that_systemd_ends_for_its_memory_or_its_watchdog_has_crashed(self):
        for result in ("oom-kill", "watchdog"):
            ended = KILLED | DEACTIVATED_FIRST | {"Result": result}
            assert_that(lasting_crash(ended), equal_to(result))

    def test_unit_that_systemd_restarts_has_not(self):
        for state in ("failed-before-auto-restart", "auto-restart", "start", "running", "dead"):
            assert_that(lasting_crash(KILLED | {"SubState": state}), none(), state)

    def test_unit_with_a_job_has_not(self):
        assert_that(lasting_crash(KILLED | {"Job": (7, "/job/7")}), none())

    def test_stop_that_ends_with_an_error_or_a_kill_is_no_crash(self):
        for result, status in (("exit-code", 1), ("timeout", 9), ("signal", 9)):
            stopped = KILLED | DEACTIVATED_FIRST | {"Result": result, "ExecMainStatus": status}
            assert_that(lasting_crash(stopped), none(), result)

    def test_program_that_obeys_a_signal_from_outside_systemd_has_not_crashed(self):
        for status in (129, 130, 143):
            stopped = KILLED | {"Result": "exit-code", "ExecMainStatus": status}
            assert_that(lasting_crash(stopped), none())

    def test_start_that_fails_before_the_program_runs_is_no_crash(self):
        unstarted = KILLED | {"Result": "exit-code", "ExecMainExitTimestampMonotonic": 0}
        assert_that(lasting_crash(unstarted), none())

    def test_missing_answer_proves_nothing(self):
        assert_that(lasting_crash({}), none())
