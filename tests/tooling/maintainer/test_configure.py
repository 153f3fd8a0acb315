"""The script that finishes an installation, in a temporary root directory."""

import subprocess
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.inspection.installed_version import FAILURE
from tests.support.checkout import ROOT

CONFIGURE = ROOT / "tools/maintainer/configure"


class ConfigureTests(SynchronousTestCase):
    """rpm ignores the script's exit status, so `flip health` needs the record of a failure."""

    def setUp(self):
        self.root = Path(self.mktemp()).resolve()
        self.failure = self.root / FAILURE.relative_to("/")
        for directory in (self.failure.parent, self.root / "etc/flip", self.root / "bin"):
            directory.mkdir(parents=True)

    def configure(self, *arguments, failing=None):
        for program in ("chroot", "systemd-sysusers"):
            stand_in = self.root / "bin" / program
            stand_in.write_text(f"#!/bin/sh\nexit {int(program == failing)}\n")
            stand_in.chmod(0o755)
        environ = {"DPKG_ROOT": str(self.root), "PATH": f"{self.root}/bin:/usr/bin:/bin"}
        return subprocess.run([CONFIGURE, *arguments], env=environ, capture_output=True, text=True)

    def test_failure_of_any_step_is_recorded_until_a_run_succeeds(self):
        retry = "/usr/lib/flip-ha/maintainer/configure"
        for program in ("chroot", "systemd-sysusers"):
            ended = self.configure(failing=program)
            assert_that(ended.returncode, equal_to(1))
            assert_that(ended.stderr, contains_string(f"run '{retry}'"))
            assert_that(self.failure.read_text(), equal_to(f"{retry}\n"))
            assert_that(self.configure().returncode, equal_to(0))
            assert not self.failure.exists()

    def test_dpkg_names_its_own_command(self):
        self.configure("dpkg --configure flip-ha", failing="chroot")
        assert_that(self.failure.read_text(), equal_to("dpkg --configure flip-ha\n"))
