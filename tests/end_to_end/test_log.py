"""Where a real node's log goes, and what becomes of the node when that stands still."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.end_to_end.alone import Alone
from tests.matchers import not_
from tests.required import require

PIPE = 1 << 16  # bytes that a pipe takes without a reader
LEAVING = 200.0  # seconds
EXAMPLE = Path(__file__).parents[2] / "etc" / "logrotate" / "flip"


class LogTests(SynchronousTestCase):
    """Standard output and ``--logfile``."""

    def setUp(self) -> None:
        self.node = Alone("p1")
        self.addCleanup(self.node.close)

    def test_reader_stands_still(self) -> None:
        """The node serves, answers and leaves as if nothing were; then its last lines are there."""
        talks = f"i=0; while [ $i -lt 90 ]; do printf '%0{PIPE // 64}d\\n' $i; i=$((i+1)); done"
        self.node.system["alive"] = self.node.hook("talks", f'{talks}; touch "held-$1"')
        there, here = os.pipe()
        reader = os.fdopen(there, "rb")
        self.addCleanup(reader.close)
        process = self.node.start("-n", output=here)
        os.close(here)
        self.node.serve()
        self.node.wait(lambda: self.node.status()["systems"]["s"]["held"], "has run its hook")
        process.send_signal(signal.SIGTERM)
        self.node.wait(lambda: not self.node.held, "lets go of its data")
        text = reader.read().decode()
        assert_that(process.wait(LEAVING), equal_to(-signal.SIGTERM))
        assert_that(text.count("output: "), equal_to(90))
        last = "".join(text.splitlines()[-2:])  # in either order
        assert_that(last, contains_string("a left: graceful shutdown complete"))
        assert_that(last, contains_string("a released p1: a was stopped"))

    def test_dead_reader(self) -> None:
        """Nobody will ever read again: the node ends all the same."""
        there, here = os.pipe()
        self.addCleanup(os.close, there)
        os.set_blocking(here, False)
        os.write(here, b" " * PIPE)
        os.set_blocking(here, True)
        process = self.node.start("-n", output=here)
        os.close(here)
        self.node.serve()
        process.send_signal(signal.SIGTERM)
        assert_that(process.wait(LEAVING), equal_to(-signal.SIGTERM))
        assert_that(self.node.held, empty())

    def await_line(self, log: Path, text: str) -> None:
        """Wait until a file has a text."""
        self.node.wait(lambda: log.exists() and text in log.read_text(), f"{log} has {text!r}")

    def rotate(self, log: Path) -> None:
        """Rename the log and tell the node, as logrotate does; then copy and empty it."""
        self.await_line(log, "alive p1 done")
        process = self.node.process
        assert process is not None
        old = log.with_name("old")
        log.rename(old)
        process.send_signal(signal.SIGUSR1)
        self.await_line(log, "received SIGUSR1, log reopened")
        os.truncate(log, 0)
        process.send_signal(signal.SIGTERM)
        assert_that(process.wait(LEAVING), equal_to(-signal.SIGTERM))
        assert_that(self.node.held, empty())
        assert_that(old.read_text(), contains_string("alive p1 done"))
        new = log.read_text()
        assert_that(new, contains_string("down p1 done"))
        assert_that(new, not_(contains_string("\0")))

    def test_rotated_output(self) -> None:
        """Standard output that a shell's > has made a file."""
        fd = os.open(self.node.log, os.O_WRONLY | os.O_CREAT)
        self.node.start("-n", output=fd)
        os.close(fd)
        self.rotate(self.node.log)

    def test_rotated_logfile(self) -> None:
        """The file of ``--logfile``."""
        log = self.node.root / "file.log"
        self.node.start("-n", f"--logfile={log}")
        self.rotate(log)

    def test_logrotate(self) -> None:
        """The file in etc/ does what it says, with the real logrotate."""
        require("logrotate")
        log, pidfile, rules = (self.node.root / name for name in ("flip.log", "pid", "rules"))
        text = EXAMPLE.read_text()
        for theirs, ours in (("/var/log/flip.log", log), ("/run/flip.pid", pidfile)):
            assert_that(text, contains_string(theirs))
            text = text.replace(theirs, str(ours))
        rules.write_text(text)
        process = self.node.start("-n", f"--pidfile={pidfile}", f"--logfile={log}")
        self.await_line(log, "alive p1 done")
        state = self.node.root / "rotated"
        words = ["logrotate", "--force", "--state", str(state), str(rules)]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        self.await_line(log, "received SIGUSR1, log reopened")
        process.send_signal(signal.SIGTERM)
        process.wait(LEAVING)
        (old,) = self.node.root.glob("flip.log-*")
        assert_that(old.read_text(), contains_string("alive p1 done"))
        assert_that(log.read_text(), contains_string("down p1 done"))
