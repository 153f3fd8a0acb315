"""The names of systems and checks do not affect what is reported."""

from hamcrest import assert_that, equal_to

from tests.simulated.scenarios.case import CHECK
from tests.unit.monitoring.alerts.case import AlertCase, systems_with


class SlashTests(AlertCase):
    def expect_one_problem(self, file):
        """Assert that a failed check of s0 on n0 is reported once, as the failure of that node."""
        self.start(file)
        self.inject("fail-check n0/s0", then=60)
        (report,) = self.expect_severities("warning")
        problems = [(problem.code, problem.subject) for problem in report.problems]
        assert_that(problems, equal_to([("check-failed", "s0/n0")]))
        assert_that(report.ended, equal_to(()))

    def test_check_with_a_slash_in_its_name(self):
        self.expect_one_problem(systems_with(CHECK | {"name": "GET /health"}))

    def test_other_system_that_is_named_like_the_check(self):
        file = systems_with(CHECK | {"name": "web"})
        systems = file["cluster"]["system"]
        systems["s0/web"] = {"type": "failover", "data": ["job"], "alive": "start", "down": "stop"}
        for server in file["servers"].values():
            server["systems"] = [*systems]
        self.expect_one_problem(file)
