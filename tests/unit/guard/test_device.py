"""Tests for `LinuxWatchdog`, in processes that see a stand-in for the device."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from hamcrest import assert_that, calling, contains_string, equal_to, none, raises
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.device import LinuxWatchdog, device_path, inspect
from flip.guard.fence import RECORD, Arming, UnusableDevice
from tests.labs.watchdog.stand_in import ITCO, StandIn
from tests.support.checkout import ROOT
from tests.support.required import require
from tests.support.waiting import wait_until

PROGRAM = """
import os, sys
sys.path.insert(0, {root!r})
from flip.guard.device import *
path, directory = device_path(None, os.environ), {directory!r}
device = LinuxWatchdog(directory)
try:
    {code}
except UnusableDevice as error:
    print(error)
"""


class DeviceTests(SynchronousTestCase):
    if sys.platform != "linux":
        skip = "needs Linux"

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = directory.name

    def stand_in(self, **options):
        require("cc")
        self.device = StandIn(Path(self.directory, "dog"), **options)
        self.addCleanup(self.device.close)

    def execute(self, code):
        program = PROGRAM.format(root=str(ROOT), directory=self.directory, code=code)
        command = [sys.executable, "-IS", "-c", program]
        environ = self.device.environment
        return subprocess.check_output(command, env=environ, text=True, timeout=100).strip()

    def test_timeout_is_the_drivers_and_only_disarming_stops_the_device(self):
        self.stand_in(shortest=50)
        found = self.execute(
            "device.open(path); print(device.set_timeout(3), os.get_inheritable(device._fd));"
            " device.feed(); device.close(disarm=False);"
            " print(host_problems(path, directory, {'db': 600}))"
        )
        assert_that(found.splitlines()[0], equal_to("50 False"))
        assert_that(found, contains_string("in use"))
        assert_that(self.device.armed, equal_to(True))
        self.execute("device.open(path); device.close(disarm=True)")
        wait_until(lambda: not self.device.armed, "the device is disarmed")
        found = self.execute("print(host_problems(path, directory, {'db': 12}))")
        assert_that(found, contains_string("requires a lease of at least 151000"))
        assert_that(self.device.opens, equal_to(2))

    def test_driver_is_identified_without_opening_the_device(self):
        self.stand_in(**ITCO)
        (self.device.directory / "fw_version").write_text("3\n")
        assert_that(self.execute("print(device.inspect(path).delay)"), equal_to("8"))
        assert_that(self.device.opens, equal_to(0))

    def test_nowayout_device_is_recognized_without_opening_it(self):
        self.stand_in(nowayout=True)
        assert_that(self.execute("device.inspect(path)"), contains_string("is nowayout"))
        assert_that(self.device.opens, equal_to(0))

    def test_device_without_magic_close_is_refused(self):
        self.stand_in(magic_close=False)
        assert_that(self.execute("device.open(path)"), contains_string("magic close"))

    def test_other_files_are_not_watchdog_devices(self):
        for path, reason in (
            (os.devnull, "may be nowayout"),
            (self.directory, "not a character device"),
            (f"{self.directory}/absent", "does not exist"),
        ):
            assert_that(calling(inspect).with_args(path), raises(UnusableDevice, reason))

    def test_record_lasts_until_the_host_restarts(self):
        arming, file = Arming("/dev/dog", frozenset({("db", "a")})), Path(self.directory, RECORD)
        LinuxWatchdog(self.directory).record(arming)
        assert_that(LinuxWatchdog(self.directory).recorded(), equal_to(arming))
        file.write_text(json.dumps(["an earlier boot", *json.loads(file.read_text())[1:]]))
        assert_that(LinuxWatchdog(self.directory).recorded(), none())

    def test_record_that_cannot_be_written_makes_the_device_unusable(self):
        Path(self.directory, f".{RECORD}.new").mkdir()
        recording = calling(LinuxWatchdog(self.directory).record)
        assert_that(recording.with_args(Arming("/dev/dog", frozenset())), raises(UnusableDevice))

    def test_tests_cannot_reach_a_real_device(self):
        assert_that(os.path.exists(device_path(None, os.environ)), equal_to(False))
        assert_that(os.open.__name__, equal_to("guarded_open"))
