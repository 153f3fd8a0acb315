"""The demo's cluster on a real LAN: VIPs move, and a client keeps reaching them."""

from __future__ import annotations

import signal
import time

from hamcrest import assert_that, equal_to, not_none
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import PARTITION_TIME
from flip.cli.demo.workspace import TRACEBACK
from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.lan import DEFAULT_VIP, LanCluster
from tests.real.network.namespaces import unavailable
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

ONE, TWO = DEFAULT_VIP["flip"], DEFAULT_VIP["flip1"]


class LanTestCase(SynchronousTestCase):
    """A LAN with three nodes and a client."""

    skip = unavailable()

    def setUp(self) -> None:
        self.cluster = LanCluster(**QUICK_GOSSIP)
        self.cluster.__enter__()
        self.addCleanup(self.cluster.close)

    def assert_no_traceback(self) -> None:
        for id in self.cluster.hosts:
            self.assertNotIn(TRACEBACK, self.cluster.logged(id))


class FailoverTests(LanTestCase):
    """A node stops and returns."""

    def test_client_reaches_the_owner_after_a_crash_and_a_graceful_stop(self) -> None:
        cluster = self.cluster
        cluster.await_answer(TWO, "flip1")
        cluster.kill("flip1")
        # The dead node's address stays on its host, but the new owner's announcement wins.
        cluster.await_answer(TWO, "flip")
        cluster.start("flip1")
        cluster.await_default_placement()
        cluster.await_answer(TWO, "flip1")
        cluster.nodes["flip1"].send(signal.SIGTERM)
        cluster.nodes["flip1"].wait(10)
        cluster.await_addresses({"flip": {ONE, TWO}, "flip1": set()})
        cluster.await_answer(TWO, "flip")
        self.assert_no_traceback()


class PartitionTests(LanTestCase):
    """The LAN is partitioned, and heals."""

    def test_client_reaches_the_owner_after_a_split_brain_heals(self) -> None:
        """R6."""
        cluster = self.cluster
        # The client is first on the majority's side, then on the isolated node's.
        for id, with_client in (("flip1", False), ("flip", True)):
            other = "flip" if id == "flip1" else "flip1"
            away = [cluster.hosts[id], *([cluster.client] if with_client else [])]
            cluster.await_default_placement()
            cluster.await_answer(DEFAULT_VIP[id], id)
            cluster.lan.split(away)
            cluster.await_addresses({other: {ONE, TWO}, id: {DEFAULT_VIP[id]}})
            cluster.await_answer(DEFAULT_VIP[id], id if with_client else other)
            cluster.lan.split(away, False)
            cluster.await_default_placement()
            cluster.await_answer(DEFAULT_VIP[id], id)
        self.assert_no_traceback()

    def test_nothing_moves_while_all_nodes_are_isolated(self) -> None:
        cluster = self.cluster
        nodes = list(cluster.hosts.values())
        with cluster.probing(TWO) as answers:
            cluster.lan.isolate(nodes)
            cluster.wait(
                lambda: not any((cluster.status(id) or {}).get("in_touch") for id in cluster.hosts),
                10,
                "no node has quorum",
            )
            time.sleep(PARTITION_TIME)
            for id in cluster.hosts:
                assert_that(
                    cluster.addresses(id),
                    equal_to({DEFAULT_VIP[id]} if id in DEFAULT_VIP else set()),
                )
            cluster.await_answer(TWO, "flip1")
            cluster.lan.isolate(nodes, False)
            cluster.await_default_placement()
            cluster.await_answer(TWO, "flip1")
        assert_that({a.owner for a in answers if a.owner}, equal_to({"flip1"}))
        self.assert_no_traceback()

    def test_client_finds_the_same_owner_after_a_switch_restart(self) -> None:
        cluster = self.cluster
        all_hosts = [*cluster.hosts.values(), cluster.client]
        with cluster.probing(TWO) as answers:
            for host in all_hosts:
                cluster.lan.unplug(host)
            cluster.wait(
                lambda: not any((cluster.status(id) or {}).get("in_touch") for id in cluster.hosts),
                10,
                "no node has quorum",
            )
            cluster.client.run("ip", "neigh", "flush", "dev", cluster.client.interface)
            time.sleep(PARTITION_TIME)
            assert_that(cluster.client.neighbour(TWO), equal_to(None))
            for host in all_hosts:
                cluster.lan.unplug(host, False)
            cluster.await_default_placement()
            # An announcement, or the client's next ARP request, ends the outage.
            cluster.await_answer(TWO, "flip1")
        assert_that(cluster.client.neighbour(TWO), not_none())
        assert_that({a.owner for a in answers if a.owner}, equal_to({"flip1"}))
        self.assert_no_traceback()
