"""The latest report at a destination names each lasting outage, whichever node has sent it."""

import math

from hamcrest import (
    assert_that,
    contains_string,
    equal_to,
    has_properties,
    less_than,
    starts_with,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.monitoring.alerts import repeated_outages
from flip.monitoring.alerts.alert_problem import LASTING, AlertProblem, outage
from flip.monitoring.alerts.last_word import MOST_CORRECTIONS, LastWord
from tests.simulated.scenarios.case import CHECK, larger
from tests.support.marks import first_tier, slow
from tests.unit.monitoring.alerts.case import AlertCase, systems_with

ALL = "n0,n1,n2"
FIRST, SECOND = "192.0.2.10", "192.0.2.11"


@slow
@first_tier  # guarantees
class LatestReportTests(AlertCase):
    def setUp(self):
        super().setUp()
        self.patch(repeated_outages, "TOO_MANY", math.inf)  # it would report a third outage anyway

    def relapse_after_a_report_of(self, sender, *, then_mute=False):
        self.start(systems_with(CHECK, CHECK))
        self.inject(f"fail-check {ALL}/s0", 20, then=40)
        self.inject(f"fail-check {ALL}/s0", 20, then=10)
        self.inject(f"fail-check {sender}/s1", 4, then=25)
        assert_that(self.reports()[-1], has_properties(node=sender, served="yes"))
        self.inbox.messages.clear()
        if then_mute:
            self.inbox.refusing.add(sender)
        self.inject(f"fail-check {ALL}/s0", then=45)
        (report,) = self.expect_severities("critical")
        assert_that(report, has_properties(served="no", unserved=(FIRST,)))

    def test_relapse_after_a_peer_has_said_served(self):
        self.relapse_after_a_report_of("n2")

    def test_relapse_after_a_peer_has_said_served_and_cannot_correct_that(self):
        self.relapse_after_a_report_of("n2", then_mute=True)

    def test_relapse_after_the_same_node_has_said_served(self):
        self.relapse_after_a_report_of("n0")

    def test_relapse_after_the_report_of_a_different_outage(self):
        self.start(systems_with(CHECK, CHECK))
        self.inject(f"fail-check {ALL}/s0", 20, then=40)
        self.inject(f"fail-check {ALL}/s0", 20, then=5)
        self.inject(f"fail-check {ALL}/s1", then=25)
        self.inject(f"fail-check {ALL}/s0", then=45)
        assert_that(self.reports()[-1].unserved, equal_to((FIRST, SECOND)))

    def test_further_data_point_of_the_same_system_is_named_first(self):
        file = larger(3, 2)
        self.start(file)
        self.inject(f"fail-hook {ALL}/alive/d0")
        self.inject("restart n0", then=60)
        assert_that(self.reports()[-1].unserved, equal_to(("d0",)))
        self.inject(f"fail-hook {ALL}/alive/d1")
        self.inject("restart n1", then=60)
        assert_that(self.reports()[-1].subject, starts_with("CRITICAL: d1, d0 NOT SERVED"))

    def test_subject_counts_the_older_outages(self):
        self.start(systems_with(*[CHECK] * 5))
        for number in range(5):
            self.inject(f"fail-check {ALL}/s{number}", then=25)
        newest = "192.0.2.14, 192.0.2.13, 192.0.2.12 and 2 more NOT SERVED"
        assert_that(self.reports()[-1].subject, contains_string(newest))

    def test_report_of_a_peer_that_names_the_outage_needs_no_correction(self):
        self.start(systems_with(CHECK, CHECK))
        self.inject(f"fail-check {ALL}/s0", then=30)
        self.inject("fail-check n2/s1", then=90)
        reports = self.expect_severities("critical", "critical")
        assert_that([report.node for report in reports], equal_to(["n0", "n2"]))

    def test_all_clear_that_arrives_late_is_corrected(self):
        self.start()
        self.inbox.slow["n0"] = 24.0
        self.inject("fail-check n0", 3, then=9)
        self.inject(f"fail-check {ALL}", then=25)
        assert_that([report.served for report in self.reports()], equal_to(["no", "yes"]))
        self.inbox.slow.clear()
        self.world.run(45)
        assert_that(self.reports()[-1].served, equal_to("no"))
        assert_that(self.delay(2) - self.delay(1), less_than(20))

    def test_restart_of_a_peer_causes_no_correction(self):
        self.start()
        self.inject(f"fail-check {ALL}", then=30)
        for id in ("n1", "n0", "n2"):
            self.inject(f"upgrade {id}", then=45)
        self.expect_severities("critical")

    def test_node_that_starts_during_an_outage_trusts_the_latest_report(self):
        self.start()
        self.inject("leave n2", then=5)
        self.inject("fail-check n0,n1,n2", then=30)
        self.world.start("n2")
        self.world.run(35)
        self.expect_severities("critical")


class CorrectionTests(SynchronousTestCase):
    def setUp(self):
        self.word = LastWord()
        alarm = Alarm(AlarmCode.UNSERVED, "", "ip", data=(FIRST,))
        self.word.observe([AlertProblem(alarm, outage("ip"))], began=0.0)

    def test_nodes_that_know_different_outages_stop_correcting_each_other(self):
        due = []
        for now in range(100, 110):
            self.word.delivered([FIRST], drafted=now)
            self.word.peer_delivered([SECOND], now + 0.5)
            due.append(self.word.correction_at() <= now + 0.5)
        assert_that(due, equal_to([True] * MOST_CORRECTIONS + [False] * (10 - MOST_CORRECTIONS)))

    def test_report_of_a_peer_during_an_attempt_may_be_the_later_one(self):
        self.word.peer_delivered([], now=LASTING + 5)
        self.word.delivered([FIRST], drafted=LASTING)
        assert_that(self.word.correction_at(), equal_to(LASTING + 5))
