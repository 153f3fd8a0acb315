"""The HTTP API of a real node, reconfigured while the node runs."""

from __future__ import annotations

import json
import os
import socket
from http.client import HTTPConnection, HTTPResponse
from typing import Any
from unittest import mock

from hamcrest import assert_that, calling, empty, equal_to, has_item, has_items, not_none
from twisted.trial.unittest import SynchronousTestCase

from tests.real.end_to_end.cluster import LOOPBACK
from tests.real.end_to_end.single_node import ID, SingleNode
from tests.support.marks import first_tier
from tests.support.matchers import has_entries, raises
from tests.support.ports import free_ports

MARKS = [first_tier]

WEB_MODULES = ("twisted.web", "prometheus_client", "flip.control.web.site")
TIMEOUT = 60.0  # seconds, even on a busy machine


class HttpTests(SynchronousTestCase):
    """One node, from `flip reload` to the client's response."""

    def setUp(self) -> None:
        self.node = SingleNode("p1")
        self.addCleanup(self.node.close)

    def reload(self, http: dict[str, Any] | None) -> None:
        """Reload the node with a different `http` setting."""
        self.node.configuration.pop("http", None)
        if http is not None:
            self.node.configuration["http"] = http
        done = self.node.flip("reload", "-c", str(self.node.write()))
        assert_that((done.returncode, done.stderr), equal_to((0, "")))

    def get(self, port: int, path: str, **headers: str) -> HTTPResponse:
        """Send a request and return the response, with its body unread."""
        connection = HTTPConnection(LOOPBACK, port, timeout=TIMEOUT)
        self.addCleanup(connection.close)
        connection.request("GET", path, headers=headers)
        return connection.getresponse()

    def test_web_modules_are_imported_only_when_http_is_enabled(self) -> None:
        with mock.patch.dict(os.environ, PYTHONPROFILEIMPORTTIME="1"):
            self.node.launch("-n")
        self.node.await_served()
        assert_that(self.node.status(ID), not_none())
        assert_that(self.imported(), has_item("flip.control.web.service"))
        assert_that(self.imported() & {*WEB_MODULES}, empty())
        self.reload({"listen": f"{LOOPBACK}:{free_ports(LOOPBACK, 1)[0]}"})
        assert_that(self.imported(), has_items(*WEB_MODULES))

    def imported(self) -> set[str]:
        """Return the modules that the node has imported so far."""
        lines = self.node.log.read_text(errors="replace").splitlines()
        return {
            line.rpartition("|")[2].strip() for line in lines if line.startswith("import time:")
        }

    def test_reload_opens_moves_and_closes_the_listener(self) -> None:
        """The event stream reports the change."""
        first, second = free_ports(LOOPBACK, 2)
        self.node.launch("-n")
        self.node.await_served()
        self.reload({"listen": f"{LOOPBACK}:{first}"})
        status = json.loads(self.get(first, "/v1/status").read())
        assert_that(status["systems"]["ip"], has_entries(held=["p1"]))
        stream = self.get(first, "/v1/events?after=0", Accept="text/event-stream")
        lines = iter(stream.readline, b"")
        assert_that(any(b"configuration changed: " in line for line in lines))
        self.reload({"listen": f"{LOOPBACK}:{second}"})
        assert_that(calling(self.get).with_args(first, "/"), raises(ConnectionRefusedError))
        assert_that(self.get(second, "/v1/ready").status, equal_to(200))
        self.reload(None)
        assert_that(calling(self.get).with_args(second, "/"), raises(ConnectionRefusedError))

    def test_reload_widens_and_narrows_the_address_on_one_port(self):
        """A refused reload leaves the listener working."""
        [port] = free_ports("0.0.0.0", 1)
        self.node.configuration["http"] = {"listen": f"{LOOPBACK}:{port}"}
        self.node.launch("-n")
        self.node.await_served()
        wildcard, second = {"listen": f"0.0.0.0:{port}"}, ("127.0.0.2", port)
        with socket.create_server(second):
            assert_that(calling(self.reload).with_args(wildcard), raises(AssertionError, "in use"))
        assert_that(self.get(port, "/v1/status").status, equal_to(200))
        self.reload(wildcard)
        socket.create_connection(second).close()
        self.reload({"listen": f"{LOOPBACK}:{port}"})
        self.assertRaises(ConnectionRefusedError, socket.create_connection, second)
        assert_that(json.load(self.get(port, "/v1/status"))["alarms"], empty())
