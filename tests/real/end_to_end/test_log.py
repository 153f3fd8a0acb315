"""The log destinations of a real node, including blocked ones."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.real.end_to_end.single_node import ID, SingleNode
from tests.support import phrases
from tests.support.checkout import ROOT
from tests.support.matchers import not_
from tests.support.required import require

PIPE = 1 << 16  # the capacity of a pipe in bytes
STOP_LIMIT = 20.0  # seconds
EXAMPLE = ROOT / "etc" / "logrotate" / "flip"


class LogTests(SynchronousTestCase):
    """Standard output and ``--logfile``."""

    def setUp(self) -> None:
        self.node = SingleNode("p1")
        self.addCleanup(self.node.close)

    def test_stalled_log_reader_does_not_block_the_node(self) -> None:
        """The last lines are still delivered afterwards."""
        flood = f"i=0; while [ $i -lt 90 ]; do printf '%0{PIPE // 64}d\\n' $i; i=$((i+1)); done"
        alive = self.node.system["alive"]
        self.node.system["alive"] = self.node.hook("flood", f'{flood}; exec {alive} "$@"')
        read_end, write_end = os.pipe()
        reader = os.fdopen(read_end, "rb")
        self.addCleanup(reader.close)
        process = self.node.launch("-n", output=write_end)
        os.close(write_end)
        self.node.await_settled()
        process.send(signal.SIGTERM)
        self.node.wait(lambda: not self.node.held, 20, "the node releases its data point")
        text = reader.read().decode()
        assert_that(process.wait(STOP_LIMIT), equal_to(-signal.SIGTERM))
        assert_that(text.count("output: "), equal_to(90))
        last = "".join(text.splitlines()[-2:])  # in either order
        assert_that(last, contains_string(f"flip {phrases.LEFT}"))
        assert_that(last, contains_string("flip released p1: flip was stopped"))

    def test_node_exits_although_its_log_is_never_read(self) -> None:
        read_end, write_end = os.pipe()
        self.addCleanup(os.close, read_end)
        os.set_blocking(write_end, False)
        os.write(write_end, b" " * PIPE)
        os.set_blocking(write_end, True)
        process = self.node.launch("-n", output=write_end)
        os.close(write_end)
        self.node.await_settled()
        process.send(signal.SIGTERM)
        assert_that(process.wait(STOP_LIMIT), equal_to(-signal.SIGTERM))
        assert_that(self.node.held, empty())

    def await_line(self, log: Path, text: str) -> None:
        """Wait until a file contains a text."""
        self.node.wait(lambda: log.exists() and text in log.read_text(), 20, f"{log} has {text!r}")

    def rotate(self, log: Path) -> None:
        """Rename the log and signal the node, as logrotate does; then truncate it."""
        self.await_line(log, "alive p1 done")
        process = self.node.nodes[ID]
        old = log.with_name("old")
        log.rename(old)
        process.send(signal.SIGUSR1)
        self.await_line(log, "received SIGUSR1, log reopened")
        os.truncate(log, 0)
        process.send(signal.SIGTERM)
        assert_that(process.wait(STOP_LIMIT), equal_to(-signal.SIGTERM))
        assert_that(self.node.held, empty())
        assert_that(old.read_text(), contains_string("alive p1 done"))
        new = log.read_text()
        assert_that(new, contains_string("down p1 done"))
        assert_that(new, not_(contains_string("\0")))

    def test_redirected_standard_output_can_be_rotated(self) -> None:
        fd = os.open(self.node.log, os.O_WRONLY | os.O_CREAT)
        self.node.launch("-n", output=fd)
        os.close(fd)
        self.rotate(self.node.log)

    def test_logfile_can_be_rotated(self) -> None:
        log = self.node.root / "file.log"
        self.node.launch("-n", f"--logfile={log}")
        self.rotate(log)

    def test_shipped_logrotate_file_rotates_the_log(self) -> None:
        require("logrotate")
        log, pidfile, rules = (self.node.root / name for name in ("flip.log", "pid", "rules"))
        text = EXAMPLE.read_text()
        for shipped, local in (("/var/log/flip.log", log), ("/run/flip.pid", pidfile)):
            assert_that(text, contains_string(shipped))
            text = text.replace(shipped, str(local))
        rules.write_text(text)
        process = self.node.launch("-n", f"--pidfile={pidfile}", f"--logfile={log}")
        self.await_line(log, "alive p1 done")
        state = self.node.root / "rotated"
        args = ["logrotate", "--force", "--state", str(state), str(rules)]
        done = subprocess.run(args, capture_output=True, text=True, check=False)
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        self.await_line(log, "received SIGUSR1, log reopened")
        process.send(signal.SIGTERM)
        process.wait(STOP_LIMIT)
        (old,) = self.node.root.glob("flip.log-*")
        assert_that(old.read_text(), contains_string("alive p1 done"))
        assert_that(log.read_text(), contains_string("down p1 done"))
