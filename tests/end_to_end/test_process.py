"""A real node's process: what starts it, and the signals that would kill any other one."""

from __future__ import annotations

import os
import pty
import signal
import subprocess

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.demo.cluster import environment
from tests.end_to_end.alone import Alone

LEAVING = 200.0  # seconds


class ProcessTests(SynchronousTestCase):
    """One real process."""

    def setUp(self) -> None:
        self.node = Alone("p1")
        self.addCleanup(self.node.close)

    def test_quit(self) -> None:
        """Ctrl-\\ does not leave anything behind."""
        process = self.node.start("-n")
        self.node.serve()
        process.send_signal(signal.SIGQUIT)
        assert_that(process.wait(LEAVING), equal_to(128 + signal.SIGQUIT))
        assert_that(self.node.held, empty())

    def test_twist(self) -> None:
        """Twisted's younger command runs it as well."""
        process = self.node.start(program="twist")
        self.node.serve()
        process.send_signal(signal.SIGTERM)
        assert_that(process.wait(LEAVING), equal_to(-signal.SIGTERM))
        assert_that(self.node.held, empty())

    def test_pidfile(self) -> None:
        """After a reboot the number in it may be anybody's."""
        pidfile = self.node.root / "pid"
        pidfile.write_text(f"{os.getppid()}")
        self.node.start("-n", f"--pidfile={pidfile}")
        self.node.serve()

    def test_hangup_of_daemon(self) -> None:
        """A daemon has no terminal that could be closed, even if it was started in one."""
        pidfile = self.node.root / "pid"
        words = self.node.words(f"--pidfile={pidfile}", f"--logfile={self.node.log}")
        terminal, end = pty.openpty()
        for fd in (terminal, end):
            self.addCleanup(os.close, fd)
        subprocess.run(
            words, stdin=end, stdout=end, stderr=end, env=environment(os.environ), check=True
        )
        pid = int(pidfile.read_text())
        self.addCleanup(self.end, pid)
        self.node.serve()
        os.kill(pid, signal.SIGHUP)
        self.node.logged("flip.json: no changes")
        os.kill(pid, signal.SIGTERM)
        self.node.wait(lambda: not pidfile.exists(), "removes its pidfile")
        assert_that(self.node.held, empty())

    def end(self, pid: int) -> None:
        """Kill a daemon, should it still run."""
        if (self.node.root / "pid").exists():
            os.kill(pid, signal.SIGKILL)
