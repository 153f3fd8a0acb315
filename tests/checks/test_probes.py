"""Tests for the checks of a real node, over transports in memory."""

from __future__ import annotations

import math
import socket
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, none
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred, fail
from twisted.internet.error import ConnectionDone, ConnectionLost, DNSLookupError, getConnectError
from twisted.internet.interfaces import IProtocol
from twisted.internet.protocol import Factory
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.logger import capturedLogs
from twisted.protocols.policies import WrappingFactory
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase, TestCase
from twisted.web.resource import Resource
from twisted.web.server import Site

from flip.checks.deadline import within
from flip.checks.http import FAREWELL, LONGEST_BODY, HttpProbe
from flip.checks.probes import Probes
from flip.checks.tcp import LONGEST_ANSWER, TcpProbe, quiet
from flip.config import Check
from flip.errors import CheckFailed, HookFailed
from flip.programs.call import Hook
from tests.configuration import config, system
from tests.reconciler.fakes import HOOKS, Hooks

TIMEOUT = 0.5


def check(kind: str, target: str, expect: int = 200, **said: bytes) -> Check:
    return Check(kind, target, expect, 1.0, TIMEOUT, 2, 3, **said)


class HalfClosable(StringTransport):
    """A connection of which one direction can be ended."""

    ended = False
    protocol: IProtocol

    def loseWriteConnection(self) -> None:
        self.ended = True

    def loseConnection(self) -> None:
        """What is ended in both directions is lost at once."""
        super().loseConnection()
        if self.ended:
            self.ended = False
            self.protocol.connectionLost(Failure(ConnectionDone()))


class ProbeCase(SynchronousTestCase):
    """A probe, the connection that it asks for, and how it ended."""

    def setUp(self) -> None:
        self.reactor: Any = MemoryReactorClock()

    def connect(self) -> StringTransport:
        """The connection that was asked for is made."""
        *_, (_, _, factory, *_) = self.reactor.tcpClients
        self.protocol: IProtocol = factory.buildProtocol(None)
        transport = HalfClosable()
        transport.protocol = self.protocol
        self.protocol.makeConnection(transport)
        return transport

    def logged(self) -> list[Any]:
        """What Twisted says of the attempt that was made, and of its end."""
        *_, (_, _, factory, *_) = self.reactor.tcpClients
        with capturedLogs() as logs:
            factory.doStart()
            factory.doStop()
        return list(logs)

    def refuse(self, number: int = 111) -> None:
        """It is not made."""
        *_, (_, _, factory, *_) = self.reactor.tcpClients
        factory.clientConnectionFailed(None, Failure(getConnectError((number, "No"))))

    def reason(self, look: Deferred[None]) -> str:
        """Why it failed."""
        return str(self.failureResultOf(look, CheckFailed).value.details)


class TcpTests(ProbeCase):
    """The check by TCP."""

    def look(self, target: str = "127.0.0.1:5432") -> Deferred[None]:
        return TcpProbe(self.reactor, check("tcp", target)).look()

    def test_accepted(self) -> None:
        """Whoever accepts is well; the connection is closed with nothing said."""
        look = self.look()
        transport = self.connect()
        assert_that(self.successResultOf(look), none())
        assert_that([transport.value(), transport.disconnecting], equal_to([b"", True]))
        assert_that(self.reactor.getDelayedCalls(), equal_to([]))

    def test_quiet(self) -> None:
        """A check that is made every second must not be told in the log every second."""
        self.look().addErrback(lambda failure: None)
        assert_that(self.logged(), empty())

    def test_refused(self) -> None:
        """The reason is the system's."""
        look = self.look()
        self.refuse()
        assert_that(self.reason(look), equal_to("127.0.0.1:5432: Connection refused"))

    def test_silent(self) -> None:
        """Nobody waits for ever."""
        look = self.look()
        self.reactor.advance(TIMEOUT)
        self.reactor.advance(0)
        assert_that(self.reason(look), equal_to("127.0.0.1:5432: no response within 0.5 s"))

    def test_version_six(self) -> None:
        """An IPv6 address is in brackets."""
        self.look("[::1]:5432")
        assert_that(self.reactor.tcpClients[0][:2], equal_to(("::1", 5432)))

    def test_given_up(self) -> None:
        """To cancel it leaves nothing behind."""
        look = self.look()
        look.cancel()
        self.failureResultOf(look)
        assert_that(self.reactor.getDelayedCalls(), equal_to([]))


class AnswerTests(ProbeCase):
    """The check by TCP that wants an answer."""

    def look(self, send: bytes = b"", answer: bytes = b"") -> Deferred[None]:
        look = TcpProbe(self.reactor, check("tcp", "[::1]:25", send=send, answer=answer)).look()
        self.transport = self.connect()
        self.assertNoResult(look)
        return look

    def hang_up(self, reason: type[Exception] = ConnectionDone) -> None:
        self.protocol.connectionLost(Failure(reason()))

    def test_greeting(self) -> None:
        """A service that speaks first has to say the right thing, in however many pieces."""
        look = self.look(answer=b"220 ")
        self.protocol.dataReceived(b"\r\n22")
        self.assertNoResult(look)
        self.protocol.dataReceived(b"0 mail\r\n")
        assert_that(self.successResultOf(look), none())
        assert_that(self.transport.value(), equal_to(b""))
        assert_that([self.transport.disconnecting, self.transport.ended], equal_to([True, False]))
        assert_that(self.reactor.getDelayedCalls(), equal_to([]))

    def test_question(self) -> None:
        """One that is asked has to answer."""
        look = self.look(b"PING\r\n", b"+PONG")
        assert_that(self.transport.value(), equal_to(b"PING\r\n"))
        self.protocol.dataReceived(b"+PONG\r\n")
        assert_that(self.successResultOf(look), none())

    def test_any_answer(self) -> None:
        """Whatever it says, if nothing is expected; to hang up is no answer to a question."""
        look = self.look(b"?\n")
        self.protocol.dataReceived(b"!")
        assert_that(self.successResultOf(look), none())
        look = self.look(b"?\n")
        self.hang_up()
        assert_that(self.reason(look), equal_to("[::1]:25: connection closed without a response"))

    def test_sign_of_life(self) -> None:
        """A service that is told that nothing comes says something, or hangs up."""
        for sign in (lambda: self.protocol.dataReceived(b"\0"), self.hang_up):
            look = self.look()
            assert_that(self.transport.ended, equal_to(True))
            sign()
            assert_that(self.successResultOf(look), none())
        look = self.look()
        self.hang_up(ConnectionLost)  # so do kernels and proxies that have no service
        assert_that(self.reason(look), equal_to("[::1]:25: connection closed without a response"))

    def test_other_answer(self) -> None:
        """What it said instead is told."""
        look = self.look(answer=b"220 ")
        self.protocol.dataReceived(b"554 go away\r\n")
        self.hang_up()
        expected = '[::1]:25: connection closed after "554 go away\\r\\n", expected "220 "'
        assert_that(self.reason(look), equal_to(expected))

    def test_flood(self) -> None:
        """A service that does not stop is not listened to for ever."""
        look = self.look(answer=b"220 ")
        for _ in range(LONGEST_ANSWER // 1000 + 1):
            self.protocol.dataReceived(b"x" * 1000)
        self.protocol.dataReceived(b"220 ")
        expected = f'[::1]:25: received "{"x" * 60}..." and more, expected "220 "'
        assert_that(self.reason(look), equal_to(expected))
        assert_that(self.transport.disconnecting, equal_to(True))

    def test_trickle(self) -> None:
        """Nor one that goes on slowly; its connection ends."""
        look = self.look(answer=b"220 ")
        self.protocol.dataReceived(b"2")
        self.reactor.advance(TIMEOUT)
        self.reactor.advance(0)
        assert_that(self.reason(look), equal_to("[::1]:25: no response within 0.5 s"))
        assert_that(self.transport.disconnected, equal_to(True))
        self.hang_up()


class HangingTests(TestCase):
    """Real services on loopback: one that lives, and one that is stopped or stuck."""

    def look(self, port: int, timeout: float, **said: bytes) -> Deferred[None]:
        look = Check("tcp", f"127.0.0.1:{port}", 200, 1.0, timeout, 2, 3, **said)
        return TcpProbe(reactor, look).look()

    async def test_hanging(self) -> None:
        """The kernel accepts for it: only who wants a sign of life notices."""
        with socket.create_server(("127.0.0.1", 0)) as stuck:
            port = stuck.getsockname()[1]
            await self.look(port, 60)
            for said in ({"answer": b""}, {"send": b"PING\r\n", "answer": b""}):
                with self.assertRaises(CheckFailed):
                    await self.look(port, 0.1, **said)

    async def test_alive(self) -> None:
        """A web server that has not been asked anything hangs up, too."""
        port = reactor.listenTCP(0, Site(Resource()), interface="127.0.0.1")
        self.addCleanup(port.stopListening)
        await self.look(port.getHost().port, 60, answer=b"")
        await self.look(port.getHost().port, 60, send=b"?\r\n\r\n", answer=b"HTTP/1.")


class HttpTests(ProbeCase):
    """The check by HTTP."""

    def look(self, expect: int = 200) -> Deferred[None]:
        target = "http://127.0.0.1:8080/health?a=b"
        return HttpProbe(self.reactor, check("http", target, expect)).look()

    def answer(self, status: bytes, body: bytes = b"ok") -> None:
        length = str(len(body)).encode()
        self.protocol.dataReceived(
            b"HTTP/1.1 " + status + b"\r\nContent-Length: " + length + b"\r\n\r\n" + body
        )

    def test_well(self) -> None:
        """The status that is expected is well."""
        look = self.look()
        transport = self.connect()
        assert_that(transport.value().decode(), contains_string("GET /health?a=b HTTP/1.1"))
        self.answer(b"200 OK")
        assert_that(self.successResultOf(look), none())
        assert_that(transport.disconnecting, equal_to(True))

    def test_quiet(self) -> None:
        """It is not told in the log every time."""
        self.look().addErrback(lambda failure: None)
        assert_that(self.logged(), empty())

    def test_without_a_path(self):
        """A URL with a query and no path requests the root."""
        HttpProbe(self.reactor, check("http", "http://127.0.0.1:8080?a=/b#c", 200)).look()
        assert_that(self.connect().value().decode(), contains_string("GET /?a=/b HTTP/1.1"))

    def test_quiet_within_tls(self) -> None:
        """Nor is what TLS wraps its own factory around."""
        inner = Factory()
        quiet(WrappingFactory(inner))
        assert_that(inner.noisy, equal_to(False))

    def test_other_status(self) -> None:
        """Another one is not; redirections are not followed."""
        for status in (b"503 Service Unavailable", b"302 Found\r\nLocation: http://other/"):
            look = self.look()
            self.connect()
            self.answer(status)
            assert_that(
                self.reason(look),
                contains_string(f"returned status {int(status[:3])}, expected 200"),
            )
        assert_that(self.reactor.tcpClients, has_length(2))

    def test_expect(self) -> None:
        """What is expected is for the configuration to say."""
        look = self.look(expect=401)
        self.connect()
        self.answer(b"401 Unauthorized")
        assert_that(self.successResultOf(look), none())

    def test_refused(self) -> None:
        """No connection is no answer."""
        look = self.look()
        self.refuse()
        assert_that(self.reason(look), contains_string("Connection refused"))

    def test_silent(self) -> None:
        """Nor is a connection over which nothing comes, or half an answer."""
        for said in (b"", b"HTTP/1.1 200 OK\r\nContent-"):
            look = self.look()
            self.connect()
            self.protocol.dataReceived(said)
            self.reactor.advance(TIMEOUT)
            self.reactor.advance(0)
            assert_that(self.reason(look), contains_string("no response within 0.5 s"))

    def test_nonsense(self) -> None:
        """Nor is what is no HTTP."""
        look = self.look()
        self.connect()
        self.protocol.dataReceived(b"SSH-2.0-OpenSSH_9.2\r\n\r\n")
        self.protocol.connectionLost(Failure(ConnectionDone()))
        assert_that(self.reason(look), contains_string("http://127.0.0.1:8080/...: "))

    def test_url_is_redacted(self) -> None:
        """A failure names neither path nor query, even if the service echoes the request."""
        for response, reason in (
            (b"HTTP/1.1 403 Forbidden", "returned status 403, expected 200"),
            (b"GET /health?a=b HTTP/1.1", "the response is not valid HTTP"),
        ):
            look = self.look()
            self.connect()
            self.protocol.dataReceived(response + b"\r\n\r\n")
            assert_that(self.reason(look), equal_to(f"http://127.0.0.1:8080/...: {reason}"))

    def test_endless_body(self) -> None:
        """A body is read for good manners only, and not for ever."""
        look = self.look()
        transport = self.connect()
        self.protocol.dataReceived(b"HTTP/1.1 200 OK\r\n\r\n")
        assert_that(self.successResultOf(look), none())
        for _ in range(LONGEST_BODY // 10_000 + 1):
            assert_that(transport.producerState, equal_to("producing"))
            self.protocol.dataReceived(b"x" * 10_000)
        # TLS that only loses its connection reads on until the peer has ended, too.
        assert_that(transport.producerState, equal_to("stopped"))

    def test_endless_connection(self) -> None:
        """Nor for long; nor does a peer that says no good-bye, as TLS asks it to, keep it open."""
        for said in (b"\r\n\r\nx", b"\r\nContent-Length: 2\r\n\r\nok"):
            look = self.look()
            transport = self.connect()
            self.protocol.dataReceived(b"HTTP/1.1 200 OK" + said)
            self.successResultOf(look)
            self.reactor.advance(FAREWELL * TIMEOUT - 0.01)
            assert_that(transport.disconnected, equal_to(False))
            self.reactor.advance(0.01)
            self.reactor.advance(0)
            assert_that(transport.disconnected, equal_to(True))
            assert_that(self.reactor.getDelayedCalls(), equal_to([]))


class RunTests(SynchronousTestCase):
    """The check by a hook."""

    def setUp(self) -> None:
        self.hooks = Hooks()
        one = config(system(check=check("run", "healthy"), config={"interface": "eth0"}))
        found = {"ip": HOOKS | {"check": Hook("healthy", ("/hooks/healthy",))}}
        self.probes = Probes(one, Clock(), self.hooks, found)

    def test_call(self) -> None:
        """It is run for the system, with an empty argument in place of a data point."""
        look = self.probes.probe("ip")
        call = self.hooks.calls[0]
        assert_that(
            [call.event, call.system, call.datum, call.config, call.timeout, call.hook.name],
            equal_to(["check", "ip", "", '{"interface": "eth0"}', TIMEOUT, "healthy"]),
        )
        self.hooks.succeed("")
        assert_that(self.successResultOf(look), none())

    def test_fails(self) -> None:
        """Another exit status is a failure, for its own reason."""
        look = self.probes.probe("ip")
        self.hooks.fail("")
        error = self.failureResultOf(look, CheckFailed).value
        assert_that(str(error), contains_string("exit status 1"))

    def test_bug(self) -> None:
        """What is no failure of the hook stays what it is."""
        self.patch(self.hooks, "run", lambda call: fail(KeyError("a bug")))
        self.failureResultOf(self.probes.probe("ip"), KeyError)

    def test_cancelled(self) -> None:
        """To give it up ends the hook."""
        ended: list[Deferred[Any]] = []
        self.patch(self.hooks, "run", lambda call: Deferred(ended.append))
        look = self.probes.probe("ip")
        look.cancel()
        assert_that(ended, has_length(1))
        self.failureResultOf(look, CancelledError, HookFailed)


class Rounds(Clock):
    """A clock that, like a reactor, runs what is planned in one round of timers in the next."""

    def advance(self, amount: float) -> None:
        self.rightNow += amount
        for call in [call for call in self.calls if call.getTime() <= self.rightNow]:
            self.calls.remove(call)
            call.called = 1
            call.func(*call.args, **call.kw)


class DeadlineTests(SynchronousTestCase):
    """The time limit."""

    def setUp(self) -> None:
        self.clock = Rounds()

    def test_answered_meanwhile(self) -> None:
        """What arrived while the process stood still is read before it is judged."""
        deferred: Deferred[str] = Deferred()
        limited = within(self.clock, 1.0, deferred)
        self.clock.advance(8)
        deferred.callback("well")  # the sockets are read between two rounds of timers
        assert_that(self.successResultOf(limited), equal_to("well"))
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_other_failures(self) -> None:
        """What fails by itself keeps its reason."""
        limited = within(self.clock, 1.0, fail(DNSLookupError("no such host")))
        self.failureResultOf(limited, DNSLookupError)
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_never(self) -> None:
        """A limit far away is none."""
        deferred: Deferred[None] = Deferred()
        within(self.clock, math.inf, deferred)
        self.clock.advance(1e9)
        assert_that(deferred.called, equal_to(False))
