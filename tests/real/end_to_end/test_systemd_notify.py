"""A real node with the environment that systemd gives to a service of ``Type=notify``."""

from __future__ import annotations

import signal
import socket
import time
from itertools import filterfalse

from hamcrest import assert_that, contains_string, equal_to, not_, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.config.identity import is_local
from flip.errors import BAD_CONFIGURATION
from tests.real.end_to_end.cluster import Cluster
from tests.support.launcher import node_command

LIMIT = 60  # seconds


class NotifyTests(SynchronousTestCase):
    """The test takes the place of systemd."""

    def setUp(self):
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        self.receiver = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.addCleanup(self.receiver.close)
        self.receiver.bind(str(self.cluster.root / "notify"))
        self.receiver.settimeout(LIMIT)

    def start(self, path):
        environ = {"NOTIFY_SOCKET": self.receiver.getsockname(), "WATCHDOG_USEC": "15000000"}
        self.cluster.start("flip", path=path, environ=environ)
        return self.cluster.nodes["flip"]

    def receive(self, name):
        """Return the next message that has this field."""
        deadline = time.monotonic() + LIMIT
        while time.monotonic() < deadline:
            lines = self.receiver.recv(4096).decode().splitlines()
            fields = dict(line.split("=", 1) for line in lines)
            if name in fields:
                return fields
        raise AssertionError(f"no message has the field {name}:\n{self.cluster.logged('flip')}")

    def test_node_reports_ready_watchdog_and_stopping(self):
        """Its hooks do not inherit the socket."""
        seen = self.cluster.root / "environment"
        self.cluster.system["alive"] = self.cluster.hook("record", f"env >> {seen}")
        self.cluster.start("flip1", "flip2")
        self.cluster.wait(lambda: self.cluster.status("flip1"), LIMIT, "a peer")
        node = self.start(self.cluster.write())
        assert_that(self.receive("READY")["STATUS"], starts_with("flip is ready"))
        assert_that(self.receive("WATCHDOG")["WATCHDOG"], equal_to("1"))
        for variable in ("NOTIFY_SOCKET", "WATCHDOG_USEC"):
            assert_that(seen.read_text(), not_(contains_string(variable)))
        node.send(signal.SIGTERM)
        assert_that(self.receive("STOPPING")["STOPPING"], equal_to("1"))

    def test_invalid_file_is_named_in_the_status_without_ready(self):
        node = self.start(self.cluster.write(qourum=2))
        fields = self.receive("STATUS")
        assert_that(list(fields), equal_to(["STATUS"]))
        assert_that(fields["STATUS"], contains_string("qourum"))
        assert_that(node.wait(LIMIT), equal_to(BAD_CONFIGURATION))

    def test_missing_address_exits_with_a_status_that_systemd_retries(self):
        foreign = filterfalse(is_local, (f"203.0.113.{number}" for number in range(1, 255)))
        for server in self.cluster.servers.values():
            server["ip"] = next(foreign)
        del self.cluster.configuration["id"]
        args = node_command(self.cluster.write())
        environ = {"NOTIFY_SOCKET": self.receiver.getsockname()}
        node = self.cluster.spawn(args, self.cluster.workspace.log("flip"), environ=environ)
        assert_that(self.receive("STATUS")["STATUS"], contains_string("no server has this host"))
        assert_that(node.wait(LIMIT), equal_to(1))
