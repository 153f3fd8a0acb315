"""preinst, in a temporary root directory with a stand-in for /proc."""

import os
import subprocess
from itertools import count
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, string_contains_in_order
from twisted.trial.unittest import SynchronousTestCase

from flip.base.support import OLDEST_SUPPORTED
from tests.support.checkout import ROOT
from tests.support.required import require
from tools.maintainer.nodes import HOME
from tools.maintainer.runtime import SITE

PREINST = ROOT / "debian/preinst"
NODE = f"{HOME}/bin/python3 -s {HOME}/bin/twistd --nodaemon flip"
TOO_OLD = ("0.2.0.dev20261231+g61165770", "0.4.0", "0.5.0.dev0", "0.5.0.dev20270104+gbbec269b")
RECENT = ("0.5.0", "0.5.1.dev0", "0.6.0.dev20270105+g98003275.changed", "0.10.0", "1.0.0")


class PreinstTests(SynchronousTestCase):
    def setUp(self):
        require("dpkg")
        self.new_host()

    def new_host(self):
        self.root = Path(self.mktemp()).resolve()
        self.root.mkdir()
        self.pids = count(100)

    def start(self, version, command=NODE, root=None):
        """Add a process. Without a version, it runs with the host's Python."""
        pid = str(next(self.pids))
        prefix = self.root / "usr"
        if version is not None:
            prefix = prefix / "lib/flip-ha/runtimes" / pid
            (prefix / SITE / f"flip-{version}.dist-info").mkdir(parents=True)
        process = self.root / "proc" / pid
        process.mkdir(parents=True)
        (process / "cmdline").write_text(command.replace(" ", "\0") + "\0")
        (process / "exe").symlink_to(prefix / "bin/python3.11")
        (process / "root").symlink_to(root or self.root)

    def upgrade(self, installed):
        command = ["sh", PREINST, "upgrade", installed]
        environ = os.environ | {"DPKG_ROOT": str(self.root)}
        return subprocess.run(command, env=environ, capture_output=True, text=True)

    def assert_accepted(self, installed="0.4.0"):
        ended = self.upgrade(installed)
        assert_that((ended.returncode, ended.stderr), equal_to((0, "")))

    def assert_refused(self, installed="0.4.0"):
        ended = self.upgrade(installed)
        ways = f"to {OLDEST_SUPPORTED} first", "or stop flip on all hosts"
        assert_that(ended.stderr, string_contains_in_order(*ways))
        assert_that(ended.returncode, equal_to(1))

    def test_running_node_that_is_too_old_refuses_the_upgrade(self):
        for version in (None, *TOO_OLD):
            self.new_host()
            self.start(version)
            self.assert_refused()

    def test_stopped_node_of_any_version_is_upgraded(self):
        self.assert_accepted("0.2.0~dev20261226.113045+g7c2254b0")

    def test_recent_nodes_are_upgraded_even_after_a_refused_downgrade(self):
        for version in RECENT:
            self.start(version)
        self.assert_accepted(installed="0.4.0")

    def test_node_that_was_never_restarted_into_the_installed_version_is_named(self):
        self.start("0.5.0")
        self.start("0.4.0")
        self.assert_refused(installed="0.5.0")
        assert_that(self.upgrade("0.5.0").stderr, contains_string("process 101"))

    def test_commands_containers_and_other_installations_do_not_count(self):
        self.start("0.4.0", f"{HOME}/bin/python3 -s /usr/bin/flip health")
        self.start("0.4.0", root=self.root / "usr")
        self.start(None, NODE.replace(HOME, "/opt/flip"))
        (self.root / "proc/200").mkdir()  # it is exiting
        self.assert_accepted()
