"""One cause is told once, under one key, and with only its own events."""

from hamcrest import (
    assert_that,
    contains_string,
    equal_to,
    has_length,
    has_properties,
    is_not,
    less_than_or_equal_to,
    starts_with,
)
from twisted.internet.defer import Deferred

from flip.simulation.faults.fault import schedule_faults
from flip.simulation.faults.language import read
from tests.simulated.scenarios.case import CHECK, larger
from tests.simulated.scenarios.service_case import PROVIDER, VIP, described
from tests.support.marks import first_tier, slow
from tests.unit.monitoring.alerts.case import AFTERMATH, MAIL, AlertCase, codes, systems_with

MARKS = [slow, first_tier]  # guarantees

OTHER_KEY = "jFUEHHT1l4aefNMrQuTSWpDcODF2QEwivrTxRHJ48Dk="


class SwitchTests(AlertCase):
    def lose_switch(self, seconds, **others):
        """Cut all nodes off, and inject further faults, each for its own number of seconds."""
        self.start(larger(7, 7) | {"cluster": described(**PROVIDER, check=CHECK)["cluster"]})
        ids = list(self.world.machines)
        hosts = ",".join(ids)
        targets = {"fail_alert": MAIL, "hang_alert": MAIL, "link": hosts, "fail_check": hosts}
        faults = {f"{kind.replace('_', '-')} {targets[kind]}": end for kind, end in others.items()}
        faults[f"cut {'/'.join(ids)}"] = seconds
        now = self.world.now
        spans = [f"{fault}@{now + 0.1:.2f}-{now + end:.2f}" for fault, end in faults.items()]
        schedule_faults(self.world, map(read, spans))
        self.world.run(seconds + 80)
        assert_that(self.reports()[-1].severity, equal_to("ok"))
        return [report.subject for report in self.reports()]

    def test_short_failure(self):
        assert_that(self.lose_switch(40, fail_alert=40), has_length(less_than_or_equal_to(2)))

    def test_long_failure_with_attempts_that_hang(self):
        assert_that(self.lose_switch(133, hang_alert=133), has_length(less_than_or_equal_to(2)))

    def test_hosts_that_lose_their_carrier(self):
        subjects = self.lose_switch(40, fail_alert=40, link=40)
        assert_that(subjects, has_length(less_than_or_equal_to(2)))

    def test_checks_that_need_the_switch(self):
        subjects = self.lose_switch(40, fail_alert=40, fail_check=40)
        assert_that(subjects, has_length(less_than_or_equal_to(2)))

    def test_mail_that_works_just_before_quorum_does(self):
        subjects = self.lose_switch(59, fail_alert=56)
        assert_that(subjects, has_length(less_than_or_equal_to(4)))


class FullDiskTests(AlertCase):
    def test_restarts_repeat_nothing_and_are_no_crashes(self):
        self.start()
        self.world["n1"].disk.writable = False
        for _ in range(5):
            self.inject("leave n1", 3, then=25)
        (report,) = self.expect_severities("warning")
        assert_that(report.subject, contains_string("on n1: "))
        assert_that(report.body, is_not(contains_string("crash")))
        self.world["n1"].disk.writable = True
        self.world.run(90)
        _, last = self.expect_severities("warning", "ok")
        assert_that(codes(last.ended), equal_to(["state-unwritable"]))


class IncidentKeyTests(AlertCase):
    def keys(self):
        return {report.incident for report in self.reports()}

    def test_both_sides_of_a_partition_use_one_key(self):
        self.start()
        self.inject("cut n0", 40, then=AFTERMATH)
        assert_that({report.node for report in self.reports()}, equal_to({"n0", "n1"}))
        assert_that(self.keys(), has_length(1))

    def test_cluster_with_the_same_servers_has_a_different_key(self):
        keys = set()
        for file in (systems_with(CHECK), systems_with(CHECK) | {"key": OTHER_KEY}):
            self.start(file)
            self.inject("reboot n2", then=20)
            keys |= self.keys()
        assert_that(keys, has_length(2))

    def test_key_outlasts_a_new_cluster_key_and_a_restart(self):
        self.start()
        self.inject("fail-check n1", then=20)
        self.apply(self.file | {"key": OTHER_KEY}, "n0")
        self.world.run(40)
        self.inject("upgrade n1", then=40)
        self.inject("restart-empty n2", then=40)
        self.inject("fail-check n2", 20)
        self.world["n1"].faults.checks.fails.clear()
        self.world.run(AFTERMATH)
        assert_that(self.reports()[-1].severity, equal_to("ok"))
        assert_that(self.keys(), has_length(1))

    def test_destination_that_replaces_another_gets_the_end(self):
        self.start()
        self.inject("fail-check n0,n1,n2", 20, then=3)
        self.apply(self.file | {"alert": {"mail": "duty@example.org"}}, "n0")
        self.world.run(AFTERMATH)
        (end,) = self.expect_severities("ok", destination="duty@example.org")
        assert_that({end.incident}, equal_to(self.keys()))

    def test_test_is_neither_a_recovery_nor_part_of_the_incident(self):
        self.start()
        self.inject("fail-check n0,n1,n2", then=20)
        Deferred.fromCoroutine(self.node("n1").parts.alerts.send_test())
        self.world.run(1)
        _, test = self.expect_severities("critical", "test")
        assert_that(test, has_properties(is_test=True, subject=starts_with("TEST")))
        assert_that(self.keys(), has_length(2))


class ContentTests(AlertCase):
    def test_report_begins_with_the_owners_and_omits_earlier_incidents(self):
        self.start()
        self.inject("reboot n2", 20, then=AFTERMATH + 10)
        self.inject("fail-check n0", 20, then=AFTERMATH)
        *_, first, last = self.expect_severities("warning", "ok", "warning", "ok")
        assert_that(first.body, starts_with(f"Owners:\n  n1: {VIP}\n"))
        for report in (first, last):
            events = "\n".join(event.text for event in report.events)
            assert_that(events, contains_string("moved from n0 to n1"))
            assert_that(events, is_not(contains_string("n2")))
