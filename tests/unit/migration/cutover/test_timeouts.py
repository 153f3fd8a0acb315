"""The commands of a cutover that fail or hang; `nft` and `systemctl` are scripts."""

import os
import shutil
from contextlib import ExitStack
from pathlib import Path
from threading import Event

from hamcrest import assert_that, contains_string, ends_with, equal_to, none, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import CutoverFailed
from flip.migration.cutover import daemons, firewall
from flip.migration.cutover.host import LinuxHost
from tests.support.waiting import LIMIT
from tests.unit.kernel.fake import ETH0

HANG = f"exec {shutil.which('sleep')} 60"


class TimeoutTests(SynchronousTestCase):
    def setUp(self):
        self.bin = Path(self.mktemp()).absolute()
        self.bin.mkdir()
        self.addCleanup(os.environ.__setitem__, "PATH", os.environ["PATH"])
        os.environ["PATH"] = str(self.bin)
        self.patch(firewall, "NFT_TIMEOUT", 0.2)
        self.patch(daemons, "SYSTEMCTL_TIMEOUT", 0.2)
        self.daemon, self.host = daemons.ManagedDaemon("new", None, None), LinuxHost(None)

    def install(self, name, script):
        (self.bin / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.bin / name).chmod(0o755)

    def test_table_whose_installation_times_out_is_deleted(self):
        """The kernel may have accepted it. A second timeout must not hide the first."""
        scripts = []

        def nft(command, *, input, **options):
            scripts.append(input)
            return run_command(command, input=input, **options)

        run_command = firewall.run_command
        self.patch(firewall, "run_command", nft)
        self.install("nft", HANG)
        with ExitStack() as cleanup:
            error = self.assertRaises(CutoverFailed, firewall.mute, ["10.0.0.9"], [ETH0], cleanup)
        assert_that(error.details, ends_with("'nft -f -' timed out after 0.2 s."))
        assert_that(scripts[1], ends_with("delete table netdev flip_cutover_mute\n"))

    def test_peers_are_served_while_work_blocks(self):
        served = Event()
        result = self.host.meanwhile(lambda: served.wait(LIMIT), lambda _: served.set())
        assert_that(result, equal_to(True))

    def test_start_or_stop_command_reports_its_failure(self):
        self.install("hang", HANG)
        self.install("fail", "echo no unit; exit 5")
        self.install("pass", "")
        assert_that(self.host.run(["hang"], 0.2), contains_string("did not exit within 0.2 s"))
        assert_that(self.host.run(["fail"], LIMIT), ends_with("status 5: no unit."))
        assert_that(self.host.run(["absent"], LIMIT), starts_with("Cannot run 'absent'"))
        assert_that(self.host.run(["pass"], LIMIT), none())

    def test_ruleset_that_cannot_be_listed_may_masquerade(self):
        self.install("nft", HANG)
        assert_that(firewall.may_masquerade(), equal_to(True))

    def test_systemctl_that_hangs_is_reported(self):
        self.install("systemctl", HANG)
        error = self.assertRaises(CutoverFailed, self.daemon.unit_property, "LoadState")
        assert_that(error.details, starts_with("'systemctl show"))
        failure = self.daemon.set_enabled(True)
        assert_that(failure, equal_to("'systemctl enable new' timed out after 0.2 s"))
