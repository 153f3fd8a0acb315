"""The network and the two programs: gossip has the first LAN, and the only VIP is on the second."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from benchmarks.failover.flip_program import Flip, provider_system
from benchmarks.failover.network import Network
from benchmarks.failover.partial.network import SECOND, VIPS, TwoLans, second_address
from benchmarks.failover.vrrp import Keepalived
from tests.real.network.namespaces import Host


class VipLan(TwoLans):
    """Two LANs. The client is the nodes' default gateway on the second one."""

    vip = VIPS[SECOND]

    def vips(self, count: int) -> list[str]:
        return [self.vip]

    def is_vip(self, address: str) -> bool:
        return address == self.vip

    def prepare(self) -> None:
        super().prepare()
        self._add_gateway(second_address(self.client))

    def _add_gateway(self, address: str) -> None:
        gateway = address.partition("/")[0]
        for node in self.nodes:
            node.run("ip", "route", "add", "default", "via", gateway, "dev", SECOND)


class Ipv6VipLan(VipLan):
    """The same with an IPv6 VIP."""

    vip = "fd79::100"

    def prepare(self) -> None:
        super().prepare()
        for host in (*self.nodes, self.client):
            host.run("ip", "addr", "add", _second_address6(host), "dev", SECOND, "nodad")
        self._add_gateway(_second_address6(self.client))


def _second_address6(host: Host) -> str:
    return host.address6.replace("fd77:", "fd79:") + "/64"


class DefaultFlip(Flip):
    """flip without any timer in its file; a pair's witness is the client, on the first LAN."""

    one_owner = True

    def __init__(
        self, network: Network, addresses: Sequence[str], directory: Path, *, baseline: bool = False
    ) -> None:
        system = provider_system(interface=SECOND)
        super().__init__(network, addresses, directory, system=system, baseline=baseline)

    def configuration(self) -> dict[str, Any]:
        configuration = super().configuration()
        del configuration["gossip_interval"], configuration["ping_timeout"]
        if len(self.network.nodes) == 2:
            configuration["witness"] = {"ping": [self.network.client.address]}
        return configuration


class DefaultKeepalived(Keepalived):
    """keepalived, which advertises on the VIP's LAN."""

    one_owner = True
    interface = SECOND


FLIP = "flip"
KEEPALIVED = "keepalived"
PROGRAMS = {FLIP: DefaultFlip, KEEPALIVED: DefaultKeepalived}
