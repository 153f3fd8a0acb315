"""Tests for `flip.control.server`."""

from __future__ import annotations

import json
import socket
import stat
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from typing import Any

from hamcrest import assert_that, calling, contains_string, equal_to
from twisted.internet import reactor
from twisted.internet.defer import Deferred, inlineCallbacks
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SynchronousTestCase, TestCase

from flip.control.client import request
from flip.control.server import (
    CLIENT_TIMEOUT,
    MAX_CONNECTIONS,
    ControlFactory,
    ControlProtocol,
    ControlService,
)
from flip.errors import CannotListen, FlipError
from tests.support.matchers import raises

LONG = b"x" * (ControlProtocol.MAX_LENGTH + 1)


class ExpectedError(FlipError):
    """The command failed."""


class ControlProtocolTests(SynchronousTestCase):
    """One connection, in memory."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.slow: Deferred[Any] = Deferred()
        self.asked: list[Any] = []
        empty: dict[str, object] = {}
        commands = {
            "echo": lambda arguments: dict(arguments),
            "slow": lambda arguments: self.slow,
            "fail": self.raise_expected,
            "broken": lambda arguments: empty["nothing"],
            "odd": lambda arguments: object(),
            "count": self.asked.append,
        }
        self.factory = ControlFactory(commands, self.clock)
        self.connection, self.transport = self.connect()

    def raise_expected(self, arguments: Any) -> None:
        raise ExpectedError("Since noon.")

    def connect(self) -> tuple[ControlProtocol, StringTransport]:
        connection = self.factory.buildProtocol(None)
        assert isinstance(connection, ControlProtocol)
        transport = StringTransport()
        connection.makeConnection(transport)
        return connection, transport

    def answer(self) -> Any:
        lines = self.transport.value().split(b"\n")
        assert_that([len(lines), lines[-1]], equal_to([2, b""]))
        return json.loads(lines[0])

    def assert_refused(self, line: bytes, *words: str) -> None:
        self.connection.dataReceived(line)
        answer = self.answer()
        assert_that(answer["ok"], equal_to(False))
        for word in words:
            assert_that(answer["error"], contains_string(word))

    def test_command_gets_its_arguments_and_its_result_is_returned(self) -> None:
        self.connection.dataReceived(b'{"command": "echo", "word": "ein"}\n')
        assert_that(self.answer(), equal_to({"ok": True, "result": {"word": "ein"}}))
        assert_that(self.transport.disconnecting, equal_to(True))

    def test_request_may_arrive_in_fragments(self) -> None:
        for byte in b'{"command": "echo"}\n':
            assert_that(self.transport.value(), equal_to(b""))
            self.connection.dataReceived(bytes([byte]))
        assert_that(self.answer()["result"], equal_to({}))

    def test_deferred_result_has_no_time_limit(self) -> None:
        self.connection.dataReceived(b'{"command": "slow"}\n')
        self.clock.advance(10 * CLIENT_TIMEOUT)
        assert_that(self.transport.value(), equal_to(b""))
        self.slow.callback([1])
        assert_that(self.answer()["result"], equal_to([1]))

    def test_result_for_a_disconnected_client_is_dropped(self) -> None:
        self.connection.dataReceived(b'{"command": "slow"}\n')
        self.connection.connectionLost()
        self.slow.callback([1])
        assert_that(self.transport.value(), equal_to(b""))
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_flip_error_is_sent_to_the_client(self) -> None:
        self.assert_refused(b'{"command": "fail"}\n', "The command failed. Since noon.")

    def test_unexpected_exception_is_logged_and_hidden_from_the_client(self) -> None:
        self.assert_refused(b'{"command": "broken"}\n', "internal error; see the node's log")
        (failure,) = self.flushLoggedErrors(KeyError)
        assert_that(failure.getTraceback(), contains_string("nothing"))

    def test_unexpected_deferred_failure_is_logged(self) -> None:
        self.connection.dataReceived(b'{"command": "slow"}\n')
        self.slow.errback(ZeroDivisionError())
        assert_that(self.answer()["ok"], equal_to(False))
        assert_that(self.flushLoggedErrors(ZeroDivisionError)[0].value.args, equal_to(()))

    def test_unserializable_result_is_an_internal_error(self) -> None:
        self.assert_refused(b'{"command": "odd"}\n', "internal error")
        assert_that(len(self.flushLoggedErrors(TypeError)), equal_to(1))

    def test_malformed_request_gets_an_explanatory_error(self) -> None:
        for line, word in {
            b"status\n": "Invalid JSON",
            b"\xff\n": "Invalid JSON",
            b"[" * 60_000 + b"\n": "Invalid JSON",
            b"[]\n": "Expected an object",
            b"{}\n": "Unknown command None",
            b'{"command": []}\n': "Unknown command []",
            b'{"command": "statsu"}\n': "Valid commands: broken, count, echo",
            LONG: "size limit",
            b'"' + LONG + b'"\n': "size limit",
        }.items():
            self.connection, self.transport = self.connect()
            self.assert_refused(line, word)
            assert_that(self.transport.disconnecting, equal_to(True))

    def test_further_requests_on_a_connection_are_ignored(self) -> None:
        self.connection.dataReceived(b'{"command": "slow"}\n')
        self.connection.dataReceived(b'{"command": "count"}\n' * 3)
        assert_that(self.asked, equal_to([]))
        self.connection.dataReceived(LONG)
        assert_that(self.transport.disconnected, equal_to(True))

    def test_client_that_sends_nothing_is_disconnected(self) -> None:
        self.clock.advance(CLIENT_TIMEOUT)
        assert_that(self.transport.disconnected, equal_to(True))

    def test_client_that_does_not_read_is_disconnected(self) -> None:
        self.connection.dataReceived(b'{"command": "echo"}\n')
        assert_that(self.transport.disconnected, equal_to(False))
        self.clock.advance(CLIENT_TIMEOUT)
        assert_that(self.transport.disconnected, equal_to(True))

    def test_connection_limit_is_enforced_until_one_closes(self) -> None:
        for _ in range(MAX_CONNECTIONS - 1):
            self.connect()
        assert_that(self.factory.buildProtocol(None), equal_to(None))
        self.connection.connectionLost()
        self.connect()


class ControlServiceTests(TestCase):
    """Real sockets."""

    def setUp(self) -> None:
        # Not trial's own directory: a socket's path must be short.
        self.directory = Path(mkdtemp())
        self.path = self.directory / "run" / "control"
        self.addCleanup(rmtree, self.directory)

    def service(self, path: Path | None = None) -> ControlService:
        return ControlService(reactor, path or self.path, {"echo": dict})

    def start(self) -> ControlService:
        service = self.service()
        service.startService()
        self.addCleanup(service.stopService)
        return service

    @inlineCallbacks
    def test_socket_is_private_serves_requests_and_is_removed_on_stop(self) -> Any:
        service = self.start()
        assert_that(stat.S_IMODE(self.path.stat().st_mode), equal_to(0o600))
        assert_that(stat.S_IMODE(self.path.parent.stat().st_mode), equal_to(0o700))
        answer = yield deferToThread(request, self.path, "echo", word="x" * 30_000)
        assert_that(answer, equal_to({"word": "x" * 30_000}))
        yield service.stopService()
        assert_that(self.path.exists(), equal_to(False))

    @inlineCallbacks
    def test_stale_socket_is_replaced(self) -> Any:
        self.path.parent.mkdir()
        with socket.socket(socket.AF_UNIX) as dead:
            dead.bind(str(self.path))
        self.start()
        assert_that((yield deferToThread(request, self.path, "echo")), equal_to({}))

    def test_socket_of_a_running_node_is_not_replaced(self) -> None:
        self.start()
        assert_that(calling(self.service().startService), raises(CannotListen, "already running"))
        assert_that(self.path.exists(), equal_to(True))

    def test_regular_file_at_the_socket_path_is_left_alone(self) -> None:
        self.path.parent.mkdir()
        self.path.write_text("mine")
        assert_that(calling(self.service().startService), raises(CannotListen, "not a socket"))
        assert_that(self.path.read_text(), equal_to("mine"))

    def test_unusable_socket_path_is_reported_with_a_remedy(self) -> None:
        (self.directory / "file").touch()
        for path in (self.directory / ("x" * 200), self.directory / "file" / "control"):
            assert_that(
                calling(self.service(path).startService),
                raises(CannotListen, 'Set "control" in the configuration'),
            )

    @inlineCallbacks
    def test_stop_succeeds_after_the_socket_was_removed(self) -> Any:
        service = self.start()
        self.path.unlink()
        assert_that((yield service.stopService()), equal_to(None))
