"""flip stops a unit that runs beside the owner's, and no other."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_key, is_not
from twisted.internet.defer import Deferred, fail

from flip.errors import SystemdUnavailable
from flip.monitoring.unit_watch import PERIOD
from flip.simulation.host import SimulatedHost
from tests.simulated.laws.changes import apply
from tests.simulated.scenarios.service_case import (
    DB,
    EXCLUSIVE,
    MOUNT,
    POINT,
    UNITS,
    ServiceCase,
    Steps,
    described,
)
from tests.support.marks import first_tier
from tests.unit.monitoring.alerts.case import AlertCase, codes

MARKS = [first_tier]  # guarantees

CONFIRMATION = 2 * PERIOD + 1  # seconds in which two surveys find a stray
FENCED = {"exclusive": True, "fence": "watchdog"}
STOPPED = (f"n2 -{DB}", f"n2 -{MOUNT}")
WEB = "web.service"


class StrayCase(ServiceCase):
    def launch(self, description):
        self.world = self.cluster(description)
        self.world.agree(description)
        self.steps = Steps(self.world)
        self.world.start()
        self.world.run(12)

    def start_strays(self):
        self.fault(f"start-unit n2/{MOUNT}", f"start-unit n2/{DB}")
        self.world.run(0.1)
        self.steps.seen.clear()

    def parts(self, id="n2"):
        return self.world[id].running_node.parts

    def alarms(self):
        return {alarm.code: alarm.message for alarm in self.parts().units.alarms()}

    def await_failed_stop(self):
        """Run until the first attempt to stop the strays has failed, and let the next succeed."""
        self.fault(f"fail-stop n2/{DB}")
        self.start_strays()
        self.world.run_until(lambda: self.world["n2"].beliefs.has_failures("ip"), CONFIRMATION)
        self.lift(f"fail-stop n2/{DB}")


class StopTests(StrayCase):
    def test_strays_are_stopped_in_order_and_the_owner_notices_nothing(self):
        for settings in ({}, EXCLUSIVE, FENCED, {"vip_first": True}):
            self.running(**UNITS, **settings)
            self.world.run_until(lambda: POINT in self.world["n0"].resources.addressed, 30)
            self.start_strays()
            self.world.run_until(self.alarms, CONFIRMATION)
            self.expect_steps(1, *STOPPED)
            assert_that(self.alarms()["unit-stray"], contains_string("flip is stopping it"))
            self.expect_steps(PERIOD)
            assert_that(self.alarms(), empty())
            assert_that(self.parts().reconciler.systems["ip"].holdings, empty())

    def test_strays_are_stopped_after_a_start_at_which_the_guard_was_slow(self):
        for settings in (EXCLUSIVE, FENCED):
            self.running(**UNITS, **settings)
            self.world.run_until(lambda: POINT in self.world["n0"].resources.addressed, 30)
            standby = self.world["n2"]
            standby.kill()
            standby.processes.starve_guards()
            standby.processes.kill_guard()
            standby.start()
            self.world.run(5)
            standby.processes.feed_guards()
            self.world.run(15)
            self.start_strays()
            self.expect_steps(CONFIRMATION + 1, *STOPPED)

    def test_only_the_instance_of_a_different_owner_is_stopped(self):
        self.running(type="shard", data=["a", "b", "c"], units=["job@.service"])
        self.fault("start-unit n2/job@a.service")
        self.expect_steps(3 * PERIOD, "n2 +job@a.service", "n2 -job@a.service")

    def test_unit_that_keeps_coming_back_keeps_the_alarm(self):
        self.running(**UNITS)
        self.start_strays()
        self.world.run(CONFIRMATION)
        for _ in range(6):
            self.start_strays()
            self.expect_steps(PERIOD - 0.1, *STOPPED)
            assert_that(self.alarms(), has_key("unit-stray"))

    def test_slow_or_failing_stop_keeps_the_alarm_and_is_completed(self):
        for fault in (f"slow-stop n2/{DB}:60s", f"fail-stop n2/{DB}"):
            self.running(**UNITS)
            self.fault(fault)
            self.start_strays()
            self.world.run(CONFIRMATION)
            for _ in range(4):
                self.expect_steps(PERIOD)
                assert_that(self.alarms(), has_key("unit-stray"))
            self.lift(fault)
            self.expect_steps(3 * PERIOD, *STOPPED)

    def test_failover_during_the_stop_starts_the_units_afresh(self):
        self.running(**UNITS, order=["n0", "n2"])
        self.fault(f"slow-stop n2/{DB}:20s")
        self.start_strays()
        self.world.run(CONFIRMATION)
        self.fault("leave n0")
        self.world.run(25)
        here = [step for step in self.steps.seen if step.startswith("n2")]
        assert_that(here, equal_to([*STOPPED, f"n2 +{MOUNT}", f"n2 +{DB}", "n2 +VIP"]))


class SparingTests(StrayCase):
    def expect_spared(self):
        self.world.run(3 * CONFIRMATION)
        assert_that([step for step in self.steps.seen if step.startswith("n2")], empty())
        assert_that(self.alarms()["unit-stray"], is_not(contains_string("is stopping")))

    def test_node_without_quorum_does_not_trust_the_last_known_owner(self):
        self.running(**UNITS)
        self.fault("cut n2")
        self.start_strays()
        self.expect_spared()
        self.lift("cut n2")
        self.expect_steps(CONFIRMATION, *STOPPED)

    def test_only_instance_is_spared(self):
        self.running(**UNITS, check={"tcp": "127.0.0.1:80"}, all_unfit="release")
        self.fault("fail-check n0,n1,n2")
        self.world.run(15)
        self.start_strays()
        self.expect_spared()

    def test_claim_of_a_peer_that_is_down_or_only_starting_does_not_count(self):
        for faults in (("reboot n0", "fail-check n1,n2"), (f"slow-start n1/{DB}:900s", "drain n0")):
            self.running(**UNITS, check={"tcp": "127.0.0.1:80"}, all_unfit="release")
            self.fault(*faults)
            self.world.run(15)
            self.start_strays()
            self.expect_spared()

    def test_pause_on_this_node_or_on_the_owner_defers_the_stop(self):
        for id in ("n2", "n0"):
            self.running(**UNITS)
            self.parts(id).reconciler.pauses.begin()
            self.start_strays()
            self.expect_spared()
            self.parts(id).reconciler.pauses.end()
            self.expect_steps(PERIOD + 2, *STOPPED)

    def test_file_can_keep_flip_from_stopping_strays(self):
        for settings in ({}, EXCLUSIVE):
            self.running(**UNITS, **settings, remove_on_start=False)
            self.start_strays()
            self.expect_spared()

    def test_pause_ends_the_attempts_that_have_begun(self):
        self.running(**UNITS)
        self.await_failed_stop()
        self.parts().reconciler.pauses.begin()
        self.expect_spared()
        assert_that(self.parts().reconciler.systems["ip"].holdings, empty())

    def test_disabled_system_is_left_alone_even_if_a_peer_has_missed_that(self):
        self.world = self.cluster(described(**UNITS))
        self.world["n2"].file = described(**UNITS, disabled=True) | {"config_version": 2}
        self.steps = Steps(self.world)
        self.world.start()
        self.world.run(3)
        self.start_strays()
        self.expect_spared()

    def test_stray_that_this_node_acquires_before_the_stop_keeps_running(self):
        answer = Deferred()
        self.running(**UNITS, order=["n0", "n2"])
        self.patch(self.parts().units._strays, "_dependents", lambda units: answer)
        self.start_strays()
        self.world.run(CONFIRMATION)
        self.fault("drain n0")
        self.world.run(3)
        self.steps.seen.clear()
        answer.callback({unit: frozenset((unit,)) for unit in (MOUNT, DB)})
        self.expect_steps(CONFIRMATION)
        assert_that(self.world["n2"].services[DB].works, equal_to(True))

    def test_stray_is_spared_while_a_unit_that_this_node_serves_needs_it(self):
        def stopped_with(host, units):
            return {unit: frozenset((unit, WEB)) for unit in units}

        def with_web_on(id):
            description = described(**UNITS)
            web = {"type": "failover", "data": ["web"], "units": [WEB], "order": [id]}
            description["cluster"]["system"]["web"] = web
            for server in description["servers"].values():
                server["systems"] = ["ip", "web"]
            return description

        self.patch(SimulatedHost, "stopped_with", stopped_with)
        self.launch(with_web_on("n2"))
        self.start_strays()
        self.expect_spared()
        assert_that(self.alarms()["unit-stray"], contains_string(f"because {WEB} needs it"))
        apply(self.world, "n0", with_web_on("n1"))
        self.expect_steps(CONFIRMATION, f"n2 -{WEB}", f"n1 +{WEB}", *STOPPED)

    def test_stray_is_spared_while_its_dependents_are_unknown(self):
        self.running(**UNITS)
        silence = SystemdUnavailable("no answer")
        self.patch(self.parts().units._strays, "_dependents", lambda units: fail(silence))
        self.start_strays()
        self.expect_spared()


class AlertTests(AlertCase):
    def test_operator_hears_of_a_stray_that_flip_has_stopped(self):
        self.start(described(**UNITS))
        self.world["n2"].services.systemctl(("start", "--", DB), lambda _: None)
        self.world.run(120)
        assert_that(self.world["n2"].services[DB].runs, equal_to(False))
        (report,) = self.reports()
        assert_that(codes(report.ended), equal_to(["unit-stray"]))
