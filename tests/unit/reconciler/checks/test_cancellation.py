"""A stop of the node, a change or a time limit cancels a probe, which is no unexpected error."""

from hamcrest import assert_that, empty
from twisted.internet.defer import CancelledError, Deferred

from flip.reconciler.checks.http import HttpProbe
from flip.reconciler.checks.link import LinkProbe
from flip.reconciler.checks.probes import RunProbe
from flip.reconciler.checks.tcp import TcpProbe
from tests.support.configuration import config, system
from tests.unit.reconciler.checks.case import ProbeCase, ReactorWithoutNames, check
from tests.unit.reconciler.checks.fakes import Source
from tests.unit.reconciler.fakes import HOOKS


class SlowResolver(ReactorWithoutNames):
    def resolveHostName(self, receiver, *args, **options):
        receiver.resolutionBegan(None)


class CancellationTests(ProbeCase):
    def probes(self, host="127.0.0.1"):
        yield TcpProbe(self.reactor, check("tcp", f"{host}:80", answer=b""))
        yield TcpProbe(self.reactor, check("tcp", f"{host}:80", send=b"?\n", answer=b"!"))
        yield HttpProbe(self.reactor, check("http", f"http://{host}/"))

    def assert_cancellable(self, result):
        self.assertNoResult(result)
        result.cancel()
        self.failureResultOf(result, CancelledError)

    def test_while_connecting(self):
        plain = TcpProbe(self.reactor, check("tcp", "127.0.0.1:80"))
        https = HttpProbe(self.reactor, check("http", "https://127.0.0.1/", verify=False))
        for probe in (plain, https, *self.probes()):
            self.assert_cancellable(probe.look())
        assert_that(self.reactor.getDelayedCalls(), empty())

    def test_while_resolving_a_name(self):
        self.reactor = SlowResolver()
        for probe in self.probes("www.example.com"):
            self.assert_cancellable(probe.look())

    def test_while_waiting_for_the_response(self):
        for probe in self.probes():
            result = probe.look()
            self.connect()
            self.assert_cancellable(result)

    def test_while_reading_a_link(self):
        self.assert_cancellable(LinkProbe(Source, "eth1").look())

    def test_while_a_program_runs(self):
        class Runner:
            def run(self, call):
                return Deferred()

        checked = config(system()).systems["ip"]
        probe = RunProbe("a", checked, check("run", "web"), HOOKS["alive"], Runner())
        self.assert_cancellable(probe.look())
