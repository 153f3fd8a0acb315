"""Tests for the health check probes, mostly over in-memory transports."""

from __future__ import annotations

import math
import socket
from dataclasses import replace
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, none
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred, fail
from twisted.internet.error import ConnectionDone, ConnectionLost, DNSLookupError
from twisted.internet.protocol import Factory
from twisted.internet.task import Clock
from twisted.protocols.policies import WrappingFactory
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase, TestCase
from twisted.web.resource import Resource
from twisted.web.server import Site

from flip.config import Check
from flip.config.hosts import INVALID_HOST
from flip.config.values import VERIFY_NAME
from flip.errors import CheckFailed, CheckTimedOut, HookFailed, NoReaction
from flip.process.programs.call import Hook
from flip.reconciler.checks.http import LIFETIME, LONGEST_BODY, HttpProbe
from flip.reconciler.checks.probes import Probes
from flip.reconciler.checks.tcp import HALF_CLOSE_DELAY, LONGEST_ANSWER, TcpProbe, quiet, within
from tests.support.configuration import config, system
from tests.support.lazy_imports import replaced_module
from tests.unit.reconciler.checks.case import TIMEOUT, ProbeCase, check
from tests.unit.reconciler.fakes import HOOKS, Hooks

EXPECTED = 'expected the string in "expect"'


class DisclosureTests(ProbeCase):
    """What the failure of a check says about its settings."""

    def test_invalid_host_is_an_ordinary_failure(self) -> None:
        for host in ("my_db", "127.0.0,1", "*", "a..b", "-a", "a" * 64, "xn--a"):
            for probe in (check("tcp", f"{host}:81"), check("http", f"http://{host}:81/")):
                assert_that(self.failure_of(probe), equal_to(f"{probe.target}: {INVALID_HOST}"))

    def test_password_before_the_host_is_hidden(self) -> None:
        reason = self.failure_of(check("tcp", "Zq81@127.0.0.1:81"))
        assert_that(reason, equal_to(f"(hidden): {INVALID_HOST}"))

    def test_password_that_is_taken_for_the_host_is_hidden(self) -> None:
        reason = self.failure_of(check("http", "http://Zq81/x@127.0.0.1/"))
        assert_that(reason, equal_to("http://...: DNS lookup failed"))

    def test_answer_of_a_standby_is_hidden(self) -> None:
        reason = self.failure_of(check("tcp", "127.0.0.1:81", answer=b"+OK", standby=b"-ERR"))
        assert_that(reason, equal_to('127.0.0.1:81: received the string in "standby"'))

    def test_echo_of_the_request_is_hidden(self) -> None:
        reason = self.failure_of(check("tcp", "127.0.0.1:81", send=b"AUHT Zq8", answer=b"+OK"))
        assert_that(reason, contains_string('"-ERR unknown command ... ..."'))


class TcpTests(ProbeCase):
    """The check by TCP."""

    def run_probe(self, target: str = "127.0.0.1:5432") -> Deferred[None]:
        return TcpProbe(self.reactor, check("tcp", target)).look()

    def test_connection_is_half_closed_without_data_and_any_response_passes(self) -> None:
        result = self.run_probe()
        transport = self.connect()
        assert_that(transport.ended, equal_to(False))  # a proxy is still connecting to its backend
        self.reactor.advance(HALF_CLOSE_DELAY)
        assert_that([transport.value(), transport.ended], equal_to([b"", True]))
        self.protocol.dataReceived(b"220")
        assert_that(self.successResultOf(result), none())
        assert_that(transport.disconnecting, equal_to(True))
        assert_that(self.reactor.getDelayedCalls(), equal_to([]))

    def test_short_timeout_leaves_time_for_a_reaction(self) -> None:
        TcpProbe(self.reactor, replace(check("tcp", "127.0.0.1:80"), timeout=0.05)).look()
        transport = self.connect()
        self.reactor.advance(0.01)
        assert_that(transport.ended, equal_to(True))

    def test_greeting_ends_the_probe_before_the_half_close(self) -> None:
        result = self.run_probe()
        self.connect()
        self.protocol.dataReceived(b"220")
        assert_that(self.successResultOf(result), none())
        assert_that(self.reactor.getDelayedCalls(), equal_to([]))

    def test_close_and_reset_are_reactions(self) -> None:
        for reason in (ConnectionDone, ConnectionLost):
            result = self.run_probe()
            self.connect()
            self.protocol.connectionLost(Failure(reason()))
            assert_that(self.successResultOf(result), none())

    def test_silence_is_told_from_a_connection_that_is_not_accepted(self) -> None:
        for is_accepted, error in ((True, NoReaction), (False, CheckTimedOut)):
            result = self.run_probe()
            if is_accepted:
                self.connect()
            self.reactor.pump([TIMEOUT, 0])
            assert_that(self.failureResultOf(result).type, equal_to(error))

    def test_silence_until_the_limit_of_a_single_probe_is_no_failure_to_connect(self) -> None:
        result = self.run_probe().addTimeout(TIMEOUT / 2, self.reactor)
        self.connect()
        self.reactor.advance(TIMEOUT / 2)
        self.failureResultOf(result, NoReaction)

    def test_role_check_and_verify_only_connect(self) -> None:
        for settings in ({"role": True}, {"name": VERIFY_NAME}):
            result = TcpProbe(self.reactor, check("tcp", "127.0.0.1:80", **settings)).look()
            transport = self.connect()
            assert_that(self.successResultOf(result), none())
            assert_that(transport.disconnecting, equal_to(True))

    def test_probe_logs_nothing(self) -> None:
        """A check may run every second."""
        self.run_probe().addErrback(lambda failure: None)
        assert_that(self.logged(), empty())

    def test_refused_connection_fails_with_the_os_error(self) -> None:
        result = self.run_probe()
        self.refuse()
        assert_that(self.reason(result), equal_to("127.0.0.1:5432: Connection refused"))

    def test_pending_connection_times_out(self) -> None:
        result = self.run_probe()
        self.reactor.advance(TIMEOUT)
        self.reactor.advance(0)
        assert_that(self.reason(result), equal_to("127.0.0.1:5432: no response within 0.5 s"))

    def test_bracketed_ipv6_target_is_parsed(self) -> None:
        self.run_probe("[::1]:5432")
        assert_that(self.reactor.tcpClients[0][:2], equal_to(("::1", 5432)))

    def test_cancellation_leaves_no_timer(self) -> None:
        result = self.run_probe()
        result.cancel()
        self.failureResultOf(result)
        assert_that(self.reactor.getDelayedCalls(), equal_to([]))


class AnswerTests(ProbeCase):
    """The TCP check that expects a response."""

    def run_probe(self, send: bytes = b"", answer: bytes = b"") -> Deferred[None]:
        result = TcpProbe(self.reactor, check("tcp", "[::1]:25", send=send, answer=answer)).look()
        self.transport = self.connect()
        self.assertNoResult(result)
        return result

    def hang_up(self, reason: type[Exception] = ConnectionDone) -> None:
        self.protocol.connectionLost(Failure(reason()))

    def test_expected_greeting_may_arrive_in_pieces(self) -> None:
        result = self.run_probe(answer=b"220 ")
        self.protocol.dataReceived(b"\r\n22")
        self.assertNoResult(result)
        self.protocol.dataReceived(b"0 mail\r\n")
        assert_that(self.successResultOf(result), none())
        assert_that(self.transport.value(), equal_to(b""))
        assert_that([self.transport.disconnecting, self.transport.ended], equal_to([True, False]))
        assert_that(self.reactor.getDelayedCalls(), equal_to([]))

    def test_request_is_sent_and_the_expected_response_succeeds(self) -> None:
        result = self.run_probe(b"PING\r\n", b"+PONG")
        assert_that(self.transport.value(), equal_to(b"PING\r\n"))
        self.protocol.dataReceived(b"+PONG\r\n")
        assert_that(self.successResultOf(result), none())

    def test_any_response_to_a_request_succeeds_but_a_close_fails(self) -> None:
        result = self.run_probe(b"?\n")
        self.protocol.dataReceived(b"!")
        assert_that(self.successResultOf(result), none())
        result = self.run_probe(b"?\n")
        self.hang_up()
        assert_that(self.reason(result), equal_to("[::1]:25: connection closed without a response"))

    def test_data_or_a_clean_close_after_half_close_succeeds(self) -> None:
        for respond in (lambda: self.protocol.dataReceived(b"\0"), self.hang_up):
            result = self.run_probe()
            self.reactor.advance(HALF_CLOSE_DELAY)
            assert_that(self.transport.ended, equal_to(True))
            respond()
            assert_that(self.successResultOf(result), none())
        result = self.run_probe()
        self.hang_up(ConnectionLost)  # kernels and proxies without a service do this
        assert_that(self.reason(result), equal_to("[::1]:25: connection closed without a response"))

    def test_unexpected_response_is_quoted_in_the_failure(self) -> None:
        result = self.run_probe(answer=b"220 ")
        self.protocol.dataReceived(b"554 go away\r\n")
        self.hang_up()
        expected = f'[::1]:25: connection closed after "554 go away\\r\\n", {EXPECTED}'
        assert_that(self.reason(result), equal_to(expected))

    def test_oversized_response_fails_and_closes_the_connection(self) -> None:
        result = self.run_probe(answer=b"220 ")
        for _ in range(LONGEST_ANSWER // 1000 + 1):
            self.protocol.dataReceived(b"x" * 1000)
        self.protocol.dataReceived(b"220 ")
        expected = f'[::1]:25: received "{"x" * 60}..." and more, {EXPECTED}'
        assert_that(self.reason(result), equal_to(expected))
        assert_that(self.transport.disconnecting, equal_to(True))

    def test_slow_response_times_out_and_aborts_the_connection(self) -> None:
        result = self.run_probe(answer=b"220 ")
        self.protocol.dataReceived(b"2")
        self.reactor.advance(TIMEOUT)
        self.reactor.advance(0)
        assert_that(self.reason(result), equal_to('[::1]:25: received only "2" within 0.5 s'))
        assert_that(self.transport.disconnected, equal_to(True))
        self.hang_up()


class HangingTests(TestCase):
    """Real services on loopback, running or hung."""

    def run_probe(self, port: int, timeout: float, **payload: bytes) -> Deferred[None]:
        settings = Check("tcp", f"127.0.0.1:{port}", 200, 1.0, timeout, 2, 3, **payload)
        return TcpProbe(reactor, settings).look()

    async def test_hung_service_is_detected(self) -> None:
        """The kernel accepts connections on its behalf."""
        with socket.create_server(("127.0.0.1", 0)) as stuck:
            port = stuck.getsockname()[1]
            for payload in ({}, {"answer": b""}, {"send": b"PING\r\n", "answer": b""}):
                with self.assertRaises(CheckFailed):
                    await self.run_probe(port, 0.1, **payload)

    async def test_running_web_server_passes_with_or_without_a_request(self) -> None:
        port = reactor.listenTCP(0, Site(Resource()), interface="127.0.0.1")
        self.addCleanup(port.stopListening)
        await self.run_probe(port.getHost().port, 60, answer=b"")
        await self.run_probe(port.getHost().port, 60, send=b"?\r\n\r\n", answer=b"HTTP/1.")


class HttpTests(ProbeCase):
    """The check by HTTP."""

    def run_probe(self, expect: int = 200) -> Deferred[None]:
        target = "http://127.0.0.1:8080/health?a=b"
        return HttpProbe(self.reactor, check("http", target, expect)).look()

    def answer(self, status: bytes, body: bytes = b"ok") -> None:
        length = str(len(body)).encode()
        self.protocol.dataReceived(
            b"HTTP/1.1 " + status + b"\r\nContent-Length: " + length + b"\r\n\r\n" + body
        )

    def test_expected_status_succeeds(self) -> None:
        result = self.run_probe()
        transport = self.connect()
        assert_that(transport.value().decode(), contains_string("GET /health?a=b HTTP/1.1"))
        self.answer(b"200 OK")
        assert_that(self.successResultOf(result), none())
        assert_that(transport.disconnecting, equal_to(True))

    def test_probe_logs_nothing(self) -> None:
        self.run_probe().addErrback(lambda failure: None)
        assert_that(self.logged(), empty())

    def test_url_with_a_query_and_no_path_requests_the_root(self):
        HttpProbe(self.reactor, check("http", "http://127.0.0.1:8080?a=/b#c", 200)).look()
        assert_that(self.connect().value().decode(), contains_string("GET /?a=/b HTTP/1.1"))

    def test_broken_tls_library_fails_the_check_and_is_logged_once(self) -> None:
        probe = HttpProbe(self.reactor, check("http", "https://127.0.0.1/"))
        with replaced_module("flip.reconciler.checks.tls"):
            for _ in range(2):
                failure = self.failureResultOf(probe.look(), CheckFailed)
                assert_that(str(failure.value), contains_string("'flip restart'"))
        assert_that(self.flushLoggedErrors(), has_length(1))

    def test_factory_wrapped_by_tls_is_also_silenced(self) -> None:
        inner = Factory()
        quiet(WrappingFactory(inner))
        assert_that(inner.noisy, equal_to(False))

    def test_other_status_fails_and_redirects_are_not_followed(self) -> None:
        for status in (b"503 Service Unavailable", b"302 Found\r\nLocation: http://other/"):
            result = self.run_probe()
            self.connect()
            self.answer(status)
            assert_that(
                self.reason(result),
                contains_string(f"returned status {int(status[:3])}, expected 200"),
            )
        assert_that(self.reactor.tcpClients, has_length(2))

    def test_expected_status_is_configurable(self) -> None:
        result = self.run_probe(expect=401)
        self.connect()
        self.answer(b"401 Unauthorized")
        assert_that(self.successResultOf(result), none())

    def test_refused_connection_fails(self) -> None:
        result = self.run_probe()
        self.refuse()
        assert_that(self.reason(result), contains_string("Connection refused"))

    def test_missing_or_partial_response_times_out(self) -> None:
        for payload in (b"", b"HTTP/1.1 200 OK\r\nContent-"):
            result = self.run_probe()
            self.connect()
            self.protocol.dataReceived(payload)
            self.reactor.advance(TIMEOUT)
            self.reactor.advance(0)
            assert_that(self.reason(result), contains_string("no response within 0.5 s"))

    def test_long_header_passes_in_one_piece_or_in_many(self) -> None:
        response = b"HTTP/1.1 200 OK\r\nA: " + b"x" * 200_000 + b"\r\n\r\n"
        for size in (len(response), 1000):
            result = self.run_probe()
            self.connect()
            for start in range(0, len(response), size):
                self.protocol.dataReceived(response[start : start + size])
            self.successResultOf(result)

    def test_non_http_response_fails(self) -> None:
        result = self.run_probe()
        self.connect()
        self.protocol.dataReceived(b"SSH-2.0-OpenSSH_9.2\r\n\r\n")
        self.protocol.connectionLost(Failure(ConnectionDone()))
        assert_that(self.reason(result), contains_string("http://127.0.0.1:8080/...: "))

    def test_failure_omits_the_path_and_query(self) -> None:
        """A failure names neither path nor query, even if the service echoes the request."""
        for response, reason in (
            (b"HTTP/1.1 403 Forbidden", "returned status 403, expected 200"),
            (b"GET /health?a=b HTTP/1.1", "the response is not valid HTTP"),
            (b"HTTP/1.1 200 OK\r\nContent-Length: /health?a=b", "the response is not valid HTTP"),
        ):
            result = self.run_probe()
            self.connect()
            self.protocol.dataReceived(response + b"\r\n\r\n")
            assert_that(self.reason(result), equal_to(f"http://127.0.0.1:8080/...: {reason}"))

    def test_connection_closed_without_a_response_is_reported_as_such(self) -> None:
        result = self.run_probe()
        self.connect()
        self.protocol.connectionLost(Failure(ConnectionDone()))
        assert_that(self.reason(result), contains_string("closed cleanly"))

    def test_endless_body_is_read_only_up_to_a_limit(self) -> None:
        result = self.run_probe()
        transport = self.connect()
        self.protocol.dataReceived(b"HTTP/1.1 200 OK\r\n\r\n")
        assert_that(self.successResultOf(result), none())
        for _ in range(LONGEST_BODY // 10_000 + 1):
            assert_that(transport.producerState, equal_to("producing"))
            self.protocol.dataReceived(b"x" * 10_000)
        # After a mere loseConnection, TLS would keep reading until the peer closes.
        assert_that(transport.producerState, equal_to("stopped"))

    def test_lingering_connection_is_aborted_after_a_delay(self) -> None:
        """This covers a slow body, and a peer that does not complete the TLS shutdown."""
        for payload in (b"\r\n\r\nx", b"\r\nContent-Length: 2\r\n\r\nok"):
            result = self.run_probe()
            transport = self.connect()
            self.protocol.dataReceived(b"HTTP/1.1 200 OK" + payload)
            self.successResultOf(result)
            self.reactor.advance(LIFETIME * TIMEOUT - 0.01)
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
        self.clock = Clock()
        self.probes = Probes(one, self.clock, self.hooks, found)

    def test_hook_is_called_with_an_empty_data_point(self) -> None:
        result = self.probes.probe("ip")
        call = self.hooks.calls[0]
        assert_that(
            [call.event, call.system, call.datum, call.config, call.timeout, call.hook.name],
            equal_to(["check", "ip", "", '{"interface": "eth0"}', TIMEOUT, "healthy"]),
        )
        self.hooks.succeed("")
        assert_that(self.successResultOf(result), none())

    def test_nonzero_exit_status_fails_the_check(self) -> None:
        result = self.probes.probe("ip")
        self.hooks.fail("")
        error = self.failureResultOf(result, CheckFailed).value
        assert_that(str(error), contains_string("exit status 1"))

    def test_hook_that_is_killed_at_its_deadline_has_timed_out(self) -> None:
        running = Deferred()
        self.patch(self.hooks, "run", lambda call: running)
        result = self.probes.probe("ip")
        self.clock.advance(TIMEOUT)
        running.errback(HookFailed("killed"))
        self.failureResultOf(result, CheckTimedOut)

    def test_unexpected_error_is_passed_on_unchanged(self) -> None:
        self.patch(self.hooks, "run", lambda call: fail(KeyError("a bug")))
        self.failureResultOf(self.probes.probe("ip"), KeyError)

    def test_cancellation_cancels_the_hook(self) -> None:
        ended: list[Deferred[Any]] = []
        self.patch(self.hooks, "run", lambda call: Deferred(ended.append))
        result = self.probes.probe("ip")
        result.cancel()
        assert_that(ended, has_length(1))
        self.failureResultOf(result, CancelledError, HookFailed)


class IterationClock(Clock):
    """A clock that, like a reactor, defers timers scheduled in one iteration to the next."""

    def advance(self, amount: float) -> None:
        self.rightNow += amount
        for call in [call for call in self.calls if call.getTime() <= self.rightNow]:
            self.calls.remove(call)
            call.called = 1
            call.func(*call.args, **call.kw)


class DeadlineTests(SynchronousTestCase):
    """The time limit."""

    def setUp(self) -> None:
        self.clock = IterationClock()

    def test_result_that_arrived_during_a_stall_beats_the_timeout(self) -> None:
        deferred: Deferred[str] = Deferred()
        limited = within(self.clock, 1.0, deferred)
        self.clock.advance(8)
        deferred.callback("well")  # sockets are read between iterations
        assert_that(self.successResultOf(limited), equal_to("well"))
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_failure_is_passed_on_and_cancels_the_timer(self) -> None:
        limited = within(self.clock, 1.0, fail(DNSLookupError("no such host")))
        self.failureResultOf(limited, DNSLookupError)
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_infinite_limit_never_expires(self) -> None:
        deferred: Deferred[None] = Deferred()
        within(self.clock, math.inf, deferred)
        self.clock.advance(1e9)
        assert_that(deferred.called, equal_to(False))
