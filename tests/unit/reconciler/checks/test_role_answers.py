"""How probes and checks tell a primary, a standby and no answer apart."""

import os
from dataclasses import replace

from hamcrest import assert_that, equal_to
from twisted.internet import reactor
from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase, TestCase

from flip.errors import CheckFailed, CheckTimedOut, NoAnswer, StandbyAnswer
from flip.process.programs.call import Hook
from flip.process.programs.runner import HookRunner
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.checks.check import HealthCheck
from flip.reconciler.checks.http import HttpProbe
from flip.reconciler.checks.probes import RunProbe
from flip.reconciler.checks.tcp import TcpProbe
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config, system
from tests.unit.reconciler.checks.case import TIMEOUT, ProbeCase, check
from tests.unit.reconciler.checks.fakes import Prober
from tests.unit.reconciler.fakes import FakeMembership


def error_type(probing):
    """Replace a probe's result with the type of its error, or None."""
    return probing.addErrback(lambda failure: failure.type)


class NetworkTests(ProbeCase):
    def expect(self, probe, response, expected, *, closes=False):
        """Deliver a response whole, and byte by byte."""
        for chunks in ([response], [bytes([byte]) for byte in response]):
            probing = error_type(probe.look())
            self.connect()
            for chunk in chunks:
                self.protocol.dataReceived(chunk)
            if closes:
                self.protocol.connectionLost(Failure(ConnectionDone()))
            self.reactor.pump([TIMEOUT, 0])
            assert_that(self.successResultOf(probing), equal_to(expected), response)

    def test_first_of_the_two_strings_decides_a_tcp_check(self):
        settings = check("tcp", "127.0.0.1:1", answer=b"rw", standby=b"read-only")
        probe = TcpProbe(self.reactor, settings)
        self.expect(probe, b"is rw, was read-only", None)
        self.expect(probe, b"is read-only, was rw", StandbyAnswer)
        self.expect(probe, b"too many clients", CheckFailed, closes=True)
        self.expect(probe, b"is ", CheckTimedOut)

    def test_status_or_body_decides_an_http_check(self):
        for standby, status, body, expected in (
            (503, 503, b"unknown", StandbyAnswer),
            (503, 500, b"replica", CheckFailed),
            (b"replica", 503, b"replica", StandbyAnswer),
            (b"replica", 200, b"replica", None),
            (b"replica", 503, b"unknown", CheckFailed),
            (b"replica", 503, b"rep", CheckTimedOut),
        ):
            probe = HttpProbe(self.reactor, check("http", "http://127.0.0.1/", standby=standby))
            response = b"HTTP/1.1 %d X\r\nContent-Length: 7\r\n\r\n%s" % (status, body)
            self.expect(probe, response, expected)


class ProgramTests(TestCase):
    async def test_only_a_program_that_exits_by_itself_answers(self):
        for script, timeout, expected in (
            ("exit 0", 60, None),
            ("exit 10", 60, StandbyAnswer),
            ("exit 1", 60, CheckFailed),
            ("kill -9 $$", 60, NoAnswer),
            ("trap 'exit 10' TERM; sleep 60 & wait", 0.2, CheckTimedOut),
        ):
            settings = replace(check("run", "sh", standby=10), timeout=timeout)
            hook = Hook("sh", ("/bin/sh", "-c", script))
            runner = HookRunner(reactor, os.environ)
            probe = RunProbe("a", system(), settings, hook, runner, reactor.seconds)
            assert_that(await error_type(probe.look()), equal_to(expected), script)


ERRORS = {"f": CheckFailed, "t": NoAnswer, "s": StandbyAnswer}
ROLES = {True: "P", False: "S", None: "?"}


class CountingTests(SynchronousTestCase):
    """With `rise` 2 and `fall` 3. A probe passes (p), fails (f), times out (t) or says standby."""

    def create(self, standby, *, stalled=False):
        self.clock = Clock()
        self.prober = Prober()
        self.reported = {}
        scheduler = PassScheduler(self.clock, lambda: None)
        return HealthCheck(
            "ip",
            check("run", "role", role=True, standby=standby),
            self.clock,
            self.prober,
            Eligibility(self.clock, scheduler, FakeMembership(config(system())), ("ip",)),
            stalled=lambda since: stalled,
            note=lambda *event: None,
            role_checked=self.reported.__setitem__,
        )

    def expect(self, results, roles, *, standby=None, stalled=False):
        self.running = self.create(standby, stalled=stalled)
        self.running.start()
        found = ""
        for result in results:
            self.prober.pending.pop().callback(None if result == "p" else Failure(ERRORS[result]()))
            found += ROLES[self.reported["ip"]]
            self.clock.advance(1)
        assert_that(found, equal_to(roles), results)

    def test_standby_answer_counts_at_once_even_after_a_stall(self):
        self.expect("pspp", "PSPP", standby=10, stalled=True)
        self.expect("ts", "?S", standby=10)

    def test_every_other_failure_is_silence_after_fall_probes(self):
        self.expect("pftfffpp", "PPP????P", standby=10)
        self.expect("sffsffff", "SSSSSS??", standby=10)
        self.expect("f", "?", standby=10)

    def test_without_the_setting_failures_make_a_standby_but_timeouts_never_do(self):
        self.expect("pfff", "PPPS")
        self.expect("pttftff", "PPP???S")
        self.expect("pffpff", "PPPPPP")
        self.expect("ffftttt", "SSSSS??")

    def test_restart_does_not_turn_a_failure_into_a_standby_answer(self):
        self.expect("f", "S")
        self.create(standby=10).resume(self.running.memory())
        assert_that(self.reported, equal_to({"ip": None}))
