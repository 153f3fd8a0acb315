"""Tests for `flip drain` and `flip undrain`."""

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


class DrainTests(CommandCase):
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
            listening.close()
            with connection:
                self.requests.append(json.loads(connection.recv(1000)))
                connection.sendall(json.dumps(answer).encode() + b"\n")

        thread = Thread(target=serve)
        thread.start()
        self.addCleanup(thread.join)

    def test_request_without_a_system_covers_all_systems(self) -> None:
        for command in ("drain", "undrain"):
            self.requests.clear()
            self.answer({"ok": True, "result": True})
            assert_that(self.flip(command, "--socket", str(self.socket)), equal_to(0))
            assert_that(self.requests, equal_to([{"command": command}]))
            assert_that(self.out.getvalue(), contains_string("flip status"))
            self.socket.unlink()

    def test_change_that_was_not_persisted_fails_with_a_warning(self) -> None:
        self.answer({"ok": True, "result": False})
        assert_that(self.flip("drain", "--socket", str(self.socket)), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("a restart may undo this change"))

    def test_named_system_is_sent_to_the_configured_node(self) -> None:
        self.description["control"] = str(self.socket)
        for command in ("drain", "undrain"):
            self.requests.clear()
            self.answer({"ok": True, "result": True})
            assert_that(self.flip(command, "-c", self.write(), "ip"), equal_to(0))
            assert_that(self.requests, equal_to([{"command": command, "system": "ip"}]))
            self.socket.unlink()

    def test_refusal_by_the_node_is_printed(self) -> None:
        self.answer({"ok": False, "error": "This node has no system 'x', only: ip."})
        assert_that(self.flip("drain", "--socket", str(self.socket), "x"), equal_to(1))
        expected = "flip drain: This node has no system 'x',"
        assert_that(self.err.getvalue(), contains_string(expected))
        assert_that(self.out.getvalue(), equal_to(""))
