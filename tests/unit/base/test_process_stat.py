"""Tests for `flip.base.process_stat`."""

import os
import time
from pathlib import Path

from hamcrest import assert_that, equal_to, has_properties, less_than_or_equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.process_stat import ProcessStat, read_stat


class ReadTests(SynchronousTestCase):
    def setUp(self):
        self.process = Path(self.mktemp())
        self.process.mkdir()

    def read(self, name=b"sh", state=b"S"):
        line = b"7 (%s) %s 5%s 99 0 0\n" % (name, state, b" 0" * 17)
        (self.process / "stat").write_bytes(line)
        return read_stat(self.process)

    def test_name_of_the_program_does_not_shift_the_fields(self):
        for name in (b"sh", b"a) Z 1 (b", b"\xff\n"):
            assert_that(self.read(name), equal_to(ProcessStat(False, parent=5, started=99)))

    def test_exited_process_is_a_zombie(self):
        for state in (b"Z", b"X"):
            assert_that(self.read(state=state), has_properties(is_zombie=True))

    def test_missing_or_empty_file_means_that_the_process_is_gone(self):
        self.assertRaises(OSError, read_stat, self.process)
        (self.process / "stat").touch()
        self.assertRaises(OSError, read_stat, self.process)

    def test_this_process_is_read_from_the_kernel(self):
        if not os.path.exists("/proc/self/stat"):
            self.skipTest("needs /proc")
        stat = read_stat("/proc/self")
        assert_that(stat, has_properties(is_zombie=False, parent=os.getppid()))
        started = stat.started / os.sysconf("SC_CLK_TCK")
        assert_that(started, less_than_or_equal_to(time.clock_gettime(time.CLOCK_BOOTTIME)))
