"""`run_command`, with real processes."""

import os
import select
import signal
import sys
import time

from hamcrest import assert_that, equal_to, has_properties, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.base.subprocesses import run_command
from flip.errors import NoExitStatus
from tests.support.checkout import ROOT

LONG = 60.0  # seconds


def shell(script, timeout=LONG, **options):
    return run_command(["/bin/sh", "-c", script], timeout=timeout, **options)


class ResultTests(SynchronousTestCase):
    """Commands that finish."""

    def test_status_and_both_streams_are_returned(self):
        script = "echo out; echo err >&2; exit 3"
        assert_that(shell(script), has_properties(returncode=3, stdout="out\n", stderr="err\n"))
        merged = shell(script, merge_stderr=True)
        assert_that(merged, has_properties(stdout="out\nerr\n", stderr=""))

    def test_invalid_utf8_is_escaped(self):
        assert_that(shell(r"printf 'a\377'").stdout, equal_to(r"a\xff"))

    def test_input_and_environment_are_passed(self):
        done = shell('read line; echo "$line $NAME"', input="one\n", env={"NAME": "two"})
        assert_that(done.stdout, equal_to("one two\n"))

    def test_standard_input_is_not_inherited(self):
        script = (
            "from flip.base.subprocesses import *; print(run_command(['cat'], timeout=60).stdout)"
        )
        env = {**os.environ, "PYTHONPATH": str(ROOT)}
        done = run_command([sys.executable, "-c", script], timeout=LONG, input="typed", env=env)
        assert_that(done, has_properties(returncode=0, stdout="\n"))

    def test_command_has_its_own_session_only_on_request(self):
        command = [sys.executable, "-S", "-c", "import os; print(os.getsid(0))"]
        for own in (False, True):
            session = int(run_command(command, timeout=LONG, own_session=own).stdout)
            assert_that(session != os.getsid(0), equal_to(own))

    def test_missing_program_is_named(self):
        error = self.assertRaises(NoExitStatus, run_command, ["/nonesuch", "a b"], timeout=LONG)
        expected = "'/nonesuch 'a b'' cannot be started: No such file or directory"
        assert_that(error.details, equal_to(expected))


class TimeoutTests(SynchronousTestCase):
    """A command that hangs, with a child that keeps its output and a FIFO open."""

    def time_out(self, **options):
        """Return the PID of the command's child, and the FIFO."""
        path = self.mktemp()
        os.mkfifo(path)
        fifo = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, fifo)
        script, began = f"exec 3>{path}; sleep {LONG:g} & echo $$ $! >&3; wait", time.monotonic()
        error = self.assertRaises(NoExitStatus, shell, script, timeout=1, **options)
        assert_that(time.monotonic() - began, less_than(LONG / 2))
        assert_that(error.details, equal_to(f"'/bin/sh -c '{script}'' timed out after 1 s"))
        command, child = map(int, os.read(fifo, 100).split())
        self.assertRaises(ProcessLookupError, os.kill, command, 0)  # not even a zombie
        return child, fifo

    def test_command_is_reaped_although_its_child_keeps_the_pipe_open(self):
        child, _ = self.time_out()
        os.kill(child, signal.SIGKILL)

    def test_own_process_group_is_killed(self):
        _, fifo = self.time_out(own_session=True)
        select.select([fifo], [], [], LONG / 2)
        assert_that(os.read(fifo, 1), equal_to(b""))
