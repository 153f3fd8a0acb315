"""A report is retried until it arrives, and a peer steps in for a node that cannot deliver."""

import math
from unittest.mock import Mock

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, has_item, less_than
from twisted.internet.defer import Deferred

from flip.base.alarms import AlarmCode
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.channel import LONGEST_RETRY_AFTER
from flip.simulation.inbox import SimulatedDestination
from tests.simulated.scenarios.case import larger
from tests.unit.monitoring.alerts.case import AFTERMATH, MAIL, WEBHOOK, AlertCase, codes


class DeliveryTests(AlertCase):
    def test_incident_that_heals_while_the_mail_server_is_down_is_not_lost(self):
        self.start()
        self.inbox.refusing.add(MAIL)
        alarms = self.node("n0").parts.alarms
        alarms.set(AlarmCode.TLS_UNUSABLE, "the certificate has expired")
        self.world.run(14)
        alarms.set(AlarmCode.TLS_UNUSABLE, None)
        self.world.run(4)
        assert_that(self.health("n0"), equal_to(["alert-failed"]))
        self.inbox.refusing.clear()
        self.world.run(AFTERMATH)
        (report,) = self.expect_severities("ok")
        assert_that(codes(report.ended), equal_to(["tls-unusable"]))
        assert_that(self.health("n0"), empty())

    def ask_for_a_pause(self, seconds):
        """Have the destination refuse the first attempt, at which only n0 has a problem."""
        self.start()
        receive = self.patch(SimulatedDestination, "_receive", Mock())
        SimulatedDestination._receive.side_effect = DeliveryFailed("busy", retry_after=seconds)
        self.node("n0").parts.alarms.set(AlarmCode.TLS_UNUSABLE, "the certificate has expired")
        while not SimulatedDestination._receive.called:
            self.world.run(0.5)
        receive.restore()
        return self.world.now

    def first_own_report(self):
        return next(message for message in self.messages() if message.report.node == "n0")

    def test_neither_news_nor_new_settings_bypass_retry_after(self):
        refused = self.ask_for_a_pause(60)
        parts = self.node("n0").parts
        parts.alerts.switch(parts.config)
        self.inject("fail-check n0,n1,n2", then=70)
        assert_that(self.first_own_report().time - refused, close_to(60, 1))
        assert_that(self.delay(), less_than(30))  # a peer has stepped in

    def test_retry_after_is_bounded(self):
        refused = self.ask_for_a_pause(math.inf)
        self.world.run(LONGEST_RETRY_AFTER + 2)
        assert_that(self.first_own_report().time - refused, close_to(LONGEST_RETRY_AFTER, 1))

    def test_late_report_leads_with_the_outage(self):
        self.start()
        self.inject("fail-check n0", 3, then=20)
        self.inbox.refusing.add(MAIL)
        self.inject("fail-check n0,n1,n2", 30, then=5)
        self.inbox.refusing.clear()
        self.world.run(30)
        assert_that(self.reports()[1].subject, contains_string("recovered from: ip: the service"))

    def test_subject_names_what_is_new_during_an_outage(self):
        self.start()
        self.inbox.refusing.add("n0")
        self.inject("fail-check n0,n1,n2", then=70)
        _, second = self.expect_severities("critical", "critical")
        assert_that(second.subject, contains_string("NOT SERVED; n0 cannot deliver alerts"))

    def test_each_destination_counts_for_itself(self):
        self.start(webhook=WEBHOOK)
        self.inbox.refusing.add(MAIL)
        self.inject("reboot n0", then=20)
        self.inbox.refusing.clear()
        self.world.run(AFTERMATH)
        self.expect_severities("warning", destination="webhook")
        assert_that(codes(self.reports()[0].problems), has_item("node-down"))

    def test_peer_delivers_for_a_node_whose_destination_hangs(self):
        self.start()
        self.inbox.hanging.add("n1")
        self.inject("reboot n0", then=75)
        first, second = self.expect_severities("warning", "warning")
        assert_that(first.node, equal_to("n2"))
        assert_that(self.delay(), less_than(20))
        assert_that(second.subject, contains_string("n1 cannot deliver alerts"))
        assert_that(self.health("n1"), has_item("alert-failed"))

    def test_peer_reports_a_problem_that_only_a_mute_node_sees(self):
        self.start()
        self.inbox.hanging.add("n2")
        self.node("n2").parts.alarms.set(AlarmCode.LEASE_TOO_SHORT, "the lease is too short")
        self.world.run(45)
        (report,) = self.expect_severities("critical")
        assert_that(report.subject, contains_string("n2 has the problem 'lease-too-short'"))

    def test_peer_reports_the_failed_check_of_a_mute_node(self):
        self.start()
        self.inbox.refusing.add("n0")
        self.inject("fail-check n0", then=30)
        (report,) = self.expect_severities("warning")
        assert_that(report.subject, contains_string("failing on n0"))

    def test_peer_reports_the_healed_failover_of_a_mute_node(self):
        self.start()
        self.inbox.refusing.add("n0")
        self.inject("fail-check n0", 3, then=57)
        assert_that(self.reports()[0].body, contains_string("moved from n0 to n1"))

    def test_peer_reports_the_end_if_the_sender_no_longer_can(self):
        self.start()
        self.inject("reboot n2", 20)
        self.inbox.refusing.add("n0")
        self.world.run(35)
        self.expect_severities("warning", "ok")

    def test_peer_does_not_rely_on_a_node_without_its_link(self):
        self.start()
        self.inject("link n0", then=30)
        assert_that([report.node for report in self.reports()], equal_to(["n0", "n1"]))

    def test_peer_with_different_destinations_is_not_relied_on(self):
        self.world = self.cluster(larger(3, 3) | {"alert": {"mail": MAIL}})
        self.inbox = self.world.inbox
        self.began = 0.0
        self.world.start()
        self.world.run(10)
        self.world.reload("n0", self.world.configure(larger(3, 3) | {"alert": {"run": "page"}}))
        self.inject("reboot n2", then=20)
        self.expect_severities("warning")
        self.expect_severities("warning", destination="run")

    def test_node_that_was_briefly_cut_off_adds_nothing_on_its_return(self):
        self.start()
        self.inbox.hanging.add("n0")
        self.inject("cut n0", 25)
        self.inbox.hanging.clear()
        self.world.run(AFTERMATH)
        self.expect_severities("warning", "ok")

    def test_node_that_was_cut_off_reports_that_on_its_return(self):
        self.start()
        self.inbox.hanging.add("n0")
        self.inject("cut n0", 60)
        self.inbox.hanging.clear()
        self.world.run(AFTERMATH)
        self.expect_severities("warning", "ok", "ok")
        assert_that(self.health("n0"), empty())

    def test_undelivered_report_and_the_alarm_survive_a_restart(self):
        self.start(larger(1, 1))
        self.inbox.refusing.add(MAIL)
        self.inject("kill n0", 1, then=15)
        self.inject("upgrade n0", then=3)
        assert_that(self.health("n0"), equal_to(["alert-failed"]))
        self.inbox.refusing.clear()
        self.world.run(AFTERMATH)
        (report,) = self.expect_severities("ok")
        assert_that(codes(report.ended), equal_to(["node-down"]))

    def test_news_does_not_wait_for_a_late_retry(self):
        self.start(larger(1, 1))
        self.inbox.refusing.add(MAIL)
        self.inject("kill n0", 1, then=600)
        self.inbox.refusing.clear()
        self.node("n0").parts.alarms.set(AlarmCode.LEASE_TOO_SHORT, "the lease is too short")
        self.world.run(15)
        self.expect_severities("critical")

    def test_each_destination_is_tested_and_no_alarm_is_raised(self):
        self.start(webhook=WEBHOOK)
        self.inbox.hanging.add("webhook")
        test = Deferred.fromCoroutine(self.node("n0").parts.alerts.send_test())
        self.world.run(31)
        outcomes = {MAIL: None, "webhook": "no answer within 25 s"}
        assert_that(self.successResultOf(test), equal_to(outcomes))
        assert_that(self.reports()[0].is_test)
        assert_that(self.health("n0"), empty())


class UnusableDestinationTests(AlertCase):
    def test_node_warns_at_once_and_retries(self):
        self.start()
        self.inbox.unusable.add(MAIL)
        self.inbox.refusing.add("n2")
        self.inject("upgrade n2", then=5)
        assert_that(self.health("n2"), has_item("alert-failed"))
        self.inbox.refusing.clear()
        self.world.run(30)
        assert_that("alert-failed" not in self.health("n2"))
