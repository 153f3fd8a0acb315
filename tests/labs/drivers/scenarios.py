"""VIPs on a bond, a VLAN and in a VRF, judged by a client.

The kernel may run under emulation, where a node needs a minute to start. One node therefore serves
all three, and the test fails instead of skipping if a driver is missing.
"""

from __future__ import annotations

import json
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, less_than, not_
from twisted.trial.unittest import SynchronousTestCase

from tests.real.network.namespaces import Host, Lan
from tests.support.launcher import SLOWDOWN, Process, node_command, tail
from tests.support.waiting import Condition, wait_until

LIMIT = 400  # seconds for each step
# The third byte of each link's subnet, and its interfaces on the node and on the client.
BOND, VLAN, VRF = 0, 100, 200
LINKS = {BOND: ("bond0", "eth0"), VLAN: ("bond0.100", "eth0.100"), VRF: ("bond0.200", "eth0.200")}
REMOTE = "10.99.0.1"  # an address of the client that is behind it, as seen from the VRF
SERVE = """
import socket
server = socket.socket()
server.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"blue")
server.bind(("", 80))
server.listen()
print(flush=True)
accepted = [server.accept() for _ in range(99)]
"""


def virtual_mac(link: int) -> str:
    return f"02:00:00:00:00:{link:02x}"


def vips(link: int, host: int) -> list[str]:
    """Return the VIPs of a link: .10 is plain, and .11 has a virtual MAC."""
    return [f"10.77.{link}.{host}", f"fd77:{link}::{host}"]


def system(link: int) -> dict[str, Any]:
    virtual = {"id": "virtual", "members": [*vips(link, 11), "fe80::11"]}
    routes = [f"10.99.0.0/16 via 10.77.{link}.2 table 10"] if link == VRF else []
    return {
        "provider": "address",
        "type": "failover",
        "config": {"interface": LINKS[link][0], "routes": routes},
        "data": [*vips(link, 10), {**virtual, "config": {"virtual_mac": virtual_mac(link)}}],
    }


class DriverTests(SynchronousTestCase):
    """The node has a bond of two ports with two VLANs, one of them in the VRF "blue"."""

    def setUp(self) -> None:
        self.lan = Lan(2, alone=False).__enter__()
        self.addCleanup(self.lan.close)
        self.node, self.client = self.lan.hosts
        self.directory = Path(tempfile.mkdtemp())  # short enough for the control socket
        self.addCleanup(shutil.rmtree, self.directory)
        self.ip(
            self.lan.switch,
            f"link add spare up master lan type veth peer name eth1 netns {self.node.namespace}",
        )
        self.ip(
            self.node.namespace,
            "addr flush dev eth0",
            "link set eth0 down",
            "link add bond0 type bond mode active-backup miimon 100",
            "link set eth0 master bond0",
            "link set eth1 master bond0",
            "link set bond0 up",
            "link add bond0.100 link bond0 up type vlan id 100",
            "link add blue up type vrf table 10",
            "link add bond0.200 link bond0 master blue up type vlan id 200",
            *(line for link in LINKS for line in self.own_addresses(link, 1)),
            f"route add 10.98.0.0/16 via 10.77.{VRF}.2 vrf blue",
        )
        self.ip(
            self.client.namespace,
            "addr flush dev eth0 scope global",
            *(f"link add eth0.{id} link eth0 up type vlan id {id}" for id in (VLAN, VRF)),
            *(line for link in LINKS for line in self.own_addresses(link, 2)),
            f"addr add {REMOTE}/32 dev lo",
        )

    def own_addresses(self, link: int, host: int) -> list[str]:
        (four, six), name = vips(link, host), LINKS[link][host - 1]
        return [f"addr add {four}/24 dev {name}", f"addr add {six}/64 dev {name} nodad"]

    def ip(self, namespace: str, *lines: str) -> str:
        args = ["ip", "-n", namespace, "-batch", "-"]
        done = subprocess.run(
            args, input="\n".join(lines), text=True, capture_output=True, check=False
        )
        if done.returncode:
            self.fail(f"does this kernel have the drivers bonding, 8021q and vrf? {done.stderr}")
        return done.stdout

    def until(self, condition: Condition, what: str) -> None:
        log = self.daemon.log
        wait_until(
            lambda: condition() or not self.daemon.running, lambda: f"{what}\n{tail(log)}", LIMIT, 1
        )
        assert self.daemon.running, log.read_text()

    def start(self) -> None:
        config = {
            "key": "ujEgJmvZFyIQtFHPKSwzG7/bPo005GawlAa49sLLjb0=",
            "state_dir": "state",
            "control": "control",
            "servers": {"a": {"ip": "127.0.0.1", "systems": [f"ip{link}" for link in LINKS]}},
            "cluster": {"system": {f"ip{link}": system(link) for link in LINKS}},
        }
        (self.directory / "flip.json").write_text(json.dumps(config))
        command = self.node.command(*node_command(self.directory / "flip.json", "a"))
        self.daemon = Process(command, self.directory / "log")
        self.addCleanup(self.daemon.close)

    def await_answer(self, ip: str, *options: str) -> None:
        ping = ("ping", "-c1", "-W2", *options, ip)
        self.until(lambda: not self.client.run(*ping, check=False).returncode, f"{ip} answers")

    def await_served(self, link: int) -> None:
        for ip in (*vips(link, 10), *vips(link, 11), f"fe80::11%{LINKS[link][1]}"):
            self.await_answer(ip)
        macs = [self.client.neighbour(ip) for ip in vips(link, 11)]
        assert_that(macs, equal_to([virtual_mac(link)] * 2))

    def network(self) -> list[str]:
        """Return the node's addresses and routes."""
        listing = self.ip(self.node.namespace, "addr show scope global", "route show table all")
        return sorted(re.findall(r"inet6? \S+|^\S+ (?:via|dev) .*", listing, re.MULTILINE))

    def connect(self, host: Host, ip: str) -> subprocess.Popen[str]:
        script = f"exec 3<>/dev/tcp/{ip}/80 && echo connected && LC_ALL=C exec cat <&3 2>&1"
        process = host.popen("bash", "-c", script, stdout=subprocess.PIPE, text=True)
        assert_that(process.stdout.readline(), equal_to("connected\n"))
        return process

    def test_vips_work_on_a_bond_a_vlan_and_in_a_vrf(self) -> None:
        before = self.network()
        self.start()
        self.gateway_learns()
        for link in LINKS:
            self.await_served(link)
        self.await_answer(vips(VRF, 11)[0], "-I", REMOTE)  # needs the route in the VRF's table
        self.bond_fails_over()
        self.vlan_joins_and_leaves_vrf()
        self.connections_are_reset()
        assert_that(self.network(), equal_to(before))
        assert_that((self.directory / "log").read_text(), not_(contains_string("Traceback")))

    def gateway_learns(self) -> None:
        """The gateway of the VRF learns the VIPs, although it ignores gratuitous ARP."""
        ips = [vips(VRF, host)[0] for host in (10, 11)]
        self.until(lambda: all(map(self.client.neighbour, ips)), "the gateway knows the VIPs")

    def bond_fails_over(self) -> None:
        self.ip(self.lan.switch, f"link set {self.node.port} down")
        for link in LINKS:
            self.await_served(link)

    def vlan_joins_and_leaves_vrf(self) -> None:
        """The macvlan follows its parent. Linux drops the parent's IPv6 address on each move."""
        for master, table in (("master blue", "10"), ("nomaster", "local")):
            restore = self.own_addresses(VLAN, 1)[1].replace("add ", "replace ")
            self.ip(self.node.namespace, f"link set bond0.100 {master}", restore)
            routes = ("ip", "route", "show", "table", table, vips(VLAN, 11)[0])
            self.until(lambda: self.node.run(*routes).stdout, f"the VIP is in table {table}")  # noqa: B023
            self.await_served(VLAN)

    def connections_are_reset(self) -> None:
        """A service in the VRF is reached, and its VIPs stop receiving before they are removed."""
        server = self.node.popen(sys.executable, "-IS", "-c", SERVE, stdout=subprocess.PIPE)
        server.stdout.readline()
        with (self.directory / "events").open("w") as events:
            self.node.popen("ip", "-4", "monitor", "address", "route", stdout=events)
        ips = [vips(VRF, host)[0] for host in (10, 11)]
        clients = [self.connect(self.client, ip) for ip in ips]
        self.daemon.send(signal.SIGTERM)
        self.daemon.wait(LIMIT / SLOWDOWN)
        for ip, client in zip(ips, clients, strict=True):
            assert_that(client.communicate(timeout=LIMIT)[0], contains_string("reset by peer"))
            seen = (self.directory / "events").read_text()
            removed = re.search(rf"^Deleted \d+: \S+ +inet {ip}/", seen, re.MULTILINE)
            assert_that(seen.index(f"Deleted local {ip} "), less_than(removed.start()))
        assert_that(self.ip(self.node.namespace, "link show type macvlan"), empty())
