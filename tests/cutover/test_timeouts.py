"""A cutover whose `nft` or `systemctl` hangs; both are scripts, and the host is a fake."""

import os
import shutil
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, contains_string, ends_with, equal_to, has_item, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.cutover import daemons, firewall, procedure
from flip.cutover.peers import CutoverState
from flip.errors import CutoverFailed
from tests.kernel.fake import ETH0, on

VIP, OTHER_VIP = on("10.0.0.100"), on("10.0.0.101")
HANG = f"exec {shutil.which('sleep')} 60"
TIMED_OUT = "'nft -f -' timed out after 0.5 s"


class FileDaemon(daemons.ManagedDaemon):
    """A daemon that runs while a file is not empty."""

    def __init__(self, name, directory, running):
        self._file = directory / name
        self._file.write_text("\n" * running)
        start, stop = (("/bin/sh", "-c", f"{word} > {self._file}") for word in ("echo", ":"))
        super().__init__(name, start, stop)

    def is_running(self):
        return bool(self._file.read_text())


class AgreeingPeers:
    """Another owner, which completes each step together with this host."""

    ips = ()

    def __init__(self):
        self.own = CutoverState("a", "plan", owner=True)
        self.states = {"b": CutoverState("b", "plan", owner=True)}

    def publish(self, step, failure=None):
        self.own.step = self.states["b"].step = step
        self.own.failure = self.own.failure or failure

    def silent(self, seconds=0):
        return []


class TimeoutTests(SynchronousTestCase):
    def setUp(self):
        self.bin = Path(self.mktemp()).absolute()
        self.bin.mkdir()
        self.addCleanup(os.environ.__setitem__, "PATH", os.environ["PATH"])
        os.environ["PATH"] = str(self.bin)
        self.patch(firewall, "NFT_TIMEOUT", 0.5)
        self.patch(daemons, "SYSTEMCTL_TIMEOUT", 0.5)
        host = SimpleNamespace(addresses={}, links={"eth0": ETH0})
        self.patch(procedure, "listed", lambda: host)
        for name in ("hold", "remove", "keep_masqueraded"):
            self.patch(procedure, name, lambda *args: None)
        self.patch(procedure, "may_masquerade", lambda: False)
        self.patch(procedure.Cutover, "_poll", lambda *args: None)
        self.patch(procedure, "SETTLING", 0)
        self.patch(procedure, "LINGERING", 0)
        self.old = FileDaemon("old", self.bin, running=True)
        self.new = FileDaemon("new", self.bin, running=False)
        self.peers, self.lines = AgreeingPeers(), []

    def install(self, name, script):
        (self.bin / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.bin / name).chmod(0o755)

    def nft_hangs(self, calls):
        """Install an `nft` that logs its input, and hangs in the calls that match a pattern."""
        self.install(
            "nft",
            f'cd {self.bin}; while read -r line; do echo "$line"; done >> scripts\n'
            "read n < calls; n=$((n + 1)); echo $n > calls\n"
            f"case $n in {calls}) {HANG};; esac",
        )

    def cut_over(self):
        scope = SimpleNamespace(
            vips={VIP.ip: None, OTHER_VIP.ip: None}, present=lambda: [VIP], points=lambda _: set()
        )
        procedure.Cutover(
            scope, self.peers, self.old, self.new, [VIP], first=True, timeout=30,
            say=self.lines.append,
        ).run()  # fmt: skip

    def assert_rolled_back(self):
        error = self.assertRaises(CutoverFailed, self.cut_over)
        assert_that(error.details, ends_with(f"{TIMED_OUT}. old is in charge."))
        assert_that(self.peers.own.failure, contains_string(TIMED_OUT))
        assert_that((self.old.is_running(), self.new.is_running()), equal_to((True, False)))

    def test_timeout_after_the_old_daemon_has_stopped_starts_it_again(self):
        self.nft_hangs("2")
        self.assert_rolled_back()
        assert_that(self.lines, has_item("Starting old."))

    def test_rollback_completes_although_nft_always_hangs(self):
        self.nft_hangs("*")
        self.patch(procedure, "hold", lambda _, cleanup: firewall.bypass([(ETH0, ETH0)], cleanup))
        self.assert_rolled_back()

    def test_muting_that_times_out_is_skipped_and_its_table_is_deleted(self):
        self.nft_hangs("1")
        self.cut_over()
        assert_that(self.lines[1], contains_string(TIMED_OUT))
        scripts = (self.bin / "scripts").read_text()
        assert_that(scripts, ends_with("delete table netdev flip_cutover_mute\n"))

    def test_ruleset_that_cannot_be_listed_may_masquerade(self):
        self.install("nft", HANG)
        assert_that(firewall.may_masquerade(), equal_to(True))

    def test_systemctl_that_hangs_is_reported(self):
        self.install("systemctl", HANG)
        error = self.assertRaises(CutoverFailed, self.old.unit_property, "LoadState")
        assert_that(error.details, starts_with("'systemctl show"))
        failure = self.new.set_enabled(True)
        assert_that(failure, equal_to("'systemctl enable new' timed out after 0.5 s"))
