"""Tests for `flip.base.volatile`, and for the records that use it."""

import os
import shutil
import signal
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.base import volatile
from flip.base.boot_records import TmpfsRecord
from flip.base.volatile import VolatileFile, create_directory, remove_directory
from flip.guard.device import LinuxWatchdog
from flip.guard.fence import Arming
from flip.guard.lock import GuardLock
from flip.process.programs.running_hooks import RunningHooks

POINT = ("db", "a")
ARMING = Arming("/nonexistent/watchdog", frozenset({POINT}))


class VolatileTestCase(SynchronousTestCase):
    """A state directory, and a parent for its directory in memory."""

    skip = None if os.access("/dev/shm", os.W_OK) else "needs /dev/shm"

    def setUp(self):
        self.state = Path(self.mktemp()).absolute()
        self.state.mkdir()
        memory = TemporaryDirectory(dir="/dev/shm")
        self.addCleanup(memory.cleanup)
        self.memory = Path(memory.name)
        self.patch(volatile, "PARENTS", (str(self.memory / "missing"), memory.name))


class DirectoryTests(VolatileTestCase):
    """The location of a record."""

    def path(self):
        return Path(VolatileFile(self.state / "record").for_writing())

    def test_record_is_on_the_disk_until_a_daemon_creates_the_directory(self):
        assert_that(self.path().parent, equal_to(self.state))
        create_directory(self.state)
        assert_that(self.path().parent.parent, equal_to(self.memory))

    def test_each_state_directory_has_one_directory(self):
        (self.state / "other").mkdir()
        (self.state / "alias").symlink_to(self.state)
        for name in (".", "alias", "other"):
            create_directory(self.state / name)
        assert_that(os.listdir(self.memory), has_length(2))

    def test_parent_must_be_a_tmpfs(self):
        self.patch(volatile, "MOUNTS", os.devnull)
        self.assertRaises(OSError, create_directory, self.state)

    def test_directory_that_others_can_write_is_not_used(self):
        create_directory(self.state)
        self.path().parent.chmod(0o777)
        self.assertRaises(FileExistsError, create_directory, self.state)
        assert_that(self.path().parent, equal_to(self.state))

    def test_directory_of_a_different_user_is_not_used(self):
        if os.geteuid():
            self.skipTest("needs root")
        create_directory(self.state)
        os.chown(self.path().parent, 12345, -1)
        assert_that(self.path().parent, equal_to(self.state))

    def test_deleted_directory_is_created_again(self):
        create_directory(self.state)
        file = VolatileFile(self.state / "record")
        path = file.for_writing()
        shutil.rmtree(os.path.dirname(path))
        assert_that(file.for_writing(), equal_to(path))

    def test_directory_is_removed_only_without_records(self):
        create_directory(self.state)
        self.path().write_text("running")
        remove_directory(self.state)
        assert_that(self.path().read_text(), equal_to("running"))
        self.path().write_text("")
        remove_directory(self.state)
        assert_that(os.listdir(self.memory), empty())


class RunningHooksTests(VolatileTestCase):
    """The daemon's list of hooks, in which this process stands for a hook."""

    def killed_by_next_run(self):
        killed = []
        RunningHooks(self.state / "hooks", kill=lambda *call: killed.append(call)).end_former()
        return killed

    def test_hook_is_recorded_without_the_disk(self):
        create_directory(self.state)
        RunningHooks(self.state / "hooks").add(os.getpid())
        assert_that(self.killed_by_next_run(), equal_to([(os.getpid(), signal.SIGKILL)]))
        assert_that(os.listdir(self.state), empty())

    def test_hook_of_an_earlier_version_is_killed_once(self):
        RunningHooks(self.state / "hooks").add(os.getpid())
        create_directory(self.state)
        assert_that(self.killed_by_next_run(), has_length(1))
        assert_that(self.killed_by_next_run(), empty())


class GuardLockTests(VolatileTestCase):
    """The guards' lock on the disk, with its record in memory."""

    def lock(self):
        lock = GuardLock(str(self.state / "guard"), self.fail, os.getppid())
        self.addCleanup(lock.give_up)
        return lock

    def evicted(self):
        killed = []
        self.patch(os, "kill", lambda pid, number: killed.append(pid))
        self.lock().evict()
        return killed

    def test_holder_and_hooks_are_recorded_without_writing_to_the_disk(self):
        create_directory(self.state)
        path = self.state / "guard"
        path.touch()
        os.utime(path, (0, 0))
        holder = self.lock()
        holder.take()
        holder.extend(POINT, 5.0, 77)
        assert_that(self.evicted(), equal_to([os.getpid()]))
        holder.give_up()
        assert_that(self.lock().take(), equal_to({POINT: (5.0, 77)}))
        assert_that(path.stat().st_mtime, equal_to(0))

    def test_guard_of_an_earlier_version_is_awaited_evicted_and_succeeded(self):
        earlier = self.lock()
        earlier.take()
        earlier.extend(POINT, 5.0, 77)
        create_directory(self.state)
        successor = self.lock()
        self.assertIsNone(successor.take())
        assert_that(self.evicted(), equal_to([os.getpid()]))
        earlier.give_up()
        assert_that(successor.take(), equal_to({POINT: (5.0, 77)}))
        successor.give_up()
        assert_that(successor.take(), equal_to({}))


class BootRecordTests(VolatileTestCase):
    def test_record_reaches_the_next_run_only_through_memory(self):
        path = self.state / "record"
        TmpfsRecord(path).save(b"first")
        assert_that(os.listdir(self.state), empty())
        path.write_bytes(b"before the reboot")
        assert_that(TmpfsRecord(path).load(), equal_to(b""))
        create_directory(self.state)
        assert_that(TmpfsRecord(path).load(), equal_to(b""))
        TmpfsRecord(path).save(b"second")
        assert_that(TmpfsRecord(path).load(), equal_to(b"second"))


class ArmingTests(VolatileTestCase):
    """The record that the watchdog device is armed."""

    def test_arming_is_recorded_without_the_disk(self):
        create_directory(self.state)
        LinuxWatchdog(str(self.state)).record(ARMING)
        assert_that(LinuxWatchdog(str(self.state)).recorded(), equal_to(ARMING))
        assert_that(os.listdir(self.state), empty())

    def test_arming_of_an_earlier_version_counts_until_it_is_erased(self):
        LinuxWatchdog(str(self.state)).record(ARMING)
        create_directory(self.state)
        device = LinuxWatchdog(str(self.state))
        assert_that(device.recorded(), equal_to(ARMING))
        device.record(None)
        self.assertIsNone(device.recorded())
