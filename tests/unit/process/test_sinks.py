"""Log files and pipes, and external changes to them."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
from pathlib import Path

from hamcrest import assert_that, equal_to, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.process.log_file import LogFile
from flip.process.sinks import SharedStream
from tests.support.matchers import has_entries


class SinkTestCase(SynchronousTestCase):
    """Has a directory with a log."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).resolve()
        self.directory.mkdir()
        self.path = self.directory / "log"
        self.leaving = threading.Event()

    def contents(self) -> dict[str, str]:
        """Return the contents of all files, by name."""
        return {path.name: path.read_text() for path in self.directory.iterdir()}


class StreamTests(SinkTestCase):
    """Standard output as a file, a pipe or a device."""

    def opened(self) -> SharedStream:
        fd = os.open(self.path, os.O_WRONLY | os.O_CREAT)  # as a shell's > does
        self.addCleanup(os.close, fd)
        return SharedStream(fd, self.leaving)

    def test_renew_reopens_the_file_only_after_a_rename(self) -> None:
        stream = self.opened()
        self.path.chmod(0o644)
        stream.write(b"one\n")
        self.path.rename(self.directory / "log.1")
        self.addCleanup(os.umask, os.umask(0o077))
        stream.write(b"two\n")
        stream.renew()
        stream.write(b"three\n")
        stream.renew()
        stream.write(b"four\n")
        assert_that(self.contents(), equal_to({"log.1": "one\ntwo\n", "log": "three\nfour\n"}))
        assert_that(self.path.stat().st_mode & 0o777, equal_to(0o644))

    def test_truncated_file_has_no_hole_before_the_next_line(self) -> None:
        stream = self.opened()
        stream.write(b"one\n")
        os.truncate(self.path, 0)
        stream.write(b"two\n")
        assert_that(self.contents(), equal_to({"log": "two\n"}))

    def test_file_offset_that_the_lease_watchdog_shares_is_not_used(self) -> None:
        if sys.platform != "linux":
            self.skipTest("needs a pwrite that appends")
        with self.path.open("wb", buffering=0) as file:
            SharedStream(file.fileno(), self.leaving).write(b"one\n")
            assert_that(file.tell(), equal_to(0))

    def test_lease_watchdog_can_log_without_loading_twisted(self) -> None:
        program = "import sys, flip.process.sinks; print('twisted' in sys.modules)"
        printed = subprocess.check_output([sys.executable, "-c", program], text=True)
        assert_that(printed, equal_to("False\n"))

    def test_old_file_is_used_if_reopening_fails(self) -> None:
        stream = self.opened()
        moved = self.directory.with_name("moved")
        self.directory.rename(moved)
        stream.renew()
        stream.write(b"one\n")
        error, line = (moved / "log").read_text().splitlines()
        assert_that(error, starts_with(f"cannot reopen {self.path}"))
        assert_that(line, equal_to("one"))

    def test_non_blocking_pipe_gets_all_data_and_stays_non_blocking(self) -> None:
        read_end, write_end = os.pipe()
        self.addCleanup(os.close, write_end)
        os.set_blocking(write_end, False)
        data = os.urandom(1 << 20)
        writer = threading.Thread(target=SharedStream(write_end, self.leaving).write, args=(data,))
        writer.start()
        with open(read_end, "rb") as file:
            assert_that(file.read(len(data)) == data, equal_to(True))
        writer.join()
        assert_that(os.get_blocking(write_end), equal_to(False))

    def test_write_to_a_full_disk_is_retried_until_shutdown(self) -> None:
        if not os.path.exists("/dev/full"):
            self.skipTest("needs /dev/full")
        fd = os.open("/dev/full", os.O_WRONLY)
        self.addCleanup(os.close, fd)
        stream = SharedStream(fd, self.leaving)
        writer = threading.Thread(target=stream.write, args=(b"one\n",))
        writer.start()
        writer.join(0.05)
        assert_that(writer.is_alive(), equal_to(True))
        self.leaving.set()
        writer.join()


class LogFileTests(SinkTestCase):
    """The file of ``--logfile``."""

    def test_file_rotates_by_size_and_on_renew(self) -> None:
        log = LogFile(self.path, 8, None, self.leaving)
        for line in (b"one\n", b"two\n", b"three\n"):
            log.write(line)
        assert_that(self.contents(), equal_to({"log.1": "one\ntwo\n", "log": "three\n"}))
        log.renew()
        log.write(b"four\n")
        assert_that(
            self.contents(),
            equal_to({"log.2": "one\ntwo\n", "log.1": "three\n", "log": "four\n"}),
        )

    def test_rotation_finds_exactly_its_own_files(self) -> None:
        (self.directory / "log[a].x.7").write_text("other")
        log = LogFile(self.directory / "log[a]", 1, None, self.leaving)
        for line in (b"1", b"2", b"3"):
            log.write(line)
        expected = {"log[a].2": "1", "log[a].1": "2", "log[a]": "3", "log[a].x.7": "other"}
        assert_that(self.contents(), equal_to(expected))

    def test_number_of_rotated_files_is_limited(self) -> None:
        log = LogFile(self.path, 1, 2, self.leaving)
        for line in (b"1", b"2", b"3", b"4"):
            log.write(line)
        assert_that(self.contents(), equal_to({"log.2": "2", "log.1": "3", "log": "4"}))

    def test_rotation_keeps_the_mode_and_never_changes_the_umask(self) -> None:
        """The umask also applies to the files and hooks that other threads create meanwhile."""
        log = LogFile(self.path, 1, None, self.leaving)
        self.path.chmod(0o604)
        self.patch(os, "umask", lambda mask: self.fail("the umask was changed"))
        for line in (b"1", b"2"):
            log.write(line)
        assert_that(self.contents(), equal_to({"log.1": "1", "log": "2"}))
        assert_that(self.path.stat().st_mode & 0o777, equal_to(0o604))

    def test_external_rotation_disables_the_built_in_one(self) -> None:
        log = LogFile(self.path, 5, None, self.leaving)
        log.write(b"one\n")
        self.path.rename(self.directory / "log.1")
        self.path.touch(0o640)
        log.renew()
        for line in (b"two\n", b"three\n", b"four\n"):
            log.write(line)
        expected = {"log.1": "one\n", "log": "two\nthree\nfour\n"}
        assert_that(self.contents(), equal_to(expected))
        assert_that(self.path.stat().st_mode & 0o777, equal_to(0o640))

    def test_device_is_never_rotated(self) -> None:
        self.path.symlink_to(os.devnull)
        log = LogFile(self.path, 1, None, self.leaving)
        log.renew()
        log.write(b"1")
        assert_that(os.listdir(self.directory), equal_to(["log"]))

    def test_file_keeps_growing_if_it_cannot_be_renamed(self) -> None:
        log = LogFile(self.path, 1, None, self.leaving)
        self.patch(os, "rename", _refuse)
        for line in (b"1", b"2", b"3"):
            log.write(line)
        assert_that(self.contents(), has_entries(log="123"))


def _refuse(*_: object) -> None:
    raise PermissionError
