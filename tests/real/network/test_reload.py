"""A configuration change on a real LAN causes no kernel event for unaffected VIPs."""

from __future__ import annotations

import signal
import time

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import TRACEBACK
from flip.control.client import request
from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.addresses import DATA, AddressLan
from tests.real.network.namespaces import unavailable
from tests.support.quiet import quiet_nodes
from tests.support.waiting import LIMIT

ANOTHER = "10.77.0.103"


class ReloadTests(SynchronousTestCase):
    """Three nodes with the address provider reload their file."""

    skip = unavailable()

    def start(self, **config) -> None:
        self.cluster = AddressLan(config=config, **QUICK_GOSSIP)
        self.addCleanup(self.cluster.close)
        self.cluster.__enter__()

    def boots(self) -> dict[str, str]:
        """Return the boot ID of each node."""
        return {id: (self.cluster.status(id) or {})["boot"] for id in IDS}

    def await_answers(self) -> None:
        """Wait until all nodes have answered each other since the acquisitions.

        Until then, a peer that a busy host delays is a reason to announce again (R6).
        """
        cluster, began = self.cluster, time.monotonic()

        def answered(id: str) -> bool:
            elapsed, status = time.monotonic() - began, cluster.status(id)
            return all(one["last_ack"] < elapsed for one in status["members"].values())

        cluster.wait(lambda: all(map(answered, IDS)), 20, "all nodes have answered each other")

    def holders(self) -> list[str]:
        """Return the hosts that have the added address."""
        hosts = self.cluster.hosts
        return [id for id, host in hosts.items() if f"{ANOTHER}/32" in host.addresses()]

    def test_adding_and_removing_a_vip_does_not_touch_the_others(self) -> None:
        self.start(kernel_lease=False)  # each renewal is an event
        assert_that(self.add_and_remove(), empty())

    def test_adding_and_removing_a_vip_keeps_the_leases_of_the_others(self) -> None:
        self.start()
        assert_that([event for event in self.add_and_remove() if not event.present], empty())

    def add_and_remove(self) -> list:
        """Add a VIP and remove it again; return the kernel's events for the other VIPs."""
        cluster = self.cluster
        self.await_answers()
        boots, before = self.boots(), cluster.sync_monitors()
        with quiet_nodes(cluster):
            self.reload(1, (*DATA, ANOTHER))
            cluster.await_settled()
            self.reload(2, DATA)
            cluster.await_settled()
            cluster.wait(lambda: not self.holders(), 20, f"{ANOTHER} is gone")
        cluster.sync_monitors()
        assert_that(self.boots(), equal_to(boots))
        for id in IDS:
            self.assertNotIn(TRACEBACK, cluster.logged(id))
        return cluster.events()[before:]

    def reload(self, version: int, data: tuple[str, ...]) -> None:
        """Write a file with these addresses, and reload all nodes with SIGHUP."""
        cluster = self.cluster
        cluster.configuration["config_version"] = version
        cluster.system["data"] = list(data)
        cluster.data = frozenset(data)
        cluster.write()
        for id in IDS:
            cluster.nodes[id].send(signal.SIGHUP)
        revision = version + 1  # the first revision is the file with which they have started
        cluster.wait(
            lambda: all(cluster.status(id)["config"]["revision"] == revision for id in IDS),
            20,
            f"all run revision {revision}",
        )
        # A node whose peer was faster may still be proposing this file, which would conflict with
        # the next one. Reloads take turns, so this one returns after that has ended.
        for id in IDS:
            request(cluster.workspace.control(id), "reload", timeout=LIMIT)
