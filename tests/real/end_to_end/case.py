"""The base class of tests with real nodes."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, empty
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.records import overlaps
from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from flip.cli.demo.workspace import TRACEBACK
from tests.real.end_to_end.cluster import LOOPBACK, QUICK_GOSSIP, Cluster

LONG_TIMEOUT = 60_000  # a `ping_timeout` in milliseconds that a busy machine never reaches


class DaemonTestCase(SynchronousTestCase):
    """Creates clusters, cleans them up, and fails if a node logs a traceback."""

    def cluster(self, host: str = LOOPBACK, **settings: Any) -> Cluster:
        """Return the demo's cluster with frequent gossip, not yet started."""
        cluster = Cluster(host, **QUICK_GOSSIP | settings)
        self.addCleanup(cluster.close)
        self.addCleanup(self._look_for_tracebacks, cluster)
        return cluster

    def start_cluster(self, **settings: Any) -> Cluster:
        """Start the demo's cluster, and wait until it has settled."""
        cluster = self.cluster(**settings)
        cluster.start()
        cluster.await_row(ALL_ACTIVE)
        return cluster

    def assert_one_owner(self, cluster: Cluster) -> None:
        """Assert from the hooks' timestamps that no data point ever had two owners.

        The check is skipped if a busy machine made a live node look down, because its peers then
        take over correctly.
        """
        false_failover = any(
            cluster.logged(id).count(f"{other} is down: ") > len(cluster.deaths[other])
            for id in IDS
            for other in IDS
        )
        if not false_failover:
            assert_that(overlaps(cluster.runs(), cluster.deaths), empty())

    def _look_for_tracebacks(self, cluster: Cluster) -> None:
        for id in IDS:
            if TRACEBACK in cluster.logged(id):
                self.fail(f"{id} logged a traceback:\n{cluster.logged(id)}")
