"""The owner of an exclusive data point has its state and its log on a frozen file system."""

import os
import signal

from hamcrest import assert_that, empty
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.guard.core import LOST
from tests.real.end_to_end.exclusive import now, overlaps
from tests.real.network.freezing import LoopDisk
from tests.real.network.lans import ExclusiveLan
from tests.real.network.namespaces import unavailable

OWNER = IDS[0]


class FrozenOwnerTests(SynchronousTestCase):
    """The other two nodes have working disks, so they can grant leases."""

    skip = unavailable()

    def setUp(self):
        self.disk = LoopDisk(self)
        self.cluster = ExclusiveLan()
        self.addCleanup(self.cluster.close)
        (self.cluster.root / OWNER / "state").symlink_to(self.disk.path)
        self.cluster.workspace.log(OWNER).symlink_to(self.disk.path / "log")
        self.cluster.__enter__()
        self.cluster.await_default_placement()

    def replace_guard(self):
        """Kill the guard. The daemon logs that, so one of its threads hangs from then on."""
        cluster = self.cluster
        former = cluster.guard(OWNER)
        since = now()
        os.kill(former, signal.SIGKILL)

        def replaced():
            status = cluster.status(OWNER)
            return status and status["guard"]["ready"] and status["guard"]["pid"] != former

        cluster.wait(replaced, 10, "a new guard answers")
        assert_that(cluster.records_since(since, OWNER, "down", "begin"), empty())

    def test_isolated_owner_releases_before_the_majority_takes_over(self):
        """It also answers while a reload waits to move its control socket to the frozen disk."""
        cluster = self.cluster
        cluster.write(control=str(self.disk.path / "{id}.sock"))
        with self.disk.frozen():
            cluster.nodes[OWNER].send(signal.SIGHUP)
            cluster.lan.split([cluster.hosts[OWNER]])
            cluster.await_served(without=OWNER)
            cluster.wait(lambda: cluster.status(OWNER), 10, "the node answers")
        cluster.wait((self.disk.path / f"{OWNER}.sock").exists, 10, "the socket moves")
        assert_that(overlaps(cluster.spans()), empty())

    def test_guard_that_started_in_the_freeze_releases_when_the_daemon_is_killed(self):
        cluster = self.cluster
        with self.disk.frozen():
            self.replace_guard()
            since = now()
            cluster.nodes[OWNER].send(signal.SIGKILL)
            cluster.wait(
                lambda: cluster.records_since(since, OWNER, "down", "end"), 10, "the guard releases"
            )
        cluster.await_log(OWNER, f"because {LOST}")  # and not at the deadline
