"""The base class of tests with real nodes of an earlier release."""

import subprocess

from hamcrest import assert_that, equal_to

from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.releases import LAST_RELEASE, installed_release
from tests.support.checkout import ROOT
from tests.support.launcher import BIN

FORCE = ("--yes", "--force")


class ReleaseTestCase(DaemonTestCase):
    """A cluster in which each node runs either the commit `release` or this checkout."""

    release = LAST_RELEASE

    def prepare(self, cluster):
        self.nodes = cluster
        self.old = installed_release(self.release)
        self.path = self.nodes.write()

    def start(self, id, *, old):
        environ = {"PYTHONPATH": str(self.old)} if old else {}
        self.nodes.start(id, path=self.path, environ=environ)

    def install(self, id, *, old):
        """Replace the code under a node, as a package manager does; return its directory."""
        installed = self.nodes.root / f"{id}-installed"
        link = installed.with_suffix(".new")
        link.symlink_to(self.old if old else ROOT)
        return link.replace(installed)

    def flip(self, id, *args, old=False):
        """Run a command that must succeed; return its output."""
        control = str(self.nodes.root / id / "control")
        done = subprocess.run(
            [BIN / "flip", *args, "--socket", control],
            env={"PYTHONPATH": str(self.old if old else ROOT)},
            capture_output=True,
            text=True,
            check=False,
        )
        assert_that(done.returncode, equal_to(0), f"{args}: {done.stdout}{done.stderr}")
        return done.stdout
