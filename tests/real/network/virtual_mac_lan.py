"""A LAN of real nodes with a virtual MAC."""

import json
from typing import Any

from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.addresses import AddressLan
from tests.real.network.macvlans import MAC, NAME, VIPS

FIRST, SECOND = "flip1", "flip"  # in the order of their priorities
# As under etc/flip.service: no capabilities but these two, and a read-only /proc/sys.
SANDBOX = (
    "mount --bind -o ro /proc/sys /proc/sys && exec setpriv --no-new-privs"
    ' --bounding-set=-all,+net_admin,+net_raw "$@"'
)


class VirtualMacLan(AddressLan):
    """A failover system with a virtual MAC, and a client with static neighbour entries."""

    def __init__(self, **config: Any) -> None:
        super().__init__(VIPS, {"virtual_mac": MAC, **config}, {"type": "failover"}, **QUICK_GOSSIP)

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
        self.await_settled()
        self.await_served(id)
