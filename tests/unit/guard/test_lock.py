"""The lock file of a node's guards."""

from __future__ import annotations

import errno
import fcntl
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from unittest.mock import Mock

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.disk import DirectoryLock
from flip.guard.lock import MOST_LINES, GuardLock
from flip.guard.takeover import LockWaiter
from tests.support.waiting import LIMIT

POINT = ("ip", "a\nb")


class GuardLockTests(SynchronousTestCase):
    """Two guards of one node."""

    def setUp(self) -> None:
        directory = Path(self.mktemp())
        directory.mkdir()
        self.path = directory / "guard"
        self.notes: list[str] = []

    def lock(self) -> GuardLock:
        return GuardLock(str(self.path), self.notes.append, os.getppid())

    def test_lock_has_one_holder_at_a_time(self) -> None:
        one, two = self.lock(), self.lock()
        assert_that(one.take(), equal_to({}))
        assert_that(two.take(), equal_to(None))
        one.give_up()
        assert_that(two.take(), equal_to({}))
        two.give_up()

    def test_file_system_without_locks_does_not_prevent_a_release(self) -> None:
        self.patch(fcntl, "flock", Mock(side_effect=OSError(errno.ENOLCK, "No locks available")))
        assert_that(self.lock().take(), equal_to({}))
        assert_that(self.notes, has_length(1))

    def test_unusable_record_does_not_prevent_a_release(self) -> None:
        self.patch(GuardLock, "_open_record", Mock(side_effect=OSError(errno.EIO, "I/O error")))
        lock = self.lock()
        self.addCleanup(lock.give_up)
        assert_that(lock.take(), equal_to({}))
        assert_that(self.lock().take(), equal_to(None))

    def test_hook_of_a_different_user_is_still_awaited(self) -> None:
        self.patch(os, "killpg", Mock(side_effect=PermissionError))
        assert_that(self.lock().remains(1234), equal_to(True))

    def take_over_from_a_hook(self, until: float) -> subprocess.Popen[bytes]:
        """Start a session, record it as a dead guard's hook, and take the lock after `until`."""
        process = subprocess.Popen(["sleep", "600"], start_new_session=True)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        former = self.lock()
        former.take()
        former.extend(POINT, until, process.pid)
        former.give_up()
        waiter = LockWaiter(self.lock())
        self.addCleanup(waiter.give_up)
        waiter.take(until + 1, self.notes.append)
        return process

    def test_overdue_hook_is_killed_at_the_takeover(self) -> None:
        process = self.take_over_from_a_hook(time.clock_gettime(time.CLOCK_BOOTTIME) + LIMIT)
        assert_that(process.wait(LIMIT), equal_to(-signal.SIGKILL))

    def test_session_that_has_reused_the_id_of_a_hook_is_spared(self) -> None:
        process = self.take_over_from_a_hook(time.clock_gettime(time.CLOCK_BOOTTIME) - 1)
        process.terminate()
        assert_that(process.wait(LIMIT), equal_to(-signal.SIGTERM))

    def test_hooks_of_an_earlier_boot_are_ignored(self) -> None:
        self.path.write_text('0\n[5.0, "ip", "a", 1234, "earlier"]\n[6.0, "ip", "b", 1235]\n')
        lock = self.lock()
        self.addCleanup(lock.give_up)
        assert_that(lock.take(), equal_to({("ip", "b"): (6.0, 1235)}))

    def test_successor_of_a_dead_guard_finds_its_hooks_in_a_compacted_record(self) -> None:
        one, two = self.lock(), self.lock()
        self.addCleanup(two.give_up)
        one.take()
        one.extend(POINT, 5.0, 1234)
        for _ in range(2 * MOST_LINES):
            one.extend(("ip", "b"), 6.0, 1235)
        one.extend(("ip", "b"), 7.0, 1236)
        os.close(one._fd)  # as the kernel does
        assert_that(two.take(), equal_to({POINT: (5.0, 1234), ("ip", "b"): (7.0, 1236)}))

    def test_dying_daemon_does_not_supersede_its_own_guard(self) -> None:
        daemon = DirectoryLock(self.path.parent)
        daemon.acquire()
        self.addCleanup(daemon.release)
        lock = GuardLock(str(self.path), self.notes.append, os.getpid())
        self.addCleanup(lock.give_up)
        assert_that(lock.take(), equal_to({}))

    def test_orphaned_guard_is_refused_while_a_new_daemon_runs(self) -> None:
        lock, next_daemon = self.lock(), DirectoryLock(self.path.parent)
        next_daemon.acquire()
        assert_that(lock.take(), equal_to({}), "its daemon runs")
        lock.give_up()
        self.patch(os, "getppid", lambda: -1)  # the real parent may be process 1
        assert_that(lock.take(), equal_to(None), "a new daemon runs")
        next_daemon.release()
        assert_that(lock.take(), equal_to({}), "no daemon runs")
        lock.give_up()

    def test_hooks_of_a_dead_holder_are_passed_on_once(self) -> None:
        one = self.lock()
        one.take()
        one.extend(POINT, 12.5)
        one.extend(("ip", "c"), 1.0)
        one.extend(POINT, 13.5)
        os.close(one._fd)  # as the kernel does
        two = self.lock()
        assert_that(two.take(), equal_to({POINT: (13.5, None), ("ip", "c"): (1.0, None)}))
        two.give_up()
        assert_that(two.take(), equal_to({}))
        two.give_up()

    def test_orderly_release_passes_on_only_the_hooks_that_have_not_ended(self) -> None:
        one = self.lock()
        one.take()
        one.extend(POINT, 12.5)
        one.extend(("ip", "c"), 1.0)
        one.extend(POINT, 0.0)
        one.give_up()
        assert_that(one.take(), equal_to({("ip", "c"): (1.0, None)}))
        one.give_up()

    def test_torn_lines_are_skipped(self) -> None:
        self.path.write_bytes(b'17\n[1.5, "ip", "a"]\n[2.5, "i\n[3]\nnull\n\xff\n')
        lock = self.lock()
        assert_that(lock.take(), equal_to({("ip", "a"): (1.5, None)}))
        lock.give_up()

    def test_evict_kills_a_stopped_holder(self) -> None:
        program = (
            "import sys, os, signal; sys.path[:] = eval(sys.argv[2]);"
            "from flip.guard.lock import GuardLock;"
            "GuardLock(sys.argv[1], print, os.getppid()).take(); print(flush=True);"
            "os.kill(os.getpid(), 19)"
        )
        command = [sys.executable, "-c", program, str(self.path), repr(sys.path)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as owner:
            assert owner.stdout is not None
            owner.stdout.readline()
            lock = self.lock()
            assert_that(lock.take(), equal_to(None))
            lock.evict()
            assert_that(owner.wait(10), equal_to(-signal.SIGKILL))
        assert_that(lock.take(), equal_to({}))
        lock.give_up()

    def test_evict_ignores_an_invalid_pid(self) -> None:
        for content in (b"", b"1\n", b"-1\n", b"nonsense\n", b"0\n"):
            self.path.write_bytes(content)
            self.lock().evict()

    def test_unusable_file_is_reported_once_and_bypassed(self) -> None:
        """Releasing resources matters more than the lock."""
        self.path = self.path / "missing" / "guard"
        lock = self.lock()
        assert_that((lock.take(), lock.take()), equal_to(({}, {})))
        lock.extend(POINT, 1.0)
        lock.give_up()
        assert_that(self.notes, has_length(1))
        self.assertIn("continuing", self.notes[0])

    def test_full_disk_is_reported_once_and_tolerated(self) -> None:
        if not os.path.exists("/dev/full"):
            self.skipTest("needs /dev/full")
        lock = self.lock()
        lock.take()
        full = os.open("/dev/full", os.O_WRONLY)
        os.dup2(full, lock._fd)
        os.close(full)
        lock.extend(POINT, 1.0)
        lock.give_up()
        assert_that(self.notes, has_length(1))

    def test_normal_use_produces_no_notes(self) -> None:
        lock = self.lock()
        lock.take()
        lock.extend(POINT, 1.0)
        lock.give_up()
        assert_that(self.notes, empty())
