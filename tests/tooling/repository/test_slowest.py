"""The tool that lists the slowest tests."""

import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, greater_than_or_equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.marks import slow
from tests.tooling.slowest import Cost, ranked

MARKS = [slow]

EXAMPLE = """
import subprocess, sys, time, unittest

class Tests(unittest.TestCase):
    def test_sleeps(self):
        time.sleep(1)

    def test_starts_a_child(self):
        code = "import time\\nwhile time.process_time() < 0.5: pass"
        subprocess.run([sys.executable, "-c", code])
"""


class SlowestTests(SynchronousTestCase):
    def measure(self, *args):
        directory = Path(self.mktemp())
        directory.mkdir()
        (directory / "example.py").write_text(EXAMPLE)
        command = [sys.executable, "-m", "tests.tooling.slowest", *args]
        environ = {"PYTHONPATH": str(ROOT)}
        return subprocess.run(command, cwd=directory, env=environ, capture_output=True, text=True)

    def test_cpu_time_includes_children_but_not_waiting(self):
        done = self.measure("example", "--top", "1")
        assert_that(done.returncode, equal_to(0), done.stdout + done.stderr)
        (row,) = (line for line in done.stdout.splitlines() if ".test_" in line)
        cpu, _wall, _count, name = row.split()
        assert_that(name, equal_to("example.Tests.test_starts_a_child"))
        assert_that(float(cpu), greater_than_or_equal_to(0.5))

    def test_unknown_name_is_an_error(self):
        done = self.measure("example.Missing")
        assert_that(done.returncode, equal_to(1))
        assert_that(done.stdout, contains_string("Missing"))

    def test_module_without_tests_is_an_error(self):
        done = self.measure("tests.support.waiting")
        assert_that(done.returncode, equal_to(2))
        assert_that(done.stderr, contains_string("found no tests in tests.support.waiting"))

    def test_classes_are_ranked_by_their_sums(self):
        costs = [Cost("m.A.test", 3, 9), Cost("m.B.test_1", 2, 2), Cost("m.B.test_2", 2, 3)]
        assert_that(ranked(costs, "class"), equal_to([Cost("m.B", 4, 5, 2), Cost("m.A", 3, 9, 1)]))
