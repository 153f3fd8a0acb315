"""Tests for `ProcessLink`, with a real guard process and a fake reactor."""

from __future__ import annotations

import os
import select
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

from hamcrest import assert_that, equal_to, is_not, less_than_or_equal_to
from twisted.internet.error import ConnectionDone
from twisted.internet.protocol import Factory
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.link import LIMIT, ProcessLink
from flip.guard.messages import Begin, GuardPing, GuardPong, Report, encode
from flip.process import reexec
from tests.support import waiting
from tests.support.waiting import wait_until

# A node whose `sys.executable` is a link, which changes before the node needs its first guard.
DOWNGRADED = """
import os, socket, sys
sys.executable = sys.argv[1]
import flip.tap
os.remove(sys.executable)
os.symlink("/bin/false", sys.executable)
from flip.guard.link import _start
ours, theirs = socket.socketpair()
pid = _start("-ISB", ["me", sys.argv[2]], {}, theirs)
theirs.close()
ours.sendall(sys.stdin.buffer.read())
print(ours.makefile().readline())
os.kill(pid, 9)
"""


class Transport(StringTransport):
    """A transport that records whether it was aborted."""

    aborted = False

    def abortConnection(self) -> None:
        self.aborted = True


class AdoptingReactor(Clock):
    """A reactor that adopts a connection, whose data the test transfers.

    :ivar end: the adopted socket.
    """

    end: socket.socket

    def adoptStreamConnection(self, fd: int, family: int, factory: Factory) -> None:
        self.end = socket.socket(fileno=os.dup(fd))
        self.end.setblocking(True)
        self.end.settimeout(waiting.LIMIT)
        protocol: Any = factory.buildProtocol(None)
        self.transport = Transport()
        protocol.makeConnection(self.transport)


class ProcessLinkTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        self.reactor = AdoptingReactor()
        self.reports: list[Report] = []
        self.losses = 0
        arguments = ["me", str(self.directory / "guard")]
        self.link = ProcessLink(self.reactor, arguments, os.environ, self.reports.append, self.lost)
        self.addCleanup(self.reap)
        self.addCleanup(self.reactor.end.close)

    def lost(self) -> None:
        self.losses += 1

    def reap(self) -> None:
        """Kill and reap the process, unless the test already has."""
        if not self.link._reaped:
            os.kill(self.link.pid, signal.SIGKILL)
            wait_until(self.ended, "the process ends")

    def ended(self, link: ProcessLink | None = None) -> bool:
        link = link or self.link
        link.reapProcess()
        return link._reaped

    def forward(self) -> None:
        """Send the buffered orders to the guard."""
        self.reactor.end.sendall(self.reactor.transport.value())
        self.reactor.transport.clear()

    def test_orders_and_fragmented_reports_travel_one_per_line(self) -> None:
        for order in (Begin(1.0), GuardPing(7)):
            self.link.send(order)
        assert_that(self.reactor.transport.value().count(b"\n"), equal_to(2))
        self.forward()
        data = self.reactor.end.recv(4096)
        assert_that(data, equal_to(encode(GuardPong(7)) + b"\n"))
        for n in range(len(data)):
            self.link.dataReceived(data[n : n + 1])
        assert_that(self.reports, equal_to([GuardPong(7)]))

    def test_flush_sends_orders_without_the_reactor(self) -> None:
        self.reactor.transport.doWrite = self.forward
        self.link.send(GuardPing(7))
        self.link.flush()
        assert_that(self.reactor.transport.value(), equal_to(b""))

    def test_guard_that_other_code_has_reaped_is_not_killed(self) -> None:
        """Its PID may belong to a different process by now."""
        self.link.kill()
        os.waitpid(self.link.pid, 0)
        self.link.reapProcess()
        self.patch(os, "kill", lambda pid, number: self.fail("a signal was sent"))
        self.link.kill()

    def test_guard_writes_no_bytecode(self) -> None:
        """It must also start while the disk is frozen."""
        arguments = Path(f"/proc/{self.link.pid}/cmdline")
        wait_until(lambda: b"\0-ISB\0" in arguments.read_bytes(), "Python runs with -B")

    def test_guard_leads_its_own_session(self) -> None:
        """Ctrl-C at the daemon's terminal must not reach it."""
        assert_that(os.getpgid(self.link.pid), equal_to(self.link.pid))
        assert_that(os.getsid(self.link.pid), equal_to(self.link.pid))

    def test_guard_inherits_no_descriptors(self) -> None:
        if not sys.platform.startswith("linux"):
            self.skipTest("needs /proc")
        read, write = os.pipe()
        self.addCleanup(os.close, read)
        self.addCleanup(os.close, write)
        os.set_inheritable(write, True)
        arguments = ["me", str(self.directory / "other")]
        reactor = AdoptingReactor()
        other = ProcessLink(reactor, arguments, os.environ, self.reports.append, self.lost)
        self.addCleanup(reactor.end.close)
        other.send(GuardPing(1))
        reactor.end.sendall(reactor.transport.value())
        reactor.end.recv(100)
        pipe = os.readlink(f"/proc/self/fd/{write}")
        files = Path(f"/proc/{other.pid}/fd")
        links = [os.readlink(file) for file in files.iterdir() if int(file.name) > 2]
        assert_that(pipe in links, equal_to(False))
        os.kill(other.pid, signal.SIGKILL)
        wait_until(lambda: self.ended(other), "the process ends")

    def test_guard_exits_when_the_link_closes(self) -> None:
        closing = self.link.close()
        assert_that(self.reactor.transport.disconnecting, equal_to(True))
        self.assertNoResult(closing)
        self.reactor.end.shutdown(socket.SHUT_RDWR)
        self.link.connectionLost(Failure(ConnectionDone()))
        self.successResultOf(closing)
        wait_until(self.ended, "the process ends")
        assert_that((self.losses, self.reactor.getDelayedCalls()), equal_to((1, [])))

    def test_close_aborts_if_the_guard_does_not_read(self) -> None:
        self.link.close()
        self.reactor.advance(LIMIT)
        assert_that(self.reactor.transport.aborted, equal_to(True))

    def test_kill_ends_a_stopped_guard(self) -> None:
        os.kill(self.link.pid, signal.SIGSTOP)
        self.link.kill()
        wait_until(self.ended, "the process ends")
        assert_that(self.reactor.transport.aborted, equal_to(False))  # its last reports are read
        readable, _, _ = select.select([self.reactor.end], [], [], waiting.LIMIT)
        assert_that(readable and self.reactor.end.recv(1), equal_to(b""))

    def test_killing_a_reaped_guard_is_harmless(self) -> None:
        self.link.kill()
        wait_until(self.ended, "the process ends")
        self.link.kill()
        self.link.kill_session(self.link.pid)

    def test_spawn_error_propagates_and_leaks_no_descriptor(self) -> None:
        self.patch(sys, "executable", "/nowhere/python")
        self.patch(reexec, "INTERPRETER", "/nowhere/python")
        before = len(os.listdir("/dev/fd"))
        with self.assertRaises(FileNotFoundError):
            ProcessLink(self.reactor, ["me"], os.environ, self.reports.append, self.lost)
        assert_that(len(os.listdir("/dev/fd")), less_than_or_equal_to(before))

    def test_guard_has_the_interpreter_of_the_daemon_after_a_downgrade(self) -> None:
        python = self.directory / "python3"
        python.symlink_to(sys.executable)
        command = [sys.executable, "-c", DOWNGRADED, python, self.directory / "other"]
        orders = encode(Begin(1.0)) + b"\n" + encode(GuardPing(7)) + b"\n"
        printed = subprocess.check_output(command, input=orders, timeout=waiting.LIMIT)
        assert_that(printed.strip(), is_not(b""), "the guard has answered")

    def test_guard_starts_after_the_interpreter_of_the_daemon_was_removed(self) -> None:
        """uv and Homebrew install each patch release in a new directory."""
        self.link.kill()
        wait_until(self.ended, "the process ends")
        self.patch(reexec, "INTERPRETER", "/nowhere/python")
        arguments = ["me", str(self.directory / "guard")]
        self.link = ProcessLink(self.reactor, arguments, os.environ, self.reports.append, self.lost)
        self.addCleanup(self.reactor.end.close)
        self.link.send(Begin(1.0))
        self.link.send(GuardPing(7))
        self.forward()
        assert_that(self.reactor.end.recv(1), is_not(b""), "the guard has answered")
