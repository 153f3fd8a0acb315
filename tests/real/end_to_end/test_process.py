"""A real node's process: the ways to start it, and signals that are fatal by default."""

from __future__ import annotations

import os
import pty
import signal
import socket
import subprocess

from hamcrest import assert_that, empty, equal_to, matches_regexp
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.cluster import environment
from flip.config import load
from tests.real.end_to_end.single_node import ID, SingleNode
from tests.support.launcher import node_command

STOP_LIMIT = 20.0  # seconds


class ProcessTests(SynchronousTestCase):
    """One real process."""

    def setUp(self) -> None:
        self.node = SingleNode("p1")
        self.addCleanup(self.node.close)

    def test_sigquit_releases_resources(self) -> None:
        process = self.node.launch("-n")
        self.node.await_settled()
        process.send(signal.SIGQUIT)
        assert_that(process.wait(STOP_LIMIT), equal_to(128 + signal.SIGQUIT))
        assert_that(self.node.held, empty())

    def test_twist_runs_a_node(self) -> None:
        process = self.node.launch(program="twist")
        self.node.await_settled()
        process.send(signal.SIGTERM)
        assert_that(process.wait(STOP_LIMIT), equal_to(-signal.SIGTERM))
        assert_that(self.node.held, empty())

    def test_stale_pidfile_of_an_unrelated_process_is_ignored(self) -> None:
        """After a reboot, any process may have that PID."""
        pidfile = self.node.root / "pid"
        pidfile.write_text(f"{os.getppid()}")
        self.node.launch("-n", f"--pidfile={pidfile}")
        self.node.await_served()

    def test_daemonized_start_on_a_busy_port_prints_the_whole_message(self) -> None:
        path = self.node.write()
        server = load(path, id=ID).me
        options = f"--pidfile={self.node.root / 'pid'}", f"--logfile={self.node.log}"
        with socket.socket(type=socket.SOCK_DGRAM) as busy:
            busy.bind((server.ip, server.port))
            result = subprocess.run(
                node_command(path, options=options),
                env=environment(os.environ),
                capture_output=True,
                text=True,
                check=False,
            )
        assert_that(result.returncode, equal_to(1))
        assert_that(result.stderr, matches_regexp(r"(?m)^flip: .*set bind"))

    def test_sighup_reloads_a_daemon_started_from_a_terminal(self) -> None:
        pidfile = self.node.root / "pid"
        options = f"--pidfile={pidfile}", f"--logfile={self.node.log}"
        command = node_command(self.node.write(), options=options)
        terminal, tty = pty.openpty()
        for fd in (terminal, tty):
            self.addCleanup(os.close, fd)
        subprocess.run(
            command, stdin=tty, stdout=tty, stderr=tty, env=environment(os.environ), check=True
        )
        pid = int(pidfile.read_text())
        self.addCleanup(self.kill, pid)
        self.node.await_served()
        os.kill(pid, signal.SIGHUP)
        self.node.await_log(ID, "flip.json: no changes")
        os.kill(pid, signal.SIGTERM)
        self.node.wait(lambda: not pidfile.exists(), 20, "the pidfile is removed")
        assert_that(self.node.held, empty())

    def kill(self, pid: int) -> None:
        """Kill the daemon if it still runs."""
        if (self.node.root / "pid").exists():
            os.kill(pid, signal.SIGKILL)
