"""Tests for `flip retry`."""

from __future__ import annotations

import json
import socket
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from threading import Thread
from typing import Any

from hamcrest import assert_that, contains_string, equal_to

from tests.unit.cli.case import CommandCase


class RetryTests(CommandCase):
    """The command sends a request to the running node."""

    def setUp(self) -> None:
        super().setUp()
        directory = Path(mkdtemp())  # socket paths are limited in length
        self.addCleanup(rmtree, directory)
        self.socket = directory / "control"
        self.requests: list[Any] = []

    def answer(self, answer: dict[str, Any]) -> None:
        """Serve one request with this answer."""
        listening = socket.socket(socket.AF_UNIX)
        self.addCleanup(listening.close)
        listening.bind(str(self.socket))
        listening.listen()

        def serve() -> None:
            connection, _ = listening.accept()
            with connection:
                self.requests.append(json.loads(connection.recv(1000)))
                connection.sendall(json.dumps(answer).encode() + b"\n")

        thread = Thread(target=serve)
        thread.start()
        self.addCleanup(thread.join)

    def test_request_without_a_system_covers_all_systems(self) -> None:
        self.answer({"ok": True, "result": None})
        assert_that(self.flip("retry", "--socket", str(self.socket)), equal_to(0))
        assert_that(self.requests, equal_to([{"command": "retry"}]))
        assert_that(self.out.getvalue(), contains_string("flip status"))

    def test_named_system_is_sent_to_the_configured_node(self) -> None:
        self.description["control"] = str(self.socket)
        self.answer({"ok": True, "result": None})
        assert_that(self.flip("retry", "-c", self.write(), "ip"), equal_to(0))
        assert_that(self.requests, equal_to([{"command": "retry", "system": "ip"}]))

    def test_refusal_by_the_node_is_printed(self) -> None:
        self.answer({"ok": False, "error": "This node has no system 'x', only: ip."})
        assert_that(self.flip("retry", "--socket", str(self.socket), "x"), equal_to(1))
        expected = "flip retry: This node has no system 'x',"
        assert_that(self.err.getvalue(), contains_string(expected))
        assert_that(self.out.getvalue(), equal_to(""))

    def test_stopped_node_is_reported_and_exits_1(self) -> None:
        assert_that(self.flip("retry", "--socket", str(self.socket)), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("the node is not running"))

    def test_unidentified_node_exits_2_and_suggests_the_config_option(self) -> None:
        assert_that(self.flip("retry"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("-c FILE"))
