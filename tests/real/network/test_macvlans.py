"""The macvlan of a virtual MAC on a real kernel, managed by a user without root's other rights."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Any

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_item,
)

from flip.kernel.arp_ndp.frames import reverse_request
from flip.kernel.interface import Macvlan
from tests.real.network.kernel_case import Agent, KernelTestCase
from tests.real.network.macvlans import FOUR, MAC, MACVLAN, NAME, SIX, VIPS, macvlans
from tests.support.required import require
from tests.support.waiting import wait_until

KEEPALIVED = f"""
vrrp_instance one {{
    state MASTER
    interface eth0
    virtual_router_id 51
    priority 255
    use_vmac
    virtual_ipaddress {{
        {VIPS[0]}
    }}
}}
"""
# Sends a router advertisement for fd99::/64 from eth0 to all nodes.
ADVERTISE = """
import socket, struct
sock = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
prefix = struct.pack("!BBBBIII", 3, 4, 64, 0xC0, 600, 600, 0) + b"\\xfd\\x99" + bytes(14)
message = struct.pack("!BBHBBHII", 134, 0, 0, 64, 0, 0, 0, 0) + prefix
sock.sendto(message, ("ff02::1", 0, 0, socket.if_nametoindex("eth0")))
"""


class MacvlanTests(KernelTestCase):
    """The first host has the addresses, and the second is a neighbour."""

    def setUp(self) -> None:
        require("ping")
        super().setUp()
        self.owner = self.agent(self.one, "net_admin", "net_raw")

    def add(self, *addresses: list[Any], valid: int | None = None, by: Agent | None = None) -> None:
        errors = (by or self.owner).ask("add_virtual", addresses, "eth0", MAC, valid)
        assert_that(errors, equal_to([None] * len(addresses)))

    def assert_reached(self, *ips: str) -> None:
        """Assert that the neighbour resolves the addresses to the virtual MAC, and gets replies."""
        for ip in ips:
            self.two.run("ip", "neigh", "flush", "all")
            self.one.run("ip", "neigh", "flush", "all")
            self.two.run("ping", "-c1", "-w60", ip)
            assert_that(self.two.neighbour(ip), equal_to(MAC))

    def await_deletion(self) -> None:
        wait_until(lambda: not macvlans(self.one), "the macvlan is deleted")

    def test_removal_does_not_wait_for_the_deletion_and_can_be_undone(self) -> None:
        self.add(FOUR, SIX)
        assert_that(self.owner.ask("remove_and_list", [FOUR, SIX]), has_item(NAME))
        self.add(FOUR, SIX)
        self.assert_reached(*VIPS)
        self.owner.ask("remove", [FOUR, SIX])
        self.await_deletion()

    def test_macvlan_exists_and_is_repaired_while_it_has_addresses(self) -> None:
        self.one.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
        self.add(FOUR, SIX)
        self.assert_reached(*VIPS)
        for damage in (
            f"ip link del {NAME}",
            f"ip link set {NAME} down",
            f"ip link set {NAME} address 02:00:00:00:00:09",
            f"ip link set {NAME} down && ip link set {NAME} name other",
        ):
            self.one.run("sh", "-c", damage)
            self.add(FOUR, SIX)
            self.assert_reached(*VIPS)
        self.owner.ask("remove", [FOUR])
        assert_that(macvlans(self.one), contains_exactly(NAME))
        self.one.run("ip", "addr", "add", "10.77.9.9/32", "dev", NAME)
        self.owner.ask("remove", [SIX])
        assert_that(macvlans(self.one), empty())

    def test_vip_prefix_does_not_divert_the_hosts_own_traffic(self) -> None:
        self.one.run(
            "ip", "addr", "change", f"{self.one.address}/24", "dev", "eth0", "metric", "100"
        )
        self.add([NAME, VIPS[0], 24])
        route = self.one.run("ip", "route", "get", self.two.address).stdout
        assert_that(route, contains_string(f"dev eth0 src {self.one.address}"))

    def test_leftover_is_silent_and_deleted_by_the_next_start(self) -> None:
        self.add(FOUR, SIX, valid=3)
        self.owner.close()
        self.two.run("sh", "-c", "echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_ra")
        witness = self.agent(self.two)
        witness.ask("capture", "eth0")
        wait_until(lambda: not self.one.addresses(NAME), "the addresses expire")
        self.two.run(sys.executable, "-c", ADVERTISE)
        wait_until(lambda: "fd99:" in str(self.one.addresses()), "eth0 configures itself")
        assert_that(witness.ask("probe", ["eth0", self.one.address, 32]), equal_to(self.one.mac()))
        assert_that(self.one.addresses(NAME), empty())
        sent = [
            one for one in map(bytes.fromhex, witness.ask("captured")) if one[6:12] == MACVLAN.mac
        ]
        joined = bytes((143, 4))  # an MLD report that joins a group
        assert_that([one for one in sent if one[62:71:8] != joined], empty())
        self.agent(self.one)
        assert_that(macvlans(self.one), empty())

    def test_refresh_sends_one_frame_for_the_switches(self) -> None:
        self.add(FOUR)
        self.owner.ask("capture", "eth0")
        self.owner.ask("refresh", "eth0", MAC)
        frame = (reverse_request(MACVLAN.mac) + b"flip").hex() + self.one.mac().replace(":", "")
        assert_that(self.owner.ask("captured").count(frame), equal_to(1))

    def test_probe_finds_a_second_owner_without_using_the_virtual_mac(self) -> None:
        self.add(FOUR, SIX)
        probes = [["eth0", *address[1:]] for address in (FOUR, SIX)]
        assert_that([self.owner.ask("probe", one) for one in probes], equal_to([None, None]))
        self.add(FOUR, SIX, by=self.agent(self.two))
        self.owner.ask("capture", "eth0")
        wait_until(lambda: self.owner.ask("probe", probes[1]), "the IPv6 address answers")
        assert_that([self.owner.ask("probe", one) for one in probes], equal_to([MAC, MAC]))
        refresh = reverse_request(MACVLAN.mac).hex()
        assert_that([frame for frame in self.owner.ask("captured") if refresh in frame], empty())

    def test_refused_macvlan_is_reported_and_leaves_nothing(self) -> None:
        name = Macvlan("lo", MACVLAN.mac).name
        (error,) = self.owner.ask("add_virtual", [[name, VIPS[0], 32]], "lo", MAC, None)
        assert_that(error, contains_string("Ethernet"))
        (error,) = self.owner.ask("add_virtual", [FOUR], "eth0", MAC, 0)
        assert_that(error, contains_string("invalid lifetime"))
        self.await_deletion()

    def test_keepaliveds_macvlan_is_adopted_and_replaced_only_for_ipv6(self) -> None:
        require("keepalived")
        directory = Path(self.mktemp()).resolve()
        directory.mkdir()
        (directory / "conf").write_text(KEEPALIVED)
        files = ("-f", f"{directory}/conf", "-p", f"{directory}/pid", "-r", f"{directory}/vrrp")
        self.one.popen("keepalived", "--dont-fork", "--vrrp", *files, stderr=subprocess.DEVNULL)
        wait_until(lambda: VIPS[0] in self.one.run("ip", "addr").stdout, "keepalived is master")
        before = macvlans(self.one)["vrrp.51"]
        pids = [(directory / name).read_text().strip() for name in ("pid", "vrrp")]
        self.one.run("sh", "-c", 'kill -STOP "$@" && kill -KILL "$@"', "sh", *pids)
        self.add(FOUR)
        assert_that(macvlans(self.one), has_entries({NAME: has_entries(ifindex=before["ifindex"])}))
        self.assert_reached(VIPS[0])
        self.add(FOUR, SIX)
        self.assert_reached(*VIPS)
        self.owner.ask("remove", [FOUR, SIX])
        self.await_deletion()
