"""A service fails and recovers, as a client on the LAN sees it."""

from __future__ import annotations

import os
import sys
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.workspace import TRACEBACK
from flip.kernel.interface import link_problem
from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.lan import DEFAULT_VIP, PORT, LanCluster
from tests.real.network.namespaces import unavailable
from tests.support.marks import needs_quiet_cpu

ONE, TWO = DEFAULT_VIP["flip"], DEFAULT_VIP["flip1"]
CHECK: dict[str, Any] = {
    "tcp": f"127.0.0.1:{PORT}",
    "interval": 200,
    "timeout": 1000,
    "rise": 2,
    "fall": 2,
}
BUSY = 4  # busy loops, on at least two CPUs


@needs_quiet_cpu  # it also keeps the CPUs busy itself
class ServiceTests(SynchronousTestCase):
    """Three nodes; the service on one of them dies."""

    skip = unavailable() or (
        "needs two processors: on one it would measure how long Python takes to start"
        if len(os.sched_getaffinity(0)) < 2
        else None
    )

    def setUp(self) -> None:
        self.cluster = LanCluster(**QUICK_GOSSIP, ping_timeout=3000)  # a slow node is not down
        self.addCleanup(self.cluster.close)
        self.cluster.system["check"] = CHECK
        self.cluster.__enter__()

    def test_vip_follows_a_failing_service_under_cpu_load(self) -> None:
        cluster = self.cluster
        for _ in range(BUSY):
            cluster.client.popen(sys.executable, "-c", "while True: pass")
        cluster.await_answer(TWO, "flip1")
        cluster.services["flip1"].kill()
        cluster.services["flip1"].wait()
        cluster.await_addresses({"flip": {ONE, TWO}, "flip1": set()})
        cluster.await_answer(TWO, "flip")
        cluster.serve("flip1")
        cluster.await_default_placement()
        cluster.await_answer(TWO, "flip1")
        for id in cluster.hosts:
            self.assertNotIn(TRACEBACK, cluster.logged(id))
            self.assertNotIn("is down", cluster.logged(id))


class UplinkLan(LanCluster):
    """A cluster that cannot settle until the test has created an interface."""

    def boot(self) -> None:
        self.start()
        self.await_ready(*self.hosts)


class LinkTests(SynchronousTestCase):
    """Link checks follow the events of the real kernel."""

    skip = unavailable()

    def test_lost_carrier_or_missing_interface_demotes_a_node_until_repaired(self) -> None:
        cluster = LanCluster(**QUICK_GOSSIP, ping_timeout=3000)
        self.addCleanup(cluster.close)
        cluster.system["check"] = [{"name": "uplink", "link": "up0", "penalty": 10}]
        cluster.__enter__()  # the interface is missing everywhere, so no node is worse off
        for id in DEFAULT_VIP:
            cluster.hosts[id].run("ip", "link", "add", "up0", "up", "type", "veth", "peer", "far0")
        cluster.hosts["flip"].run("ip", "link", "set", "far0", "up")
        cluster.await_addresses({"flip": {ONE, TWO}, "flip1": set()})
        self.assertEqual(cluster.status("flip1")["systems"]["ip"]["penalty"], 10)
        cluster.hosts["flip1"].run("ip", "link", "set", "far0", "up")
        cluster.await_default_placement()
        cluster.hosts["flip"].run("ip", "link", "delete", "up0")
        cluster.await_addresses({"flip": set(), "flip1": {ONE, TWO}})
        (check,) = cluster.status("flip")["systems"]["ip"]["checks"]
        self.assertEqual(check["reason"], link_problem("up0", None))
        for id in cluster.hosts:
            self.assertNotIn(TRACEBACK, cluster.logged(id))

    def test_vips_outlast_a_flap_of_their_interface_until_the_delay_is_removed(self) -> None:
        """Setting an interface down also removes its IPv6 addresses, which must come back."""
        data = ["10.78.0.7/24", "fd00:78::7/64"]
        vips = {"10.78.0.7/24", "fd00:78::7/128"}  # as the kernel has them
        check = {"link": "up0", "fall_after": 600_000}
        cluster = UplinkLan(**QUICK_GOSSIP, ping_timeout=3000)
        self.addCleanup(cluster.close)
        system = {"provider": "address", "type": "failover", "order": ["flip", "flip1"]}
        system |= {"config": {"interface": "up0"}, "data": data, "check": check}
        cluster.configuration["cluster"]["system"]["vip"] = system
        for id in DEFAULT_VIP:
            cluster.servers[id]["systems"] = ["ip", "vip"]
        cluster.__enter__()
        for id in DEFAULT_VIP:
            cluster.hosts[id].run("ip", "link", "add", "up0", "up", "type", "veth", "peer", "far0")
            cluster.hosts[id].run("ip", "link", "set", "far0", "up")

        def await_vips(id: str) -> None:
            cluster.wait(lambda: vips <= {*cluster.hosts[id].addresses("up0")}, 30, f"VIPs on {id}")

        def set_link(name: str, state: str) -> None:
            def noticed() -> bool:
                (found,) = cluster.status("flip")["systems"]["vip"]["checks"]
                return (found["changes_in"] is None) == (state == "up")

            cluster.hosts["flip"].run("ip", "link", "set", name, state)
            cluster.wait(noticed, 30, f"the check notices that {name} is {state}")

        await_vips("flip")
        cluster.await_default_placement()
        self.assertEqual(cluster.status("flip1")["systems"]["vip"]["held"], [])
        before = len(cluster.logged("flip"))
        for name in ("far0", "up0"):
            set_link(name, "down")
            self.assertIsNone(cluster.status("flip")["systems"]["vip"]["ineligible"])
            set_link(name, "up")
            await_vips("flip")
            self.assertFalse(vips & {*cluster.hosts["flip1"].addresses("up0")})
        self.assertNotIn("to unhealthy", cluster.logged("flip")[before:])
        set_link("far0", "down")
        del check["fall_after"]
        path, socket = cluster.write("changed.json"), cluster.root / "flip1" / "control"
        applied = cluster.flip("apply", "--force", "--yes", "--socket", str(socket), str(path))
        self.assertEqual(applied.returncode, 0, applied.stderr)
        await_vips("flip1")
        for id in cluster.hosts:
            self.assertNotIn(TRACEBACK, cluster.logged(id))
