"""The lab's Ethernet: nodes and a client on one switch, with fault injection."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterable, Sequence

from benchmarks.failover.datagrams import PORT
from tests.real.network.namespaces import Host, Lan

NET = "10.78.0.0/16"  # the VIPs; the client reaches them without a router
INTERFACE = "eth0"
TABLE = "bridge failover"


def addresses(count: int) -> list[str]:
    """Return `count` addresses in `NET`."""
    return [f"10.78.{n // 250}.{n % 250 + 1}" for n in range(count)]


class Network:
    """Faults and counters of the switch.

    :param lan: its last host is the client, the others are nodes.
    """

    def __init__(self, lan: Lan) -> None:
        self._lan = lan
        self._links: subprocess.Popen[str] | None = None
        *self.nodes, self.client = lan.hosts

    def vips(self, count: int) -> list[str]:
        """Return the addresses that the program is to serve."""
        return addresses(count)

    def is_vip(self, address: str) -> bool:
        """Return whether an address is a VIP, rather than a host's own."""
        return address.startswith("10.78.")

    def prepare(self) -> None:
        """Set up the switch's counters and fault chain, and the client's route to the VIPs."""
        # A long-running process, so that the time of a crash is known to a millisecond.
        self._links = self.client.popen(
            "ip", "-n", self._lan.switch, "-force", "-batch", "-", stdin=subprocess.PIPE, text=True
        )
        self.client.run("ip", "route", "add", NET, "dev", INTERFACE)
        for node in self.nodes:  # the kernel's default, which distributions override
            settings = (
                f"/proc/sys/net/ipv4/conf/{one}/promote_secondaries" for one in ("all", INTERFACE)
            )
            node.run("sh", "-c", "; ".join(f"echo 0 > {one}" for one in settings))
        counted = "\n".join(f"counter {node.port} {{ }}" for node in self.nodes)
        counts = "\n".join(
            f'iifname "{node.port}" ether type ip counter name "{node.port}"' for node in self.nodes
        )
        self._nft(
            f"""table {TABLE} {{
                {counted}
                chain counts {{
                    type filter hook prerouting priority -300; policy accept;
                    udp dport {PORT} accept
                    udp sport {PORT} accept
                    {counts}
                }}
                chain faults {{
                    type filter hook forward priority 0; policy accept;
                }}
            }}"""
        )

    def plug(self, node: Host, plugged: bool) -> None:
        """Connect or disconnect a node's cable, which sets its link up or down."""
        self._set_port(node.port, plugged)

    def _set_port(self, port: str, plugged: bool) -> None:
        assert self._links is not None
        assert self._links.stdin is not None
        self._links.stdin.write(f"link set dev {port} {'up' if plugged else 'down'}\n")
        self._links.stdin.flush()

    def drop(self, sources: Iterable[Host], targets: Iterable[Host], percent: int = 100) -> None:
        """Drop all frames, or a random percentage, from some hosts to others."""
        chance = f"numgen random mod 100 < {percent} " if percent < 100 else ""
        self._nft(
            f"add rule {TABLE} faults iifname {_ports(sources)}"
            f" oifname {_ports(targets)} {chance}drop"
        )

    def heal(self) -> None:
        """Stop dropping frames."""
        self._nft(f"flush chain {TABLE} faults")

    def traffic(self) -> list[tuple[int, int]]:
        """Return the IPv4 packets and octets that each node has sent, excluding probes."""
        counters = self.counters()
        return [counters[node.port] for node in self.nodes]

    def counters(self) -> dict[str, tuple[int, int]]:
        """Return the packets and octets of the switch's counters, by name."""
        text = self._switch("nft", "-j", "list", "counters").stdout
        return {
            entry["counter"]["name"]: (entry["counter"]["packets"], entry["counter"]["bytes"])
            for entry in json.loads(text)["nftables"]
            if "counter" in entry
        }

    def forget(self, node: Host) -> None:
        """Remove all VIPs from a node, as a reboot does."""
        node.run("ip", "addr", "flush", "dev", INTERFACE, "to", NET)

    def _switch(self, *words: str, text: str | None = None) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["ip", "netns", "exec", self._lan.switch, *words],
            input=text,
            check=True,
            text=True,
            capture_output=True,
        )

    def _nft(self, rules: str) -> None:
        self._switch("nft", "-f", "-", text=rules)


def others(hosts: Sequence[Host], one: Host) -> list[Host]:
    """Return all hosts except one."""
    return [host for host in hosts if host is not one]


def _ports(hosts: Iterable[Host]) -> str:
    return "{ " + ", ".join(f'"{host.port}"' for host in hosts) + " }"
