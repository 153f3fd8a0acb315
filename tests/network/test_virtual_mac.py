"""A virtual MAC in a real cluster, with a client that never learns a new MAC address."""

from __future__ import annotations

import json
import signal
from typing import Any

from hamcrest import assert_that, empty, equal_to

from tests.network.addresses import TOLERANT, AddressLan
from tests.network.test_macvlans import MAC, NAME, VIPS, macvlans
from tests.network.test_provider import AddressTestCase
from tests.required import require

FIRST, SECOND = "flip1", "flip"  # in the order of their priorities
# As under etc/flip.service: no capabilities but these two, and a read-only /proc/sys.
SANDBOX = (
    "mount --bind -o ro /proc/sys /proc/sys && exec setpriv --no-new-privs"
    ' --bounding-set=-all,+net_admin,+net_raw "$@"'
)


class VirtualMacLan(AddressLan):
    """A failover system with a virtual MAC, and a client with static neighbour entries."""

    def __init__(self, **config: Any) -> None:
        super().__init__(VIPS, {"virtual_mac": MAC, **config}, {"type": "failover"}, **TOLERANT)

    def prepare(self) -> None:
        for host in self.hosts.values():
            host.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
        for ip in VIPS:
            self.client.run("ip", "neigh", "add", ip, "lladdr", MAC, "dev", "eth0")

    def prefix(self, id: str) -> list[str]:
        # `ip netns exec` also gives the node its own mount namespace.
        return self.hosts[id].command("sh", "-c", SANDBOX, "sh")

    def addresses(self, id: str, interface: str | None = None) -> set[str]:
        links = json.loads(self.hosts[id].run("ip", "-j", "addr").stdout)
        chosen = [link for link in links if interface in (None, link["ifname"])]
        return {one["local"] for link in chosen for one in link["addr_info"]} & self.data

    def await_served(self, id: str) -> None:
        """Wait until a host has the VIPs on its macvlan, and the client reaches them."""
        self.wait(lambda: self.addresses(id, NAME) == self.data, 30, f"{id} has the VIPs")
        for ip in VIPS:
            self.client.run("ping", "-c1", "-i0.05", "-w30", ip)

    def bring_back(self, id: str) -> None:
        """Start the preferred node again, and wait until it serves."""
        self.start(id)
        self.await_all()
        self.await_served(id)


class StaticNeighbourTests(AddressTestCase):
    """The MAC address moves with the VIPs."""

    def test_client_reaches_the_next_owner_after_a_stop_kill_or_crash(self) -> None:
        """The next start deletes the leftover macvlan."""
        require("ping", "setpriv")
        cluster = VirtualMacLan(kernel_lease=2000)
        cluster.__enter__()
        self.addCleanup(cluster.close)
        first = cluster.hosts[FIRST]
        cluster.await_served(FIRST)
        assert_that(macvlans(cluster.hosts[SECOND]), empty())

        cluster.nodes[FIRST].send(signal.SIGTERM)
        cluster.nodes[FIRST].wait(10)
        assert_that(macvlans(first), empty())
        cluster.await_served(SECOND)

        cluster.bring_back(FIRST)
        cluster.kill(FIRST)
        cluster.await_on(FIRST, set())
        assert_that(list(macvlans(first)), equal_to([NAME]))
        cluster.await_served(SECOND)

        cluster.bring_back(FIRST)
        cluster.lan.unplug(first)
        cluster.kill(FIRST)
        cluster.await_served(SECOND)
        cluster.await_on(FIRST, set())  # a macvlan that still has addresses is not a leftover
        cluster.start(FIRST)  # without a quorum, so it does not want the macvlan again
        cluster.wait(lambda: not macvlans(first), 30, "the leftover is deleted")
        self.assert_no_traceback(cluster)
