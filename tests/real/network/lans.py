"""LANs of real nodes with an exclusive system or a failover system."""

import json
import re
from collections.abc import Callable
from typing import Any

from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.end_to_end.exclusive import ExclusiveCluster
from tests.real.network.addresses import AddressLan
from tests.real.network.cluster import NamespaceCluster
from tests.real.network.namespaces import Host
from tests.support.waiting import SELDOM

OLD, NEW, ARBITER = "flip1", "flip", "flip2"  # in the order of their priorities
VIPS = ("10.77.0.101", "fd77::101")


class ExclusiveLan(NamespaceCluster, ExclusiveCluster):
    """Three nodes with an exclusive system, each in its own namespace."""


class PassiveLan(AddressLan):
    """A failover system whose VIPs the provider or the hooks manage."""

    def __init__(self, data: tuple[str, ...] = VIPS, hooks: bool = False, **config: Any) -> None:
        super().__init__(data, config, {"type": "failover"}, **QUICK_GOSSIP)
        if hooks:
            del self.system["provider"]
            self.system.update(alive="ip_up", down="ip_down")
            self.system["config"]["kernel_lease"] = False  # which keeps the hooks

    def addresses(self, id: str, interface: str | None = None) -> set[str]:
        links = json.loads(self.hosts[id].run("ip", "-j", "addr").stdout)
        return {one["local"] for link in links for one in link["addr_info"]} & self.data

    def block_gossip(self, id: str) -> None:
        """Drop a node's incoming gossip, and nothing else."""
        self.hosts[id].run(
            "nft",
            "add table inet fault; add chain inet fault in { type filter hook input priority 0; };"
            " add rule inet fault in th dport 2200 drop; add rule inet fault in th sport 2200 drop",
        )

    def muted(self, id: str, name: str = "answers") -> set[str]:
        """Return the IPs in flip's nftables sets of this name on a host."""
        listed = self.hosts[id].run("nft", "list", "ruleset").stdout
        sets = re.findall(rf"set {name} {{[^{{}}]*{{([^}}]*)}}", listed)  # not an empty set
        elements = (one for listing in sets for one in listing.split(","))
        return {one.partition(" expires")[0].split()[-1] for one in elements}

    def await_muted(self, id: str, ips: frozenset[str], name: str = "answers") -> None:
        self.wait(
            lambda: self.muted(id, name) == ips,
            60,
            lambda: f"muted: {self.muted(id, name)}",
            SELDOM,
        )

    def count(self, id: str, **matches: str) -> Callable[[str], int]:
        """Count, by name, the frames that the switch receives from a host."""
        port = self.hosts[id].port
        self.on_switch(
            "add table bridge seen;"
            " add chain bridge seen in { type filter hook prerouting priority 0; };"
            + "".join(
                f"add counter bridge seen n_{name};"
                f"add rule bridge seen in iifname {port} {match} counter name n_{name};"
                for name, match in matches.items()
            )
        )

        def counted(name: str) -> int:
            listed = json.loads(self.on_switch("-j", f"list counter bridge seen n_{name}"))
            return listed["nftables"][-1]["counter"]["packets"]

        return counted

    def on_switch(self, *args: str) -> str:
        return Host(self.lan.switch, "", "", "").run("nft", *args).stdout

    def resolve(self, ip: str) -> str | None:
        """Make the client look a VIP up again and reach it; return the MAC address that it got."""
        self.client.run("ip", "neigh", "flush", "to", ip)
        self.client.run("ping", "-c1", "-w30", ip)
        return self.client.neighbour(ip)


class TwoLinkLan(PassiveLan):
    """Gossip uses a second link, and the VIPs are the only IPv4 addresses on the first."""

    def __init__(self, data: tuple[str, ...] = VIPS) -> None:
        super().__init__(data)
        for number, id in enumerate(self.hosts, 1):
            self.servers[id]["ip"] = f"10.79.0.{number}"

    def add_gossip_link(self) -> None:
        for id, host in self.hosts.items():
            cable = f"link add g{host.port} master lan2 up type veth peer eth1 netns"
            host.run("ip", "-n", self.lan.switch, *cable.split(), host.namespace)
            host.run("ip", "addr", "add", f"{self.servers[id]['ip']}/24", "dev", "eth1")
            host.run("ip", "link", "set", "eth1", "up")

    def prepare(self) -> None:
        self.add_gossip_link()
        for host in self.hosts.values():
            host.run("ip", "addr", "del", f"{host.address}/24", "dev", "eth0")
            host.run("ip", "route", "add", "10.77.0.0/24", "dev", "eth0")
