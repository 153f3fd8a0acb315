"""Which units have crashed or were stopped; tests.labs.hosts.dead_service has the real systemd."""

from hamcrest import assert_that, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.units.endings import has_stayed_stopped, lasting_crash
from tests.unit.units.fake import KILLED

DEACTIVATED_FIRST = {"ActiveExitTimestampMonotonic": 49_990_000}


class LastingCrashTests(SynchronousTestCase):
    def test_program_that_dies_or_exits_with_an_error_has_crashed(self):
        assert_that(lasting_crash(KILLED), equal_to("signal"))
        exited = KILLED | {"Result": "exit-code", "ExecMainStatus": 1}
        assert_that(lasting_crash(exited), equal_to("exit-code"))

    def test_program_that_runs_out_of_memory_has_crashed(self):
        ended = KILLED | DEACTIVATED_FIRST | {"Result": "oom-kill"}
        assert_that(lasting_crash(ended), equal_to("oom-kill"))

    def test_unit_that_systemd_restarts_has_not(self):
        for state in ("failed-before-auto-restart", "auto-restart", "start", "running", "dead"):
            assert_that(lasting_crash(KILLED | {"SubState": state}), none(), state)

    def test_unit_with_a_job_has_not(self):
        assert_that(lasting_crash(KILLED | {"Job": (7, "/job/7")}), none())

    def test_stop_that_ends_with_an_error_or_a_kill_is_no_crash(self):
        for result, status in (("exit-code", 1), ("timeout", 9), ("signal", 9), ("watchdog", 6)):
            stopped = KILLED | DEACTIVATED_FIRST | {"Result": result, "ExecMainStatus": status}
            assert_that(lasting_crash(stopped), none(), result)

    def test_program_that_finishes_or_obeys_a_signal_has_not_crashed(self):
        for status in (0, 129, 130, 143):
            stopped = KILLED | {"Result": "exit-code", "ExecMainStatus": status}
            assert_that(lasting_crash(stopped), none())

    def test_start_that_fails_before_the_program_runs_is_no_crash(self):
        unstarted = KILLED | {"Result": "exit-code", "ExecMainExitTimestampMonotonic": 0}
        assert_that(lasting_crash(unstarted), none())

    def test_failed_stop_long_after_a_launcher_has_exited_is_no_crash(self):
        assert_that(lasting_crash(KILLED | {"ActiveExitTimestampMonotonic": 90_000_000}), none())

    def test_end_right_after_a_start_is_no_crash(self):
        assert_that(lasting_crash(KILLED | {"ExecMainStartTimestampMonotonic": 48_000_000}), none())

    def test_unit_that_a_socket_can_start_may_come_back(self):
        assert_that(lasting_crash(KILLED | {"TriggeredBy": ["web.socket"]}), none())

    def test_missing_answer_proves_nothing(self):
        assert_that(lasting_crash({}), none())


class StopTests(SynchronousTestCase):
    FAILED_STOP = KILLED | DEACTIVATED_FIRST

    def test_stop_may_end_with_an_error(self):
        assert_that(has_stayed_stopped(self.FAILED_STOP))

    def test_unit_that_systemd_has_unloaded_is_stopped(self):
        times = {name: 0 for name in KILLED if name.endswith("Monotonic")}
        assert_that(has_stayed_stopped(KILLED | times | {"SubState": "dead"}))

    def test_start_ends_the_stop(self):
        for change in (
            {"SubState": "running"},
            {"SubState": "dead-before-auto-restart"},
            {"SubState": "dead", "Job": (7, "/job/7")},
        ):
            assert_that(not has_stayed_stopped(self.FAILED_STOP | change), change)

    def test_restart_whose_start_fails_is_no_stop(self):
        unstarted = self.FAILED_STOP | {"InactiveExitTimestampMonotonic": 50_010_000}
        assert_that(not has_stayed_stopped(unstarted))

    def test_program_that_dies_during_a_reload_or_after_a_restart_was_not_stopped(self):
        assert_that(not has_stayed_stopped(KILLED))

    def test_without_an_answer_nothing_is_stopped(self):
        assert_that(not has_stayed_stopped({}))
