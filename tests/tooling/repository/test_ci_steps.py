"""The shell functions with which `.ci/run` runs, times and counts its steps."""

import subprocess

from hamcrest import assert_that, contains_string, ends_with, equal_to, matches_regexp
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.required import require

PASSING = "echo 'PASSED (successes=2)'"


def run(*command):
    require("bash")
    # trial's workers have their standard library in this variable, which breaks any other Python.
    command = ("env", "-u", "PYTHONPATH", *command)
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def run_steps(script):
    return run("bash", "-uo", "pipefail", "-c", f". .ci/steps; {script}; report")


class StepTests(SynchronousTestCase):
    def test_report_has_the_time_of_each_step_and_ends_with_the_totals(self):
        done = run_steps(f"step_beside {PASSING}; step {PASSING}; await_steps; end_tier first")
        row = r" +\d+ +\d+ +\d+  echo .*\n"
        assert_that(done.stdout, matches_regexp(rf"{row}{row} +0 +\d+ +the first tier\n"))
        assert_that(done.stdout, ends_with("\n4 passed, 0 failed, 0 skipped\n"))
        assert_that(done.returncode, equal_to(0))

    def test_failed_step_fails_the_run_but_does_not_end_it(self):
        for failure in ("step false", "step_beside false; await_steps"):
            done = run_steps(f"{failure}; step {PASSING}")
            assert_that(done.stdout, ends_with("\n2 passed, 1 failed, 0 skipped\n"))
            assert_that(done.returncode, equal_to(1))

    def test_step_beside_others_can_be_interrupted(self):
        done = run_steps("step_beside sh -c 'kill -INT $$; echo survived'; await_steps")
        assert_that(done.stdout, contains_string("== step failed"))

    def test_unknown_argument_is_refused(self):
        done = run(".ci/run", "--all")
        assert_that((done.returncode, done.stderr), equal_to((2, "usage: .ci/run [--full]\n")))
