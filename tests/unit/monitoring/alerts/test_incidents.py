"""An incident costs the whole cluster one report, and its end another."""

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    equal_to,
    has_item,
    has_properties,
    is_not,
    less_than,
    string_contains_in_order,
)

from flip.base.alarms import AlarmCode
from flip.simulation.faults.fault import schedule_faults
from flip.simulation.faults.language import read
from tests.simulated.scenarios.case import CHECK, larger
from tests.simulated.scenarios.log_case import HOOKS
from tests.simulated.scenarios.service_case import PROVIDER, VIP, described
from tests.support.marks import first_tier, slow
from tests.unit.monitoring.alerts.case import AFTERMATH, AlertCase, codes, systems_with


class CrashTests(AlertCase):
    def crash(self, file):
        self.start(file)
        self.inject(f"reboot {min(self.world.machines)}", 50, then=AFTERMATH)
        assert_that(self.delay(), less_than(15))
        return self.expect_severities("warning", "ok")

    def test_crash_costs_two_reports(self):
        first, last = self.crash("checked")
        assert_that(first.subject, equal_to(f"WARNING: {VIP} served by n1; n0 is down"))
        parts = f"n1: {VIP}", "Start flip on n0 [node-down]", "moved from n0 to n1"
        assert_that(first.body, string_contains_in_order(*parts))
        assert_that(first, has_properties(served="yes", owners={"n1": (VIP,)}))
        assert_that(last.subject, equal_to(f"OK: {VIP} served by n0; resolved: n0 is down"))

    def test_crash_in_a_witness_pair(self):
        self.crash("pair")

    def test_crash_in_a_large_cluster(self):
        self.crash(larger(7, 7))

    def test_failover_that_waits_for_a_lease_is_no_further_incident(self):
        first, _ = self.crash("fenced")
        assert_that(first.subject, contains_string(f"{VIP} NOT SERVED YET, but starting on n1"))

    def test_failover_that_does_not_finish_is_critical(self):
        self.start("units")
        self.inject("slow-start n1/db.service:60s")
        self.inject("reboot n0", then=45)
        self.expect_severities("warning", "critical")

    def test_crash_that_has_healed_is_reported_once(self):
        self.start()
        self.inject("kill n0", 1, then=AFTERMATH)
        (report,) = self.expect_severities("ok")
        assert_that(codes(report.ended), equal_to(["node-down"]))

    def lose_all_power(self, file, **outages):
        """Cut each host's power for some seconds; only the last return may bring an OK."""
        self.start(file)
        now = self.world.now
        for id, seconds in outages.items():
            schedule_faults(self.world, [read(f"reboot {id}@{now + 0.01:.2f}-{now + seconds:.2f}")])
        last = max(outages, key=outages.get)
        self.world.run(outages[last] - 1)
        assert_that([report.severity for report in self.reports()], is_not(has_item("ok")))
        assert_that(self.reports()[-1].body, contains_string(f"Problems:\n  {last} is down"))
        self.world.run(AFTERMATH)
        assert_that(self.reports()[-1], has_properties(severity="ok"))

    def test_host_that_does_not_return_from_a_power_cut_prevents_an_all_clear(self):
        self.lose_all_power("checked", n0=5, n1=5, n2=60)

    def test_missing_host_prevents_an_all_clear_from_the_node_that_restores_quorum(self):
        self.lose_all_power("checked", n2=5, n0=65, n1=120)

    def test_host_of_a_pair_that_does_not_return_prevents_an_all_clear(self):
        self.lose_all_power("pair", b=5, a=60)

    def test_restart_after_a_power_cut_keeps_the_missing_host_in_the_report(self):
        self.start()
        now = self.world.now
        schedule_faults(self.world, [read(f"reboot n0,n1@{now + 0.01:.2f}-{now + 5:.2f}")])
        self.inject("reboot n2", then=8)
        self.inject("upgrade n0", then=2)
        self.inject("upgrade n1", then=40)
        assert_that({report.severity for report in self.reports()}, equal_to({"warning"}))

    def test_only_node_reports_its_own_crash(self):
        self.start(larger(1, 1))
        self.inject("kill n0", 1, then=15)
        self.expect_severities("ok")

    def test_short_partition_is_reported_by_the_side_with_quorum(self):
        self.start()
        self.inject("cut n0", 16, then=AFTERMATH)
        self.expect_severities("warning", "ok")

    def test_outage_without_quorum_names_the_vip(self):
        self.start()
        self.inject("leave n2", then=3)
        self.inject("reboot n0", 40, then=AFTERMATH)
        first, _ = self.expect_severities("critical", "ok")
        assert_that(first.subject, contains_string(f"{VIP} MAY NOT BE SERVED"))
        assert_that(self.delay(), less_than(3 + 15))

    def test_peer_reports_the_end_if_the_sender_has_stopped(self):
        self.start(larger(5, 5))
        self.inject("reboot n4", then=20)
        self.inject("leave n0", then=70)
        self.world.start("n4")
        self.world.run(AFTERMATH)
        reports = self.expect_severities("warning", "ok")
        assert_that([report.node for report in reports], equal_to(["n0", "n1"]))

    def test_stop_of_the_sender_hardly_delays_the_end(self):
        self.start()
        self.inject("fail-check n0,n1,n2", 20, then=6)
        self.inject("leave n0", then=25)
        assert_that(codes(self.reports()[-1].ended), has_item("service-down"))

    def test_owner_that_is_cut_off_does_not_vouch_for_its_clients(self):
        self.start()
        self.inject("cut n0", then=30)
        (report,) = (report for report in self.reports() if report.node == "n0")
        assert_that(report, has_properties(severity="critical", served="unknown"))

    def test_node_without_quorum_declares_no_peer_recovered(self):
        self.start()
        self.inject("fail-check n1", then=20)
        self.inject("cut n0", then=AFTERMATH)
        assert_that([report.ended for report in self.reports()], equal_to([(), (), ()]))


class FailureTests(AlertCase):
    def test_owner_reports_its_failed_check_with_the_reason(self):
        self.start()
        self.inject("fail-check n0", 30, then=AFTERMATH)
        first, _ = self.expect_severities("warning", "ok")
        assert_that(first.subject, string_contains_in_order("served by n1", "on n0", "simulated"))

    def test_failover_that_has_healed_is_reported(self):
        self.start()
        self.inject("fail-check n0", 3, then=AFTERMATH)
        (report,) = self.expect_severities("ok")
        assert_that(report.body, contains_string("moved from n0 to n1"))

    def test_report_that_is_due_during_the_next_failover_is_not_critical(self):
        """The checks and the report keep time, so a relapse after 10 s meets it exactly."""
        self.start(described(**HOOKS, check=CHECK))
        self.inject("fail-check n0", 4, then=6)
        self.inject("fail-check n0", then=10)
        (report,) = self.expect_severities("warning")
        assert_that(report.subject, contains_string("served by n1"))

    def test_check_with_a_penalty_is_reported(self):
        self.start(described(**PROVIDER, check=[CHECK | {"name": "cache", "penalty": 5}]))
        self.inject("fail-check n0", 30, then=AFTERMATH)
        self.expect_severities("warning", "ok")

    def test_service_that_fails_everywhere_is_one_incident(self):
        self.start()
        self.inject("fail-check n0,n1,n2", 40, then=AFTERMATH)
        first, _ = self.expect_severities("critical", "ok")
        assert_that(first, has_properties(served="no", unserved=(VIP,)))

    def test_outage_that_has_healed_is_reported_once(self):
        self.start()
        self.inject("fail-check n0,n1,n2", 6, then=AFTERMATH)
        (report,) = self.expect_severities("ok")
        assert_that(codes(report.ended), has_item("service-down"))

    def test_many_systems_that_fail_together_are_one_incident(self):
        self.start(systems_with(*[CHECK | {"interval": 2000, "fall": 1}] * 25))
        self.inject("fail-check n0,n1,n2", 30, then=AFTERMATH)
        first, _ = self.expect_severities("critical", "ok")
        assert_that(len(first.unserved), equal_to(25))

    def test_end_of_an_outage_does_not_wait_for_a_flapping_check(self):
        self.start()
        for _ in range(2):
            self.inject("fail-check n0", 14, then=22)
        self.inject("fail-check n0,n1,n2", 22, then=40)
        *_, outage, last = self.reports()
        assert_that(outage, has_properties(severity="critical", served="no"))
        assert_that(last, has_properties(severity="warning", served="yes"))
        assert_that(codes(last.ended), has_item("service-down"))

    def test_peer_tells_who_serves_after_the_stop_of_a_critical_node(self):
        self.start()
        self.node("n0").parts.alarms.set(AlarmCode.LEASE_TOO_SHORT, "the lease is too short")
        self.world.run(15)
        self.inject("leave n0", then=25)
        _, second = self.expect_severities("critical", "warning")
        assert_that(second.subject, contains_string("served by n1; n0 was stopped"))

    def test_stop_of_the_node_that_has_reported_an_outage_is_no_news(self):
        self.start()
        self.inject("fail-check n0,n1,n2", then=20)
        self.inject("leave n0", then=40)
        self.expect_severities("critical")

    def test_outage_is_reported_although_a_warning_is_open(self):
        self.start()
        self.inject("fail-check n1,n2", then=30)
        self.inbox.messages.clear()
        self.inject("fail-check n0", then=15)
        self.expect_severities("critical")

    def test_end_of_one_problem_is_no_all_clear_while_a_peer_has_another(self):
        self.start()
        self.node("n2").parts.alarms.set(AlarmCode.TLS_UNUSABLE, "the certificate has expired")
        self.world.run(25)
        self.inject("fail-check n0", 20, then=AFTERMATH)
        first, _, last = self.expect_severities("warning", "warning", "warning")
        assert_that(first.subject, contains_string("on n2: the certificate has expired"))
        assert_that(last.subject, contains_string("see also the reports of n2"))

    def test_report_does_not_vouch_for_clients_while_a_peer_is_critical(self):
        self.start()
        self.node("n0").parts.alarms.set(AlarmCode.LEASE_TOO_SHORT, "the lease is too short")
        self.world.run(15)
        self.inject("fail-check n1", then=20)
        assert_that(self.reports()[-1], has_properties(node="n1", served="unknown"))

    def test_all_clear_lists_no_problems(self):
        self.start()
        self.inject("drain n2")
        self.inject("leave n2")
        self.inject("fail-check n0", 3, then=20)
        (report,) = self.expect_severities("ok")
        assert_that(report.body, contains_string("No cause for an alert so far:\n  n2 was stopped"))

    def test_size_of_the_cluster_delays_no_report(self):
        self.start(larger(7, 7))
        self.node("n6").parts.alarms.set(AlarmCode.LEASE_TOO_SHORT, "the lease is too short")
        self.world.run(25)
        self.expect_severities("critical")

    def test_output_of_a_program_stays_one_line_of_text(self):
        self.start()
        self.node("n0").parts.alarms.set(AlarmCode.TLS_UNUSABLE, "a\r\nBcc: b\x1b[0m" + "c" * 9000)
        self.world.run(15)
        (report,) = self.expect_severities("warning")
        assert_that(report.subject.isprintable())
        assert_that(report.body, contains_string("[tls-unusable]"))
        assert_that(len(report.text), less_than(2000))

    def test_restart_neither_repeats_a_report_nor_loses_its_end(self):
        self.start(larger(1, 1) | {"cluster": described(**PROVIDER, check=CHECK)["cluster"]})
        self.inject("fail-check n0", then=15)
        self.inject("upgrade n0", then=AFTERMATH)
        self.world["n0"].faults.checks.fails.clear()
        self.inject("upgrade n0", then=AFTERMATH + 10)
        self.expect_severities("critical", "ok")


@slow
@first_tier  # guarantees
class PlannedWorkTests(AlertCase):
    def test_drain_and_pause_are_never_reported(self):
        self.start("pair")
        self.inject("drain a")
        self.inject("pause b", then=360)
        self.expect_severities()

    def test_report_does_not_vouch_for_a_paused_owner(self):
        self.start()
        self.inject("pause n0")
        self.inject("reboot n2", then=15)
        (report,) = self.expect_severities("warning")
        assert_that(report.subject, contains_string("served by n0 (not verified"))
        assert_that(report.served, equal_to("unknown"))

    def test_stop_that_does_not_end_is_reported_after_five_minutes(self):
        self.start("pair")
        self.inject("leave a", 330, then=AFTERMATH)
        first, _ = self.expect_severities("warning", "ok")
        assert_that(codes(first.problems), has_item("node-stopped"))
        assert_that(self.delay(), close_to(305, 5))

    def test_cleanly_started_node_awaits_quorum_for_five_minutes(self):
        file = larger(3, 1) | {"alert": {"mail": "ops@example.org"}}
        self.world = self.cluster(file)
        self.inbox = self.world.inbox
        self.began = 0.0
        self.world.start("n0")
        self.world.run(360)
        self.expect_severities("critical")
        assert_that(self.delay(), close_to(310, 10))

    def test_setting_can_be_added_and_removed_while_a_problem_lasts(self):
        self.running(described(**PROVIDER, check=CHECK))
        self.inbox = self.world.inbox
        self.began = self.world.now
        self.inject("fail-check n0", then=5)
        self.apply(self.file | {"alert": {"mail": "ops@example.org"}}, "n0")
        self.world.run(15)
        self.apply(self.file, "n0")
        self.inject("reboot n1", then=30)
        self.expect_severities("warning")
        assert_that(self.world["n0"].beliefs.record.alerts, equal_to(b""))
