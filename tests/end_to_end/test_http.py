"""A real node that is read over HTTP, and told where while it runs."""

from __future__ import annotations

import json
import os
import socket
import subprocess
from http.client import HTTPConnection, HTTPResponse
from typing import Any
from unittest import mock

from hamcrest import assert_that, calling, empty, equal_to, has_item, has_items, not_none
from twisted.trial.unittest import SynchronousTestCase

from tests.end_to_end.alone import Alone
from tests.end_to_end.processes import BIN, LOOPBACK
from tests.matchers import has_entries, raises
from tests.ports import free_ports

COSTLY = ("twisted.web", "prometheus_client", "flip.web.site")
PATIENCE = 60.0  # seconds; also on a busy machine


class HttpTests(SynchronousTestCase):
    """One node, from `flip reload` to what a program reads."""

    def setUp(self) -> None:
        self.node = Alone("p1")
        self.addCleanup(self.node.close)

    def reload(self, http: dict[str, Any] | None) -> None:
        """Have it go by another setting."""
        self.node.configuration.pop("http", None)
        if http is not None:
            self.node.configuration["http"] = http
        self.node.path.write_text(json.dumps(self.node.configuration))
        words = [str(BIN / "flip"), "reload", "-c", str(self.node.path)]
        done = subprocess.run(words, capture_output=True, text=True)
        assert_that((done.returncode, done.stderr), equal_to((0, "")))

    def get(self, port: int, path: str, **headers: str) -> HTTPResponse:
        """The beginning of an answer."""
        connection = HTTPConnection(LOOPBACK, port, timeout=PATIENCE)
        self.addCleanup(connection.close)
        connection.request("GET", path, headers=headers)
        return connection.getresponse()

    def test_costs_nothing(self) -> None:
        """What it takes is not imported while nobody asked for it, whatever else the node does."""
        with mock.patch.dict(os.environ, PYTHONPROFILEIMPORTTIME="1"):
            self.node.start("-n")
        self.node.serve()
        assert_that(self.node.status(), not_none())
        assert_that(self.imported(), has_item("flip.web.service"))
        assert_that(self.imported() & {*COSTLY}, empty())
        self.reload({"listen": f"{LOOPBACK}:{free_ports(LOOPBACK, 1)[0]}"})
        assert_that(self.imported(), has_items(*COSTLY))

    def imported(self) -> set[str]:
        """All modules that the node has imported by now."""
        lines = self.node.log.read_text(errors="replace").splitlines()
        return {
            line.rpartition("|")[2].strip() for line in lines if line.startswith("import time:")
        }

    def test_life(self) -> None:
        """It is opened, moved and closed by `flip reload`; who follows hears of it at once."""
        first, second = free_ports(LOOPBACK, 2)
        self.node.start("-n")
        self.node.serve()
        self.reload({"listen": f"{LOOPBACK}:{first}"})
        status = json.loads(self.get(first, "/v1/status").read())
        assert_that(status["systems"]["s"], has_entries(held=["p1"]))
        stream = self.get(first, "/v1/events?after=0", Accept="text/event-stream")
        told = iter(stream.readline, b"")
        assert_that(any(b"configuration changed: " in line for line in told))
        self.reload({"listen": f"{LOOPBACK}:{second}"})
        assert_that(calling(self.get).with_args(first, "/"), raises(ConnectionRefusedError))
        assert_that(self.get(second, "/v1/ready").status, equal_to(200))
        self.reload(None)
        assert_that(calling(self.get).with_args(second, "/"), raises(ConnectionRefusedError))

    def test_wildcard_on_the_same_port(self):
        """A reload widens and narrows the address; a refused one leaves the listener working."""
        [port] = free_ports("0.0.0.0", 1)
        self.node.configuration["http"] = {"listen": f"{LOOPBACK}:{port}"}
        self.node.start("-n")
        self.node.serve()
        wildcard, second = {"listen": f"0.0.0.0:{port}"}, ("127.0.0.2", port)
        with socket.create_server(second):
            assert_that(calling(self.reload).with_args(wildcard), raises(AssertionError, "in use"))
        assert_that(self.get(port, "/v1/status").status, equal_to(200))
        self.reload(wildcard)
        socket.create_connection(second).close()
        self.reload({"listen": f"{LOOPBACK}:{port}"})
        self.assertRaises(ConnectionRefusedError, socket.create_connection, second)
        assert_that(json.load(self.get(port, "/v1/status"))["alarms"], empty())
