"""Tests for `flip.control.client`."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from threading import Thread
from unittest import SkipTest

from hamcrest import assert_that, calling, equal_to, raises
from twisted.trial.unittest import SynchronousTestCase

from flip.control import client
from flip.control.client import request
from flip.errors import ControlUnavailable, RequestRefused


class RequestTests(SynchronousTestCase):
    """The results and errors of `request`."""

    def setUp(self) -> None:
        self.directory = Path(mkdtemp())  # short, as a socket's path must be
        self.addCleanup(rmtree, self.directory)
        self.path = self.directory / "control"

    @contextmanager
    def server(self, *answers: bytes, stay: bool = False) -> Iterator[None]:
        """Run a server that sends these chunks in response to one request."""
        with socket.socket(socket.AF_UNIX) as listening:
            listening.bind(str(self.path))
            listening.listen()

            def serve() -> None:
                connection, _ = listening.accept()
                with connection:
                    connection.recv(65536)
                    for answer in answers:
                        connection.sendall(answer)
                    if stay:
                        connection.recv(1)

            thread = Thread(target=serve)
            thread.start()
            yield
            thread.join()

    def assert_unavailable(self, words: str, timeout: float = 5.0) -> None:
        call = calling(request).with_args(self.path, "status", timeout=timeout)
        assert_that(call, raises(ControlUnavailable, words))

    def test_fragmented_response_is_reassembled(self) -> None:
        with self.server(b'{"ok": true, ', b'"result": [1]}\n'):
            assert_that(request(self.path, "status"), equal_to([1]))

    def test_reports_of_progress_precede_the_result(self) -> None:
        reports = []
        chunks = b'{"progress": "one"}\n{"progr', b'ess": "two"}\n', b'{"ok": true, "result": 3}\n'
        with self.server(*chunks):
            result = request(self.path, "apply", on_progress=reports.append)
        assert_that((reports, result), equal_to((["one", "two"], 3)))

    def test_silence_is_reported_and_the_response_still_arrives(self) -> None:
        self.patch(client, "SILENCE", 0.01)
        listening = self.enterContext(socket.socket(socket.AF_UNIX))
        listening.bind(str(self.path))
        listening.listen()

        def respond() -> None:
            connection, _ = listening.accept()
            self.enterContext(connection).sendall(b'{"ok": true, "result": 3}\n')

        assert_that(request(self.path, "restart", on_silence=respond), equal_to(3))

    def test_reports_of_silence_do_not_extend_the_timeout(self) -> None:
        self.patch(client, "SILENCE", 0.01)
        with self.server(stay=True):
            call = calling(request).with_args(self.path, "restart", timeout=0.1, on_silence=list)
            assert_that(call, raises(ControlUnavailable, "No response"))

    def test_node_that_exits_after_a_report_is_unavailable(self) -> None:
        with self.server(b'{"progress": "one"}\n'):
            call = calling(request).with_args(self.path, "apply", on_progress=lambda text: None)
            assert_that(call, raises(ControlUnavailable, "exited"))

    def test_refusal_carries_the_message_of_the_node(self) -> None:
        with self.server(b'{"ok": false, "error": "Not today."}\n'):
            call = calling(request).with_args(self.path, "status")
            assert_that(call, raises(RequestRefused, "Not today"))

    def test_unknown_command_suggests_an_older_node(self) -> None:
        with self.server(b"""{"ok": false, "error": "Unknown command 'pause'."}\n"""):
            call = calling(request).with_args(self.path, "pause")
            assert_that(call, raises(RequestRefused, "old version"))

    def test_missing_socket_means_the_node_is_not_running(self) -> None:
        self.assert_unavailable("not running")

    def test_stale_socket_means_the_node_was_killed(self) -> None:
        with socket.socket(socket.AF_UNIX) as dead:
            dead.bind(str(self.path))
        self.assert_unavailable("was killed")

    def test_request_to_a_hung_node_times_out(self) -> None:
        with self.server(b'{"ok": tr', stay=True):
            self.assert_unavailable("within 0.05 s", timeout=0.05)

    def test_connection_that_ends_without_a_response_suggests_a_restart(self) -> None:
        with self.server(b""):
            self.assert_unavailable("exited or restarted")

    def test_foreign_response_is_reported_as_not_flip(self) -> None:
        for answer in (b"220 mail\n", b"[]\n", b"{}\n", b'{"ok": true}\n'):
            with self.server(answer):
                self.assert_unavailable("is not flip")
            self.path.unlink()

    def test_permission_error_names_the_user_to_run_as(self) -> None:
        if os.geteuid() == 0:
            raise SkipTest("root can connect to any socket")
        with socket.socket(socket.AF_UNIX) as listening:
            listening.bind(str(self.path))
            listening.listen()
            self.path.chmod(0)
            self.assert_unavailable("as the node's user")

    def test_overlong_socket_path_is_reported(self) -> None:
        self.path = self.directory / ("x" * 200)
        self.assert_unavailable("path too long")
