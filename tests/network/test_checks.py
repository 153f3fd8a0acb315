"""A service that fails and recovers on a busy machine: what a client on the LAN sees of it."""

from __future__ import annotations

import os
import sys
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from flip.demo.workspace import TRACEBACK
from tests.end_to_end.processes import FAST
from tests.network.lan import HOME, PORT, LanCluster
from tests.network.namespaces import unavailable

ONE, TWO = HOME["flip"], HOME["flip1"]
CHECK: dict[str, Any] = {
    "tcp": f"127.0.0.1:{PORT}",
    "interval": 200,
    "timeout": 1000,
    "rise": 2,
    "fall": 2,
}
BUSY = 4  # loops, on two processors or more


class ServiceTests(SynchronousTestCase):
    """Three nodes, the service of one of which dies."""

    skip = unavailable() or (
        "needs two processors: on one it would measure how long Python takes to start"
        if len(os.sched_getaffinity(0)) < 2
        else None
    )

    def setUp(self) -> None:
        self.cluster = LanCluster(**FAST | {"ping_timeout": 3000})  # what is slow is not down
        self.addCleanup(self.cluster.close)
        self.cluster.system["check"] = CHECK
        self.cluster.__enter__()

    def test_under_load(self) -> None:
        """The address moves to a server that answers, and comes back; how fast, benchmarks say."""
        cluster = self.cluster
        for _ in range(BUSY):
            cluster.client.popen(sys.executable, "-c", "while True: pass")
        cluster.await_answer(TWO, "flip1")
        cluster.services["flip1"].kill()
        cluster.services["flip1"].wait()
        cluster.await_addresses({"flip": {ONE, TWO}, "flip1": set()})
        cluster.await_answer(TWO, "flip")
        cluster.serve("flip1")
        cluster.await_home()
        cluster.await_answer(TWO, "flip1")
        for id in cluster.hosts:
            self.assertNotIn(TRACEBACK, cluster.logged(id))
            self.assertNotIn("is down", cluster.logged(id))


class LinkTests(SynchronousTestCase):
    """Link checks follow the events of the real kernel."""

    skip = unavailable()

    def test_carrier_and_removal(self) -> None:
        """A lost carrier and a missing interface each demote a node, until they are repaired."""
        cluster = LanCluster(**FAST | {"ping_timeout": 3000})
        self.addCleanup(cluster.close)
        cluster.system["check"] = [{"name": "uplink", "link": "up0", "penalty": 10}]
        cluster.__enter__()  # the interface is missing everywhere, so no node is worse off
        for id in HOME:
            cluster.hosts[id].run("ip", "link", "add", "up0", "up", "type", "veth", "peer", "far0")
        cluster.hosts["flip"].run("ip", "link", "set", "far0", "up")
        cluster.await_addresses({"flip": {ONE, TWO}, "flip1": set()})
        self.assertEqual(cluster.status("flip1")["systems"]["ip"]["penalty"], 10)
        cluster.hosts["flip1"].run("ip", "link", "set", "far0", "up")
        cluster.await_home()
        cluster.hosts["flip"].run("ip", "link", "delete", "up0")
        cluster.await_addresses({"flip": set(), "flip1": {ONE, TWO}})
        (check,) = cluster.status("flip")["systems"]["ip"]["checks"]
        self.assertEqual(check["reason"], "there is no interface up0")
        for id in cluster.hosts:
            self.assertNotIn(TRACEBACK, cluster.logged(id))
