"""Daemons of the last release keep working while pip installs this version under them."""

import os
import signal
import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, not_

import flip
from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import TRACEBACK
from tests.end_to_end.exclusive import ExclusiveCluster, overlaps
from tests.end_to_end.release_case import ReleaseTestCase
from tests.end_to_end.releases import LAST_RELEASE, ROOT, VERSIONS, install, installed_release

LATE_IMPORTS = Path(__file__).with_name("late_imports.py")


class LateImportTests(ReleaseTestCase):
    def test_every_late_import_of_the_daemon_succeeds(self):
        installed = install(installed_release(LAST_RELEASE), Path(self.mktemp()).absolute())
        with subprocess.Popen(
            [sys.executable, "-P", LATE_IMPORTS],
            env={"PYTHONPATH": str(installed)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as daemon:
            assert_that(daemon.stdout.readline(), equal_to("loaded\n"))
            install(ROOT, installed)
            output, _ = daemon.communicate("\n")
        assert_that(daemon.returncode, equal_to(0), output)
        assert_that(output, contains_string("import HostAddresses"))


class ExclusiveTests(ReleaseTestCase):
    """Each node holds one data point of an exclusive system, and has a lease watchdog."""

    release = LAST_RELEASE

    def setUp(self):
        cluster = ExclusiveCluster()
        self.addCleanup(cluster.close)
        self.prepare(cluster)
        installed = install(self.old, cluster.root / "installed")
        cluster.start(path=self.path, environ={"PYTHONPATH": str(installed)})
        cluster.await_default_placement()
        install(ROOT, installed)

    def assert_unharmed(self):
        assert_that(overlaps(self.nodes.spans()), empty())
        for id in IDS:
            assert_that(self.nodes.logged(id), not_(contains_string(TRACEBACK)))

    def test_commands_that_load_modules_work(self):
        cluster = self.nodes
        self.flip("flip", "move", "a", "flip2")
        cluster.await_settled({"flip2": {"a", "c"}})
        self.flip("flip1", "disable", "ip", "--yes")
        assert_that(set().union(*cluster.holders().values()), empty())
        self.flip("flip1", "enable", "ip", "--yes")
        cluster.await_settled({"flip2": {"a", "c"}})
        assert_that(cluster.status("flip"), has_entries(version=VERSIONS[LAST_RELEASE]))
        self.assert_unharmed()

    def test_old_watchdog_releases_and_a_new_one_serves_an_old_daemon(self):
        cluster = self.nodes
        killed = cluster.guard("flip")
        os.kill(killed, signal.SIGKILL)
        cluster.wait(lambda: {*cluster.guards("flip")} - {killed}, 20, "flip has a new watchdog")
        cluster.await_default_placement()
        for id in ("flip", "flip1"):
            cluster.kill(id)
            cluster.await_served(without=id)
            self.start(id, old=False)
            cluster.await_default_placement()
            assert_that(cluster.status(id), has_entries(version=flip.__version__))
        self.assert_unharmed()
