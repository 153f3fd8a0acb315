"""``flip demo`` as a user runs it: three real nodes, real sockets and real hooks."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    less_than,
)
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.launcher import tie_to_parent
from tests.support.waiting import wait_until

COMMAND = (sys.executable, "-c", "import sys; from flip.cli import main; sys.exit(main())", "demo")
LIMIT = 150.0  # seconds; an idle machine needs 20


class DemoTests(SynchronousTestCase):
    """The whole demo, with its own temporary directory and a working directory of /."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="a demo "))
        self.addCleanup(shutil.rmtree, self.directory)

    def start(self, *options: str) -> subprocess.Popen[str]:
        environ = {name: value for name, value in os.environ.items() if name != "HOME"}
        process = subprocess.Popen(
            [*COMMAND, *options],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            cwd="/",
            env={**environ, "PYTHONPATH": str(ROOT), "TMPDIR": str(self.directory)},
            preexec_fn=tie_to_parent,
        )
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def nodes(self) -> list[str]:
        """Return the PIDs and command lines of the nodes in this test's directory."""
        command = ["ps", "-eo", "pid=,args="]
        listed = subprocess.run(command, capture_output=True, text=True, check=True)
        lines = listed.stdout.splitlines()
        return [
            line for line in lines if str(self.directory) in line and "-m flip.cli.demo" in line
        ]

    def wait_for_nodes(self, count: int) -> None:
        """Wait until exactly `count` nodes run."""
        wait_until(lambda: len(self.nodes()) == count, lambda: f"{count}: {self.nodes()}", LIMIT)

    def test_demo_prints_the_readme_rows_and_cleans_up(self) -> None:
        process = self.start()
        stdout, stderr = process.communicate(timeout=LIMIT)
        assert_that(stderr, equal_to(""))
        rows = [" ".join(line.split()) for line in stdout.splitlines()]
        for row in (
            "flip flip1 flip2",
            "all active 192.168.0.1 192.168.0.2 (arbiter)",
            "flip1 killed 192.168.0.1, 192.168.0.2 x (arbiter)",
            "flip1 back 192.168.0.1 192.168.0.2 (arbiter)",
            "partitioned 192.168.0.1 192.168.0.2 (arbiter)",
            "partition healed 192.168.0.1 192.168.0.2 (arbiter)",
        ):
            assert_that(rows.count(row), greater_than(0), row)
        assert_that(stdout, contains_string("All steps passed"))
        assert_that(max(len(line) for line in stdout.splitlines()), less_than(81))
        assert_that(process.returncode, equal_to(0))
        assert_that(self.nodes(), empty())
        assert_that(list(self.directory.iterdir()), empty())

    def test_sigint_ends_the_demo_and_cleans_up(self) -> None:
        process = self.start("--json")
        self.wait_for_nodes(3)
        process.send_signal(signal.SIGINT)
        stdout, stderr = process.communicate(timeout=LIMIT)
        assert_that((process.returncode, stderr), equal_to((130, "")))
        assert_that(json.loads(stdout)["ok"], equal_to(False))
        assert_that(self.nodes(), empty())
        assert_that(list(self.directory.iterdir()), empty())

    def test_unexpected_node_death_is_an_error_and_keeps_the_log(self) -> None:
        process = self.start("--json")
        self.wait_for_nodes(3)
        (victim,) = [line for line in self.nodes() if line.endswith("--id flip2")]
        os.kill(int(victim.split()[0]), signal.SIGKILL)
        stdout, stderr = process.communicate(timeout=LIMIT)
        assert_that(process.returncode, equal_to(1))
        result = json.loads(stdout)
        assert_that(result["error"], contains_string("flip2"))
        assert_that(result["error"], contains_string("killed by SIGKILL"))
        assert_that(stderr, contains_string(result["directory"]))
        assert_that(stderr, contains_string("The last lines of flip2's log:"))
        assert_that((Path(result["directory"]) / "flip2" / "log").is_file())
        assert_that(self.nodes(), empty())

    def test_killed_demo_leaves_no_process(self) -> None:
        process = self.start()
        self.wait_for_nodes(3)
        process.kill()
        process.wait()
        self.wait_for_nodes(0)
