"""A node passes on a peer's problem only if the peer has it, and cannot report it."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item

from flip.base.alarms import AlarmCode
from tests.unit.monitoring.alerts.case import AFTERMATH, MAIL, WEBHOOK, AlertCase, codes


class HearsayTests(AlertCase):
    def passed_on(self):
        """Return the lines of all mails in which a node speaks for a peer."""
        lines = (line for report in self.reports() for line in report.text.splitlines())
        return [line for line in lines if "report it itself" in line]

    def test_failure_of_one_node_is_not_ascribed_to_those_that_see_it(self):
        self.start()
        self.inbox.refusing.add(MAIL)
        self.inject("fail-check n1", then=50)
        self.inbox.refusing.clear()
        self.world.run(60)
        assert_that(self.reports()[0].subject, contains_string("failing on n1"))
        assert_that(self.passed_on(), empty())

    def test_problem_that_is_over_does_not_circulate(self):
        self.start()
        self.inbox.refusing.add(MAIL)
        alarms = self.node("n2").parts.alarms
        alarms.set(AlarmCode.TLS_UNUSABLE, "the certificate has expired")
        self.world.run(40)
        alarms.set(AlarmCode.TLS_UNUSABLE, None)
        self.world.run(20)
        self.inbox.refusing.clear()
        self.world.run(AFTERMATH)
        assert_that({report.severity for report in self.reports()}, equal_to({"ok"}))
        assert_that([line for line in self.passed_on() if "n2 has" not in line], empty())

    def test_broken_webhook_costs_the_mailbox_one_further_report(self):
        self.start(webhook=WEBHOOK)
        self.inbox.refusing.add("webhook")
        self.inject("fail-check n0,n1,n2", 25, then=90)
        _, second, third = self.expect_severities("critical", "ok", "warning")
        assert_that(codes(second.ended), has_item("service-down"))
        assert_that(codes(third.problems), equal_to(["alert-failed"] * 3))
        assert_that(self.passed_on(), empty())

    def test_problem_of_one_node_is_not_repeated_to_a_destination_that_works(self):
        self.start(webhook=WEBHOOK)
        self.inbox.refusing.add("webhook")
        self.node("n2").parts.alarms.set(AlarmCode.TLS_UNUSABLE, "the certificate has expired")
        self.world.run(45)
        (report,) = self.expect_severities("warning")
        assert_that(report.subject, contains_string("the certificate has expired"))

    def test_problem_is_not_resolved_when_its_node_takes_over_the_reports(self):
        self.start()
        self.inbox.refusing.add("n0")
        self.inject("pause n0")
        self.inject("fail-check n0", then=335)
        self.inbox.refusing.clear()
        self.world.run(AFTERMATH)
        assert_that([report.node for report in self.reports()[:2]], equal_to(["n1", "n0"]))
        assert_that(
            [report for report in self.reports() if "unserved" in codes(report.ended)], empty()
        )
