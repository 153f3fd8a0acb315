"""Daemons of the last release keep working while pip installs this version under them."""

import os
import signal

from hamcrest import assert_that, empty, has_entries, starts_with

import flip
from flip.base.version import NEXT
from flip.cli.demo.scenario import IDS
from tests.real.end_to_end.exclusive import ExclusiveCluster, overlaps
from tests.real.end_to_end.installation import Installation, drain_fail_over_and_stop
from tests.real.end_to_end.release_case import ReleaseTestCase
from tests.support.checkout import ROOT
from tests.support.marks import first_tier, needs_prompt_restart

MARKS = [first_tier]


class ReplacedCase(ReleaseTestCase):
    """Each node holds one data point of an exclusive system, and has a lease watchdog."""

    def setUp(self):
        cluster = ExclusiveCluster()
        self.addCleanup(cluster.close)
        self.addCleanup(self._look_for_tracebacks, cluster)
        self.addCleanup(lambda: assert_that(overlaps(cluster.spans()), empty()))
        self.prepare(cluster)
        self.installation = Installation(self.old, cluster.root / "installed")
        cluster.start(path=self.path, environ=self.installation.environ)
        cluster.await_default_placement()
        self.installation.replace(ROOT)


class ExclusiveTests(ReplacedCase):
    def test_nodes_drain_fail_over_and_stop(self):
        drain_fail_over_and_stop(self.nodes)
        assert_that(self.installation.late_imports(), empty())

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


@needs_prompt_restart
class RestartTests(ReplacedCase):
    def test_nodes_restart_into_this_version(self):
        for id in IDS:
            self.flip(id, "restart")
            self.nodes.await_default_placement()
            version = self.nodes.status(id)["version"]
            assert_that(version, starts_with(NEXT))  # the copy names no commit
