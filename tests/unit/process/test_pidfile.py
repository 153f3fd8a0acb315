"""Stale pidfiles, whose PID may have been reused."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.process import pidfile

NODE = ("twistd", "--pidfile=x", "flip", "--id", "flip1")


class PidfileTests(SynchronousTestCase):
    if not pidfile.PROC.joinpath("self/cmdline").exists():
        skip = "needs /proc"

    def setUp(self) -> None:
        self.path = Path(self.mktemp())

    def process(self, *words: str) -> int:
        """Start a process with these command line arguments, and return its PID."""
        wait = [sys.executable, "-IS", "-c", "print(flush=True); input()", *words]
        started = subprocess.Popen(wait, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.addCleanup(started.communicate, b"\n")
        assert started.stdout is not None
        started.stdout.readline()  # its command line may be empty until then
        return started.pid

    def stays(self, content: object, node: str | None = "flip1") -> bool:
        self.path.write_text(f"{content}")
        pidfile.clear(self.path, node)
        return self.path.exists()

    def test_pidfile_of_this_running_node_is_kept(self) -> None:
        """twistd must then refuse a second instance."""
        pid = self.process(*NODE)
        assert_that([self.stays(pid), self.stays(pid, None)], equal_to([True, True]))

    def test_pidfile_with_a_reused_pid_is_removed(self) -> None:
        others = (self.process("sleep"), self.process(*NODE[:-1], "flip2"), os.getpid(), 1)
        assert_that([self.stays(pid) for pid in others], equal_to([False] * len(others)))

    def test_empty_pidfile_after_a_power_failure_is_removed(self) -> None:
        assert_that([self.stays(""), self.stays("\0\0\0")], equal_to([False, False]))

    def test_file_that_is_not_a_pidfile_is_kept(self) -> None:
        """A mistake on the command line can name the wrong file."""
        assert_that(self.stays('{"key": 1}'), equal_to(True))
        pidfile.clear(Path("nowhere"), None)
