"""Two LANs with one VIP each, on a switch that counts the frames that it drops."""

from __future__ import annotations

from benchmarks.failover.network import INTERFACE, TABLE, Network
from tests.real.network.namespaces import Host

SECOND = "eth1"
VIPS = {INTERFACE: "10.77.0.100", SECOND: "10.79.0.100"}
UNUSED = "10.77.0.250"  # an address on the first LAN that no host has


def second_port(host: Host) -> str:
    """Return a host's switch port on the second LAN."""
    return f"{host.port}b"


def second_address(host: Host) -> str:
    """Return a host's own address on the second LAN, with its prefix length."""
    return host.address.replace("10.77.", "10.79.") + "/24"


class TwoLans(Network):
    """Connects the nodes and the client to a second LAN, which carries no gossip."""

    def vips(self, count: int) -> list[str]:
        return list(VIPS.values())[:count]

    def is_vip(self, address: str) -> bool:
        return address in VIPS.values()

    def prepare(self) -> None:
        super().prepare()
        self._nft(f"add counter {TABLE} matched\nadd counter {TABLE} dropped")
        for host in self._lan.hosts:
            cable = f"link add {second_port(host)} up master lan2 type veth"
            cable += f" peer name {SECOND} netns {host.namespace}"
            self._switch("ip", *cable.split())
            host.run("ip", "link", "set", SECOND, "up")
            host.run("ip", "addr", "add", second_address(host), "dev", SECOND)

    def plug(self, node: Host, plugged: bool) -> None:
        super().plug(node, plugged)
        self._set_port(second_port(node), plugged)

    def drop_matching(self, matches: list[str], percent: int = 100) -> None:
        """Drop all frames, or a random percentage, that match any of some nftables expressions."""
        chance = f"numgen random mod 100 < {percent}" if percent < 100 else ""
        action = f"counter name matched {chance} counter name dropped drop"
        self._nft("\n".join(f"add rule {TABLE} faults {match} {action}" for match in matches))

    def fault_frames(self) -> tuple[int, int]:
        """Return the numbers of frames that `drop_matching` has matched and dropped."""
        packets = {name: count for name, (count, _) in self.counters().items()}
        return packets["matched"], packets["dropped"]
