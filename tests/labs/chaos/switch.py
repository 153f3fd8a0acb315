"""The failover benchmark's switch, with filters that prove that they drop packets."""

from __future__ import annotations

import itertools
from collections.abc import Sequence

from benchmarks.failover.datagrams import PORT
from benchmarks.failover.network import INTERFACE, TABLE, Network
from tests.labs.chaos.clusters import VIP_RANGE
from tests.real.network.namespaces import Host
from tests.support.waiting import wait_until

# What a filter drops, in the language of nft.
FRAMES = ""
IP = "ether type ip"  # ARP still passes
UDP = "ip protocol udp"
TCP = "ip protocol tcp"
TENTH = "numgen random mod 10 == 0"

_numbers = itertools.count()


class Switch(Network):
    def filter(self, links: Sequence[tuple[Host, Host]], match: str) -> None:
        """Drop packets from the first to the second host of each link, until `heal`.

        :raises AssertionError: nothing is dropped, although test packets take the first link.
        """
        counter = f"filter{next(_numbers)}"
        rules = [f"add counter {TABLE} {counter}"]
        for source, target in links:
            ports = f'iifname "{source.port}" oifname "{target.port}"'
            rules.append(f"insert rule {TABLE} faults {ports} {match} counter name {counter} drop")
        self._nft("\n".join(rules))

        def has_dropped() -> bool:
            _send(*links[0], "tcp" if match == TCP else "udp")
            packets, _ = self.counters()[counter]
            return packets > 0

        wait_until(has_dropped, "the filter drops a packet", limit=10)

    def plug(self, node: Host, plugged: bool) -> None:
        """Connect or disconnect a cable, and wait until the kernel has done so."""
        self._switch("ip", "link", "set", node.port, "up" if plugged else "down")

    def forget(self, node: Host) -> None:
        for interface in (INTERFACE, "lo"):
            node.run("ip", "addr", "flush", "dev", interface, "to", VIP_RANGE)


def _send(source: Host, target: Host, protocol: str) -> None:
    script = f"for _ in {{1..20}}; do echo >/dev/{protocol}/{target.address}/{PORT}; done"
    source.run("timeout", "0.2", "bash", "-c", script, check=False)
