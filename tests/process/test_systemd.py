"""Tests for `flip.process.systemd`."""

from __future__ import annotations

import os
import secrets
import socket

from hamcrest import assert_that, equal_to, instance_of, less_than, none
from twisted.trial.unittest import SynchronousTestCase

from flip.process.systemd import SystemdLink


class LinkTests(SynchronousTestCase):
    """A link to a socket in the abstract namespace."""

    def setUp(self):
        name = f"flip-test-{secrets.token_hex(8)}"
        self.receiver = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.addCleanup(self.receiver.close)
        self.receiver.bind(f"\0{name}")
        self.link = SystemdLink({"NOTIFY_SOCKET": f"@{name}"})

    def test_fields(self):
        """A value cannot inject another field."""
        self.link.notify(STATUS="a\nREADY=1\0", WATCHDOG="1")
        assert_that(self.receiver.recv(8192), equal_to(b"STATUS=a READY=1\\x00\nWATCHDOG=1\n"))

    def test_long_value(self):
        """A message stays within systemd's limit."""
        self.link.notify(STATUS="\U0001f600" * 5000)
        assert_that(len(self.receiver.recv(65536)), less_than(4096))

    def test_full_queue(self):
        """A receiver that does not read causes an error instead of blocking the event loop."""
        errors = (self.link.notify(WATCHDOG="1") for _ in range(100_000))
        assert_that(next(filter(None, errors)), instance_of(BlockingIOError))

    def test_without_systemd(self):
        """Without the variables, nothing is sent and nothing fails."""
        assert_that(SystemdLink({}).notify(READY="1"), none())

    def test_environment(self):
        """The protocol's variables are removed, and kept in a copy."""
        original = {"NOTIFY_SOCKET": "/a", "WATCHDOG_USEC": "1", "WATCHDOG_PID": "1", "A": "b"}
        environ = dict(original)
        link = SystemdLink(environ)
        assert_that((environ, link.original_environment), equal_to(({"A": "b"}, original)))

    def test_watchdog(self):
        """Only a valid limit for this process counts."""
        for microseconds, pid, expected in (
            ("15000000", str(os.getpid()), 15),
            ("15000000", "", 15),
            ("15000000", str(os.getpid() + 1), None),
            ("0", "", None),
            ("soon", "", None),
        ):
            link = SystemdLink({"WATCHDOG_USEC": microseconds, "WATCHDOG_PID": pid})
            assert_that(link.watchdog, equal_to(expected))
