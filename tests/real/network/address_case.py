"""The base class of tests of real nodes that hold addresses."""

import sys
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import TRACEBACK
from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.end_to_end.exclusive import format_measurements
from tests.real.network.addresses import AddressLan
from tests.real.network.namespaces import unavailable


class AddressTestCase(SynchronousTestCase):
    """A LAN with three nodes, of which flip and flip1 hold addresses."""

    skip = unavailable()

    def cluster_with(self, **options: Any) -> AddressLan:
        """Return a started cluster that serves all VIPs, and is closed with the test."""
        cluster = AddressLan(**QUICK_GOSSIP | options)
        cluster.__enter__()
        self.addCleanup(cluster.close)
        return cluster

    def report(self, **values: float) -> None:
        """Print measurements; benchmarks/ checks the promised figures."""
        print(self.id().rsplit(".", 1)[-1], format_measurements(**values), file=sys.__stdout__)

    def assert_no_traceback(self, cluster: AddressLan) -> None:
        for id in IDS:
            self.assertNotIn(TRACEBACK, cluster.logged(id))
