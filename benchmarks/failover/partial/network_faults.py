"""Faults of the network that leave every link up."""

from __future__ import annotations

import json
import time

from benchmarks.failover.faults import LOSS, STABLE_LIMIT
from benchmarks.failover.flip_program import PORT
from benchmarks.failover.network import INTERFACE
from benchmarks.failover.partial.fault import OWNER, PartialFault, require
from benchmarks.failover.partial.measures import HEALTH_LIMIT
from benchmarks.failover.partial.network import SECOND, UNUSED, VIPS, second_address, second_port

DIRECTIONS = ("iifname", "oifname")
HEARTBEATS = (
    "ip protocol 112",  # VRRP
    f"ip protocol {{ udp, tcp }} th dport {PORT}",
    f"ip protocol {{ udp, tcp }} th sport {PORT}",
)


class SwitchFault(PartialFault):
    """The switch drops some frames."""

    def prove(self) -> str:
        matched, dropped = self.network.fault_frames()
        require(dropped, "the switch dropped no frame")
        return f"the switch dropped {dropped} of {matched} such frames"

    def end(self) -> None:
        self.network.heal()


class SecondLanLost(SwitchFault):
    """The owner's port no longer carries the second LAN."""

    def begin(self) -> None:
        port = second_port(self.network.nodes[OWNER])
        self.network.drop_matching([f'{direction} "{port}"' for direction in DIRECTIONS])


class HeartbeatsBlocked(SwitchFault):
    """A firewall drops gossip and VRRP from and to the owner; ARP and pings pass."""

    def begin(self) -> None:
        owner = self.network.nodes[OWNER]
        ports = f'{{ "{owner.port}", "{second_port(owner)}" }}'
        self.network.drop_matching(
            [f"{direction} {ports} {kind}" for direction in DIRECTIONS for kind in HEARTBEATS]
        )


class ArpLoss(SwitchFault):
    """Each port loses ARP frames at random."""

    def begin(self) -> None:
        self.network.drop_matching(["ether type arp"], LOSS)
        # An idle LAN has too few ARP frames to show the loss. These update no cache.
        self.network.client.popen("arping", "-q", "-D", "-I", INTERFACE, UNUSED)


class AnnouncementLoss(ArpLoss):
    """The same loss, but the nodes already know the client's MAC addresses, like a router's.

    Otherwise a new owner's kernel would have to ask for them. Each lost attempt adds a second to
    the outage of either program, which hides the difference between their announcements.
    """

    def prepare(self) -> None:
        client = self.network.client
        addresses = {INTERFACE: client.address, SECOND: second_address(client).partition("/")[0]}
        for interface, ip in addresses.items():
            (link,) = json.loads(client.run("ip", "-json", "link", "show", interface).stdout)
            for node in self.network.nodes:
                node.run("ip", "neigh", "replace", ip, "lladdr", link["address"], "dev", interface)


class LateAddress(PartialFault):
    """The preferred node starts before its second interface has an address, as with late DHCP."""

    def prepare(self) -> None:
        self.lab.program.stop(OWNER)
        require(self.lab.await_stable(8, STABLE_LIMIT), "no peer took over from the stopped node")
        self._change_address("del")

    def begin(self) -> None:
        self.lab.program.start(OWNER)

    def prove(self) -> str:
        host = self.network.nodes[OWNER]
        require(second_address(host) not in host.addresses(SECOND), "the node has its address")
        arrivals = [
            event.at
            for event in self.lab.events
            if event.node == OWNER and event.present and event.address == VIPS[INTERFACE]
        ]
        served = time.monotonic() - arrivals[-1]
        require(OWNER in self.lab.owners()[VIPS[INTERFACE]], "the node has not joined")
        require(served > HEALTH_LIMIT, "the node joined too late")
        return f"the node served {INTERFACE} for {served:.0f} s without its address on {SECOND}"

    def end(self) -> None:
        self._change_address("add")

    def _change_address(self, verb: str) -> None:
        host = self.network.nodes[OWNER]
        host.run("ip", "addr", verb, second_address(host), "dev", SECOND)
