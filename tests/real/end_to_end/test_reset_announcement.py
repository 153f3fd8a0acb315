"""A real guard announces a reset to journald by itself, and never waits for the log."""

import contextlib
import os
import socket
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, has_item, has_property, less_than, matches_regexp, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.device import device_path
from flip.guard.link import PROGRAM
from flip.guard.messages import (
    Arm,
    ArmFenced,
    Begin,
    GuardPing,
    GuardPong,
    Run,
    UseDevice,
    decode_report,
    encode,
)
from flip.guard.notes import CRITICAL
from flip.process.programs.call import Hook, HookCall
from tests.labs.watchdog.stand_in import StandIn
from tests.support.marks import first_tier, needs_prompt_restart
from tests.support.required import require
from tests.support.waiting import LIMIT, wait_until

MARKS = [needs_prompt_restart, first_tier]

POINT = ("db", "one")
LEASE = 8.0  # seconds
TIMEOUT = 2  # seconds, of the device


def now():
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def call(event, program):
    return HookCall(Hook(event, (program,)), event, *POINT, "{}", "me", 1.0, POINT[1:])


class AnnouncementTests(SynchronousTestCase):
    """The test acts as journald, and as a daemon that stalls while `down` keeps failing."""

    if not sys.platform.startswith("linux"):
        skip = "needs Linux"

    def setUp(self):
        require("cc")
        directory = Path(self.enterContext(TemporaryDirectory()))
        self.reset_at = []
        self.device = StandIn(directory / "device", lambda: self.reset_at.append(now()))
        self.addCleanup(self.device.close)
        self.journal, self.stderr = map(self.enterContext, socket.socketpair())
        self.daemon, stdin = map(self.enterContext, socket.socketpair())
        self.daemon.settimeout(LIMIT)
        self.reports = map(decode_report, self.enterContext(self.daemon.makefile("rb")))
        stream = os.fstat(self.stderr.fileno())
        environ = os.environ | self.device.environment
        environ["JOURNAL_STREAM"] = f"{stream.st_dev}:{stream.st_ino}"
        self.path = device_path(None, environ=environ)
        command = [sys.executable, "-IS", PROGRAM, "me", directory / "guard"]
        guard = subprocess.Popen(command, stdin=stdin, stderr=self.stderr, env=environ)
        self.addCleanup(guard.wait)
        self.addCleanup(guard.kill)

    def send(self, *orders):
        """Send orders, and return the reports until the guard has read them."""
        self.daemon.sendall(b"".join(encode(order) + b"\n" for order in (*orders, GuardPing(1))))
        return list(iter(self.reports.__next__, GuardPong(1)))

    def expect_timely_reset(self):
        self.send(Begin(1.0), UseDevice(self.path, TIMEOUT, ()))
        end = now() + LEASE
        arm = Arm(((POINT, now() + LEASE / 3),), (call("down", "/bin/false"),))
        self.send(ArmFenced(arm, ((POINT, end),)), Run(1, call("alive", "/bin/true")))
        wait_until(lambda: self.reset_at, "the device resets the host")
        assert_that(self.reset_at[0], less_than(end))

    def test_journald_has_a_critical_line_before_the_reset(self):
        self.expect_timely_reset()
        line = self.journal.recv(4096, socket.MSG_DONTWAIT).decode()
        assert_that(line, matches_regexp(r"^<2>\[flip-guard me\] the watchdog device will reset"))

    def test_blocked_log_delays_nothing_and_the_daemon_gets_the_line(self):
        with contextlib.suppress(BlockingIOError):
            while True:
                self.stderr.send(b" " * 4096, socket.MSG_DONTWAIT)
        self.expect_timely_reset()
        assert_that(self.send(), has_item(has_property("text", starts_with(CRITICAL))))
