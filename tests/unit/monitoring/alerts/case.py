"""The base class of tests of the messages that a simulated cluster sends."""

from hamcrest import assert_that, equal_to

from flip.monitoring.reports.status import status
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.log_case import FILES, LogCase
from tests.simulated.scenarios.service_case import PROVIDER

MAIL = "ops@example.org"
WEBHOOK = "https://chat.example.org/hooks/secret"
AFTERMATH = 50.0  # seconds within which the end of a first incident is reported


class AlertCase(LogCase):
    def start(self, file="checked", **destinations):
        """Start a cluster, by default with one mail address, and let it come to rest."""
        file = FILES[file] if isinstance(file, str) else file
        self.running(file | {"alert": {"mail": MAIL, **destinations}}, founded=False)
        self.world.run(35)
        self.inbox = self.world.inbox
        self.began = self.world.now

    def messages(self, destination=MAIL):
        return [message for message in self.inbox.messages if message.destination == destination]

    def reports(self, destination=MAIL):
        return [message.report for message in self.messages(destination)]

    def expect_severities(self, *expected, destination=MAIL):
        """Assert the severities of all reports so far, and return the reports."""
        reports = self.reports(destination)
        inbox = "\n".join(
            f"{message.time - self.began:.0f} s, {message.report.node}: {message.report.subject}"
            for message in self.messages(destination)
        )
        assert_that(tuple(report.severity for report in reports), equal_to(expected), inbox)
        return reports

    def delay(self, place=0):
        """Return the seconds from the end of `start` to a report."""
        return self.messages()[place].time - self.began

    def health(self, id):
        return [problem["code"] for problem in status(self.node(id).parts)["troubles"]]


def codes(problems):
    return [problem.code for problem in problems]


def systems_with(*checks):
    """Return a file of three servers, with a system for each check: s0 has 192.0.2.10."""
    file = larger(3, 0)
    file["cluster"]["system"] = {
        f"s{n}": {**PROVIDER, "type": "failover", "check": check, "data": [f"192.0.2.{n + 10}"]}
        for n, check in enumerate(checks)
    }
    for server in file["servers"].values():
        server["systems"] = [*file["cluster"]["system"]]
    return file
