"""The health check of the container image."""

import io
import os
import socket
from contextlib import redirect_stdout
from tempfile import TemporaryDirectory

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli import liveness
from flip.control.socket_discovery import VARIABLE


class LivenessTests(SynchronousTestCase):
    """Its exit status; tests/labs/container has the cases with a real daemon."""

    def setUp(self):
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.patch(os, "environ", {VARIABLE: directory.name})
        self.path = f"{directory.name}/web1.sock"

    def listen(self):
        listener = socket.socket(socket.AF_UNIX)
        self.addCleanup(listener.close)
        listener.bind(self.path)
        listener.listen()

    def assert_exits_with(self, status):
        with redirect_stdout(io.StringIO()):
            assert_that(liveness.main(), equal_to(status))

    def test_node_without_quorum_is_healthy(self):
        self.listen()
        self.patch(liveness.client, "request", lambda *args, **options: {"in_touch": False})
        self.assert_exits_with(0)

    def test_daemon_that_listens_but_does_not_answer_is_unhealthy(self):
        self.listen()
        self.patch(liveness, "TIMEOUT", 0.001)
        self.assert_exits_with(1)

    def test_missing_socket_is_unhealthy(self):
        self.assert_exits_with(1)
