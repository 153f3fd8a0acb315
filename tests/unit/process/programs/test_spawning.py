"""A process starts in the same state, whatever the state of the daemon."""

import errno
import gc
import os
import signal
import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.process.programs.spawning import spawn

WITH_PENDING_SIGNAL = """
import os, signal
from flip.process.programs.spawning import spawn
from flip.process.reexec import keep_signals_across_forks
keep_signals_across_forks()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
os.kill(os.getpid(), signal.SIGTERM)
print(os.waitpid(spawn([b"/bin/true"], {}, []), 0)[1], len(signal.sigpending()))
"""
# With SIGTTOU ignored, as in a node. A fork would run the handler.
COUNTING_FORKS = """
import os, signal
from flip.process.programs.spawning import spawn
forks = []
os.register_at_fork(before=lambda: forks.append(1))
signal.signal(signal.SIGTTOU, signal.SIG_IGN)
signal.pthread_sigmask(signal.SIG_SETMASK, [])
print(os.waitpid(spawn([b"/bin/true"], {}, []), 0)[1], len(forks))
"""


class SpawnTests(SynchronousTestCase):
    if not Path("/proc/self/status").exists():
        skip = "needs /proc"

    def output(self, *argv):
        """Return the PID of a program, and what it has printed."""
        reader, writer = os.pipe()
        with open(os.devnull) as null, open(reader) as printed:
            try:
                pid = spawn([*map(os.fsencode, argv)], {}, [null.fileno(), writer])
            finally:
                os.close(writer)
            text = printed.read()
        os.waitpid(pid, 0)
        return pid, text

    def test_process_leads_a_session(self):
        pid, stat = self.output("/bin/cat", "/proc/self/stat")
        assert_that(stat.split()[4:6], equal_to([str(pid)] * 2))

    def assert_default_signals(self):
        _, status = self.output("/bin/cat", "/proc/self/status")
        fields = dict(line.split(":", 1) for line in status.splitlines())
        standard = [int(fields[name], 16) % 2**31 for name in ("SigIgn", "SigBlk")]
        assert_that(standard, equal_to([0, 0]))

    def ignore(self, number):
        self.addCleanup(signal.signal, number, signal.signal(number, signal.SIG_IGN))

    def test_signal_is_ignored_only_by_the_daemon(self):
        self.ignore(signal.SIGUSR1)
        self.assert_default_signals()
        assert_that(signal.getsignal(signal.SIGUSR1), equal_to(signal.SIG_IGN))

    def test_signal_is_ignored_again_after_a_failure(self):
        self.ignore(signal.SIGUSR1)
        self.assertRaises(OSError, self.output, "/nonexistent")
        assert_that(signal.getsignal(signal.SIGUSR1), equal_to(signal.SIG_IGN))

    def test_signal_is_blocked_only_by_the_daemon(self):
        self.ignore(signal.SIGUSR1)
        former = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2])
        self.addCleanup(signal.pthread_sigmask, signal.SIG_SETMASK, former)
        self.assert_default_signals()
        own = signal.pthread_sigmask(signal.SIG_BLOCK, [])
        assert_that(own, equal_to({*former, signal.SIGUSR2}))

    def test_no_other_descriptor_is_inherited(self):
        with open(os.devnull) as other:
            os.set_inheritable(other.fileno(), True)
            _, listing = self.output("/bin/ls", "/proc/self/fd")
        assert_that(listing.split(), equal_to(["0", "1", "2", "3"]), "3 is that of the listing")

    def test_failure_is_raised_and_leaves_no_child(self):
        children = Path(f"/proc/self/task/{os.getpid()}/children")
        before = children.exists() and children.read_text()
        error = self.assertRaises(OSError, self.output, "/nonexistent")
        assert_that(error.errno, equal_to(errno.ENOENT))
        self.assertRaises(ValueError, self.output, "/bin/echo", "\0")
        assert_that(children.exists() and children.read_text(), equal_to(before))

    def test_exit_status_is_left_for_the_caller(self):
        """`subprocess` reaps the processes of discarded objects whenever it starts one."""
        reader, writer = os.pipe()
        pid = spawn([b"/bin/sh", b"-c", b"read line; exit 7"], {}, [reader])
        os.close(reader)
        gc.collect()
        os.close(writer)
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        self.output("/bin/true")
        assert_that(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), equal_to(7))

    def test_daemon_does_not_fork(self):
        printed = subprocess.check_output([sys.executable, "-c", COUNTING_FORKS], text=True)
        assert_that(printed.split(), equal_to(["0", "0"]))

    def test_signal_that_the_daemon_has_deferred_does_not_reach_the_process(self):
        printed = subprocess.check_output([sys.executable, "-c", WITH_PENDING_SIGNAL], text=True)
        assert_that(printed.split(), equal_to(["0", "1"]))
