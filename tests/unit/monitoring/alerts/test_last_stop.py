"""A node that leaves resources without an owner says so before it exits."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_properties, less_than

from tests.simulated.scenarios.service_case import VIP
from tests.unit.control.requests import ask
from tests.unit.monitoring.alerts.case import AFTERMATH, MAIL, AlertCase


class LastStopTests(AlertCase):
    def test_last_node_reports_the_outage_and_later_its_end(self):
        self.start()
        for id in self.world.machines:
            self.inject(f"leave {id}", then=10)
        (report,) = self.expect_severities("critical")
        assert_that(report, has_properties(node="n2", served="no", unserved=(VIP,)))
        self.world.start()
        self.world.run(AFTERMATH + 10)
        self.expect_severities("critical", "ok")

    def test_next_run_reports_the_outage_if_the_last_one_could_not(self):
        self.start("role")
        self.inbox.refusing.add(MAIL)
        self.inject("leave n0", 3)
        self.inbox.refusing.clear()
        self.world.run(AFTERMATH)
        assert_that(self.reports()[0].subject, contains_string("n0 was stopped"))

    def test_nodes_that_stop_together_send_one_report(self):
        for gap in (0.0, 0.002, 0.02, 0.2):
            self.start()
            for machine in self.world.machines.values():
                machine.leave()
                self.world.run(gap)
            self.world.run(10)
            self.expect_severities("critical")

    def test_vip_that_an_early_handover_has_dropped_is_reported(self):
        """With n2 down, neither node has quorum at its exit, and n1 never has the VIP."""
        self.start()
        self.inject("reboot n2", then=30)
        owner, peer = self.world["n0"], self.world["n1"]
        ask(self.world, "n0", "hand-over", host=True, waited=0.0)
        self.world.run_until(lambda: not owner.held(), 5)
        owner.freeze()  # so that it cannot take the VIP back before it loses quorum
        peer.leave()
        self.world.run(1)
        owner.thaw()
        self.world.run(0.5)
        assert_that(owner.held() | peer.held(), empty())
        owner.leave()
        self.world.run(10)
        self.expect_severities("warning", "critical")

    def test_owner_reports_that_too_few_voters_remain(self):
        self.start("exclusive vip")
        self.inject("leave n2", then=5)
        self.inject("leave n0", then=3)
        (report,) = self.expect_severities("critical")
        assert_that(report.node, equal_to("n0"))

    def test_primary_reports_that_no_standby_can_take_over(self):
        self.start("role")
        self.inject("leave n0", then=AFTERMATH)
        self.expect_severities("critical")
        assert_that(self.delay(), less_than(3))

    def test_disabled_system_is_not_reported(self):
        self.start()
        self.inject("disable ip", then=5)
        self.inject("leave n0,n1,n2", then=10)
        self.expect_severities()

    def test_failure_just_before_the_stop_is_reported(self):
        self.start()
        self.inject("fail-check n0", then=4)
        self.inject("leave n0", then=AFTERMATH)
        (report,) = self.expect_severities("warning")
        assert_that(report.subject, contains_string("failing on n0"))

    def test_destination_that_hangs_delays_the_stop_by_five_seconds(self):
        self.start("role")
        self.inbox.hanging.add(MAIL)
        self.inject("leave n0", then=10)
        assert_that(self.world["n0"].shutdown_time, less_than(5 + 1.2))

    def test_ordinary_stop_is_not_delayed(self):
        self.start()
        self.inbox.hanging.add(MAIL)
        self.inject("leave n0", then=10)
        assert_that(self.world["n0"].shutdown_time, less_than(0.4))
