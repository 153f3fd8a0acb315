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

    def test_value_cannot_inject_another_field(self):
        self.link.notify(STATUS="a\nREADY=1\0", WATCHDOG="1")
        assert_that(self.receiver.recv(8192), equal_to(b"STATUS=a READY=1\\x00\nWATCHDOG=1\n"))

    def test_long_value_is_truncated_to_the_systemd_limit(self):
        self.link.notify(STATUS="\U0001f600" * 5000)
        assert_that(len(self.receiver.recv(65536)), less_than(4096))

    def test_full_queue_returns_an_error_instead_of_blocking(self):
        errors = (self.link.notify(WATCHDOG="1") for _ in range(100_000))
        assert_that(next(filter(None, errors)), instance_of(BlockingIOError))

    def test_notify_does_nothing_without_systemd(self):
        assert_that(SystemdLink({}).notify(READY="1"), none())

    def test_systemd_variables_are_removed_and_kept_in_a_copy(self):
        original = {"NOTIFY_SOCKET": "/a", "WATCHDOG_USEC": "1", "WATCHDOG_PID": "1", "A": "b"}
        environ = dict(original)
        link = SystemdLink(environ)
        assert_that((environ, link.original_environment), equal_to(({"A": "b"}, original)))

    def test_watchdog_needs_a_valid_limit_for_this_process(self):
        for microseconds, pid, expected in (
            ("15000000", str(os.getpid()), 15),
            ("15000000", "", 15),
            ("15000000", str(os.getpid() + 1), None),
            ("0", "", None),
            ("soon", "", None),
        ):
            link = SystemdLink({"WATCHDOG_USEC": microseconds, "WATCHDOG_PID": pid})
            assert_that(link.watchdog, equal_to(expected))
