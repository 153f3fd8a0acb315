"""The stages of `.ci/run`, and the shell functions that run, time and count their steps."""

import json
import re
import subprocess
from pathlib import Path

from hamcrest import assert_that, contains_string, ends_with, equal_to, matches_regexp, starts_with
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.marks import needs_processes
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

    @needs_processes
    def test_step_in_idle_time_is_not_awaited_with_the_steps_beside(self):
        file = Path(self.mktemp()).resolve()
        done = run_steps(
            f"has_cpu_quota() {{ false; }}; "
            f"step_in_idle_time timeout 60 sh -c 'until [ -e {file} ]; do sleep 0.1; done'; "
            f"step_beside {PASSING}; await_steps; touch {file}; await_idle_step"
        )
        assert_that(done.stdout, ends_with("\n2 passed, 0 failed, 0 skipped\n"))

    @needs_processes
    def test_failed_step_in_idle_time_fails_the_run(self):
        for has_quota in ("true", "false"):
            done = run_steps(
                f"has_cpu_quota() {{ {has_quota}; }}; "
                f"step_in_idle_time false; step {PASSING}; await_idle_step"
            )
            assert_that(done.stdout, ends_with("\n2 passed, 1 failed, 0 skipped\n"))

    def test_skip_can_count_as_a_failure(self):
        done = run_steps("step without_skips echo 'PASSED (skips=1, successes=2)'")
        assert_that(done.stdout, ends_with("\n2 passed, 1 failed, 1 skipped\n"))
        assert_that(run_steps(f"step without_skips {PASSING}").returncode, equal_to(0))


def tiers():
    """Return the stages of the first and the second tier."""
    _, first, second = run(".ci/run", "--help").stdout.splitlines()
    return first.split()[2:], second.split()[2:]


class StageTests(SynchronousTestCase):
    def test_unknown_argument_is_refused(self):
        for arguments in (["--all"], ["checks", "nonsense"], ["--full", "checks"]):
            done = run(".ci/run", *arguments)
            assert_that((done.returncode, done.stdout), equal_to((2, "")))
            assert_that(done.stderr, starts_with("usage: .ci/run [--full | STAGE...]\n"))

    def test_every_stage_has_a_function_and_a_tier(self):
        first, second = tiers()
        defined = re.findall(r"(?m)^stage_([\w-]+)\(\)", (ROOT / ".ci/run").read_text())
        assert_that(defined, equal_to(first + second))

    def test_workflow_has_a_job_for_every_stage(self):
        first, second = tiers()
        workflow = (ROOT / ".github/workflows/ci.yml").read_text()
        jobs = [json.loads(names) for names in re.findall(r'\["dist".*?\]', workflow, re.S)]
        assert_that(jobs, equal_to([["dist", *first], ["dist", *first, *second]]))
