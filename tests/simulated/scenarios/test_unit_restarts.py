"""Units that systemd restarts by itself."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, is_not

from flip.monitoring.reports.status import health
from flip.monitoring.unit_restarts import WINDOW, RestartHistory
from flip.monitoring.unit_watch import PERIOD
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from flip.units.findings import RestartingUnit
from tests.simulated.scenarios.unit_watch_case import UNIT, UnitWatchCase


class RestartTests(UnitWatchCase):
    def serve(self, restart_delay=0.001, **settings):
        """Start a cluster whose unit, by default, restarts too quickly for a verification."""
        self.serving(**settings)
        for machine in self.world.machines.values():
            machine.services[UNIT].restart_delay = restart_delay
        self.services = self.world["n0"].services
        self.world.run(PERIOD + 0.3)

    def end_runs(self, result, times, interval=PERIOD):
        for _ in range(times):
            self.services.end_run(self.services[UNIT], result)
            self.world.run(interval)

    def assert_stays(self, *problems):
        assert_that(self.owners(), equal_to(["n0"]))
        assert_that(self.problems("n0"), equal_to(list(problems)))

    def test_third_crash_quarantines_and_each_counts_once(self):
        for restart_delay in (0.001, 8):
            self.serve(restart_delay, check_interval=2000)
            self.end_runs("exit-code", 2)
            assert_that(self.owners(), equal_to(["n0"]))
            self.end_runs("signal", 1)
            assert_that(self.owners(), equal_to(["n1"]))
            assert_that(self.problems("n0"), equal_to(["quarantined"]))
            assert_that(self.alarms("n0")["quarantined"], contains_string(UNIT))

    def test_crash_that_a_verification_has_found_does_not_count_again(self):
        self.serve(8, check_interval=1000)
        self.services.slow["start", UNIT] = 7  # the report arrives during the repair
        report = self.services.crash_observer
        self.services.crash_observer = lambda service, result: None
        for _ in range(2):
            self.end_runs("exit-code", 1, interval=5)
            report(UNIT, "exit-code")
            self.world.run(5)
        assert_that(self.problems("n0"), is_not(has_item("quarantined")))

    def test_service_is_unserved_until_it_has_recovered_from_a_crash(self):
        self.serve()
        self.services.slow["start", UNIT] = 30
        self.end_runs("signal", 1)
        assert_that(self.problems("n0"), has_item("unserved"))
        (problem,) = health(self.node("n2").parts).problems
        assert_that(problem.message, contains_string("n0 is still starting or restarting d0"))
        self.world.run(40)
        self.assert_stays()

    def test_clean_exits_are_a_warning_that_ends(self):
        self.serve(4, check_interval=2000)
        self.end_runs("success", 2, interval=2 * PERIOD)
        self.assert_stays()
        self.end_runs("success", 4)
        self.assert_stays("unit-restarting")
        self.world.run(WINDOW)
        self.assert_stays()

    def test_crashes_too_rare_for_a_quarantine_are_a_warning_and_count_once(self):
        for restart_delay in (0.0001, 8):  # in the second case, flip restarts the unit first
            self.serve(restart_delay)
            self.end_runs("signal", 2, interval=70)
            self.assert_stays()
            self.end_runs("signal", 1, interval=70)
            self.assert_stays("unit-restarting")

    def test_crash_and_its_restart_count_once_if_a_survey_lies_between_them(self):
        history = RestartHistory(0)
        for now, (active, restarts, crashes) in enumerate([(False, 0, 1), (True, 1, 0)]):
            unit = RestartingUnit(id=UNIT, active=active, restarts=restarts)
            history = history.updated(unit, now, crashes)
        assert_that(history.times, equal_to((0,)))

    def test_repair_does_not_wait_for_an_earlier_unit_between_two_runs(self):
        self.serve(3600, units=[UNIT, "web.service"], check_interval=2000)
        self.end_runs("success", 1)
        self.services.crash([self.services["web.service"]])
        self.world.run(5)
        assert_that(self.services["web.service"].works, equal_to(True))

    def test_long_wait_for_a_restart_is_a_warning(self):
        self.serve(3600)
        self.end_runs("success", 1, interval=3 * PERIOD)
        self.assert_stays("unit-restarting")

    def test_verify_still_judges_a_unit_between_two_runs(self):
        self.serve(3600, verify="test", check_interval=2000)
        self.end_runs("success", 1)
        assert_that(self.services[UNIT].works, equal_to(True))

    def test_restarts_of_unknown_cause_are_a_warning(self):
        self.serve()
        self.services.crash_observer = lambda service, result: None
        self.end_runs("exit-code", 4)
        self.assert_stays("unit-restarting")

    def test_restarts_count_across_a_reset_of_the_counter(self):
        self.serve()
        self.end_runs("success", 2)
        self.services[UNIT].restarts = 0
        self.end_runs("success", 1)
        self.assert_stays("unit-restarting")

    def test_restarts_before_the_acquisition_do_not_count(self):
        self.serve()
        self.world["n1"].services[UNIT].restarts = 9
        self.end_runs("signal", 5)
        assert_that(self.owners(), equal_to(["n1"]))
        assert_that(self.alarms("n1"), empty())

    def test_crashes_during_a_pause_never_count(self):
        self.serve()
        pauses = self.node("n0").parts.reconciler.pauses
        pauses.begin()
        self.end_runs("signal", 3)
        pauses.end()
        self.end_runs("signal", 2)
        self.assert_stays("unit-restarting")

    def test_crashes_on_a_standby_do_not_count(self):
        self.serve()
        for _ in range(3):
            self.world["n1"].services.crash_observer(UNIT, "signal")
            self.world.run(2)
        assert_that(self.problems("n1"), empty())

    def test_graceful_restart_keeps_the_warning_and_listens_again(self):
        self.serve()
        self.end_runs("success", 3)
        former = self.node("n0")
        schedule_faults(self.world, [read(f"upgrade n0@{self.world.now:.3f}")])
        self.world.run(2 * PERIOD)
        assert_that(self.node("n0"), is_not(former))
        self.assert_stays("unit-restarting")
        self.end_runs("signal", 3)
        assert_that(self.owners(), equal_to(["n1"]))


class SlowRepairTests(UnitWatchCase):
    """Only the time in which a service works keeps its failures from adding up."""

    def hang_after(self, seconds, **verify):
        """Make the unit on n0 hang after each start, until the third restart or a failover."""
        self.serving(verify={"run": "test", "timeout": 1000, **verify})
        services = self.world["n0"].services
        unit = services[UNIT]
        for _ in range(3):
            assert_that(self.owners(), equal_to(["n0"]))
            self.world.run(seconds)
            services.hang(unit)
            self.world.run_until(lambda: unit.works or self.owners() == ["n1"], 200)
        self.world.run(2)

    def test_slow_start_does_not_prevent_a_quarantine(self):
        self.serving(check_interval=500)
        services = self.world["n0"].services
        services.slow["start", UNIT] = 70
        for _ in range(3):
            self.world.run_until(lambda: services[UNIT].works, 80)
            self.world.run(0.5)
            services.crash([services[UNIT]])
        self.world.run(5)
        assert_that(self.owners(), equal_to(["n1"]))

    def test_high_fall_does_not_prevent_a_quarantine(self):
        self.hang_after(5, interval=10_000, fall=7)
        assert_that(self.owners(), equal_to(["n1"]))

    def test_long_interval_does_not_spare_a_service_that_never_passes(self):
        self.hang_after(0, interval=70_000, fall=1)
        assert_that(self.owners(), equal_to(["n1"]))

    def test_graceful_restart_keeps_the_count(self):
        self.serving(verify={"run": "test", "interval": 10_000, "timeout": 1000, "fall": 10})
        services = self.world["n0"].services
        for _ in range(2):
            services.crash([services[UNIT]])
            self.world.run_until(lambda: services[UNIT].works, 20)
        services.hang(services[UNIT])
        schedule_faults(self.world, [read(f"upgrade n0@{self.world.now + 65:.3f}")])
        self.world.run_until(lambda: self.owners() == ["n1"], 200)

    def test_service_that_works_for_a_minute_in_between_stays(self):
        self.hang_after(65, interval=10_000, fall=7)
        assert_that(self.owners(), equal_to(["n0"]))

    def test_service_is_unserved_after_its_second_failure_in_a_row(self):
        self.serving(verify={"run": "test", "interval": 5000, "timeout": 1000, "fall": 3})
        services = self.world["n0"].services
        for tick in range(80):
            self.world.schedule(tick / 2, lambda: services.hang(services[UNIT]))
        self.world.run(38)
        assert_that(self.problems("n2"), has_item("unserved"))
