"""All nodes have their state on one frozen file system."""

import signal

from hamcrest import assert_that, contains_string
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode
from flip.cli.demo.scenario import ALL_ACTIVE
from tests.real.end_to_end.cluster import Cluster
from tests.real.network.freezing import LoopDisk
from tests.real.network.namespaces import unavailable


class FrozenDiskTests(SynchronousTestCase):
    skip = unavailable()

    def test_failover_works_and_a_kill_afterwards_leaves_nothing_behind(self):
        disk = LoopDisk(self)
        cluster = Cluster()
        self.addCleanup(cluster.close)
        cluster.configuration["state_dir"] = str(disk.path / "{id}")
        cluster.system["remove_on_start"] = False
        cluster.start()
        cluster.await_row(ALL_ACTIVE)

        def alarmed():
            return AlarmCode.STATE_UNWRITABLE in (cluster.alarms("flip") or ())

        with disk.frozen():
            cluster.nodes["flip1"].send(signal.SIGKILL)
            cluster.wait(lambda: len(cluster.workspace.files("flip")) == 2, 10, "a failover")
            cluster.wait(alarmed, 10, "the alarm")
            restart = cluster.flip("restart", "-c", str(cluster.root / "flip.json"), "--id", "flip")
            assert_that(restart.stderr, contains_string("does not complete a write"))
            cluster.nodes["flip"].send(signal.SIGKILL)
        killed = cluster.nodes["flip"], cluster.nodes["flip1"]
        cluster.wait(lambda: not any(node.running for node in killed), 10, "both exit")
        assert_that((disk.path / "flip" / "journal.stale").exists())
        cluster.start("flip", "flip1")
        cluster.await_row(ALL_ACTIVE)
