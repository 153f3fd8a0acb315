"""Host settings on a real kernel, judged by a neighbour's requests."""

from __future__ import annotations

import sys
from itertools import product
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, none

from flip.kernel.arp_ndp import frames
from flip.kernel.host_settings import INHERITED
from flip.kernel.netlink.rtnetlink import pack
from tests.real.network.kernel_case import KernelTestCase
from tests.real.network.macvlans import FOUR, MAC, NAME, SIX, VIPS, macvlans
from tests.support.required import require
from tests.support.waiting import wait_until

# Prints, for each IPv4 address, the MAC addresses that answer the given request for it.
ASK = """
import select, socket, sys
sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0806))
sock.bind(("eth0", 0x0806))
for frame in map(bytes.fromhex, sys.argv[1:]):
    sock.send(frame)
    macs = set()
    while select.select([sock], [], [], 0.03)[0]:
        reply = sock.recv(99)
        if reply[21] == 2 and reply[28:32] == frame[38:42]:
            macs.add(reply[22:28].hex(":"))
    print(*sorted(macs))
"""


class SettingsTests(KernelTestCase):
    """The first host has the addresses and cannot write to /proc/sys; the second is a client."""

    alone = False

    def setUp(self) -> None:
        require("ping")
        super().setUp()
        self.owner = self.agent(self.one, "net_admin", "net_raw")

    def set(self, version: int = 4, **settings: dict[str, int]) -> None:
        """Write sysctls, given by interface; "macvlan" stands for its name."""
        lines = (
            f"echo {value} >/proc/sys/net/ipv{version}/conf/{conf.replace('macvlan', NAME)}/{name}"
            for conf, values in settings.items()
            for name, value in values.items()
        )
        self.one.run("sh", "-ec", "\n".join(lines))

    def get(self, *names: str, version: int = 4) -> list[int]:
        paths = (f"/proc/sys/net/ipv{version}/conf/{NAME}/{name}" for name in names)
        return list(map(int, self.one.run("cat", *paths).stdout.split()))

    def add(self, *addresses: list[Any]) -> None:
        errors = self.owner.ask("add_virtual", addresses, "eth0", MAC, None)
        assert_that(errors, equal_to([None] * len(addresses)))

    def answers(self, *ips: str) -> list[str]:
        mac, own = bytes.fromhex(self.two.mac().replace(":", "")), pack(self.two.address)
        requests = (frames.request_to(mac, own, pack(ip), frames.BROADCAST).hex() for ip in ips)
        return self.two.run(sys.executable, "-IS", "-c", ASK, *requests).stdout.splitlines()

    def reaches(self, ip: str, *options: str) -> bool:
        return not self.two.run("ping", "-c1", "-W0.3", *options, ip, check=False).returncode

    def test_obstacle_is_reported_exactly_if_arp_gets_no_answer(self) -> None:
        own = self.one.mac()
        for mac, prefix, ignore, filters in product((None, MAC), (32, 24), (0, 2, 3, 4, 8), (0, 1)):
            address = [NAME if mac else "eth0", VIPS[0], prefix]
            hostile = {"arp_ignore": 8, "arp_filter": 1, "rp_filter": 1}
            self.set(all={"arp_ignore": ignore, "arp_filter": filters}, default=hostile)
            obstacle = self.owner.ask("obstacle", [address], "eth0", mac)
            self.add(address) if mac else self.owner.ask("add", [address])
            right = [mac or own, own]
            if mac and ignore in (3, 4):  # the host's own MAC address answers too
                assert_that(obstacle, none())
                wait_until(lambda: all(self.answers(VIPS[0], self.one.address)), "ARP answers")
            elif obstacle is None:
                case = f"{address} answers with arp_ignore {ignore} and arp_filter {filters}"
                wait_until(lambda: self.answers(VIPS[0], self.one.address) == right, case)  # noqa: B023
            else:
                assert self.answers(VIPS[0]) == [""], obstacle
            self.owner.ask("remove", [address])

    def test_settings_are_restored_even_without_a_kernel_notification(self) -> None:
        self.add(FOUR, SIX)
        for settings in (
            {"macvlan": {"rp_filter": 1}},
            {"all": {"rp_filter": 1}},
            {"macvlan": {"arp_filter": 1}},
            {"macvlan": {"arp_ignore": 0}, "eth0": {"arp_ignore": 0}},
            {"all": {"forwarding": 1, "proxy_arp": 1}, "macvlan": {"medium_id": 0}},
        ):
            self.set(**settings)
            ips, right = (VIPS[0], self.one.address, "10.77.0.99"), [MAC, self.one.mac(), ""]
            wait_until(lambda: self.answers(*ips) == right, f"ARP is right after {settings}")  # noqa: B023
            wait_until(lambda: self.reaches(VIPS[0]), "the VIP answers")

    def test_parent_does_not_proxy_arp_for_the_macvlans_subnet(self) -> None:
        self.set(eth0={"forwarding": 1, "proxy_arp": 1})
        self.one.run("sh", "-c", "echo 0 >/proc/sys/net/ipv4/neigh/eth0/proxy_delay")
        self.add([NAME, "10.78.0.1", 24])
        assert_that(self.answers("10.78.0.1", "10.78.0.2"), equal_to([MAC, ""]))

    def test_macvlan_follows_the_settings_and_mtu_of_its_parent(self) -> None:
        self.one.run("ip", "link", "set", "eth0", "mtu", "1400")
        self.set(eth0=dict.fromkeys(INHERITED, 1))
        self.add(FOUR)
        assert_that(self.get(*INHERITED), equal_to([1] * len(INHERITED)))
        self.set(eth0=dict.fromkeys(INHERITED, 0))
        self.one.run("ip", "link", "set", "eth0", "mtu", "1500")
        wait_until(lambda: not any(self.get(*INHERITED)), "the settings follow")
        wait_until(lambda: macvlans(self.one)[NAME]["mtu"] == 1500, "the MTU follows")

    def test_link_local_vips_and_clients_get_answers(self) -> None:
        own = next(one for one in self.two.addresses() if one.startswith("fe80")).split("/")[0]
        self.add(SIX)
        assert self.reaches(VIPS[1], "-W30", "-I", f"{own}%eth0")
        for prefix in (64, 128):
            self.add([NAME, "fe80::1", prefix])
            assert self.reaches("fe80::1%eth0", "-W30")
            self.owner.ask("remove", [[NAME, "fe80::1", prefix]])
        self.one.run("ip", "route", "del", "fe80::/64", "dev", NAME)
        wait_until(lambda: self.reaches(VIPS[1], "-I", f"{own}%eth0"), "the route is restored")

    def test_generated_link_local_address_is_deleted(self) -> None:
        """A link-local address would make the macvlan send after its VIPs have expired."""
        self.add(SIX, [NAME, "fe80::1", 128])
        before = self.one.addresses(NAME)
        self.set(6, macvlan={"addr_gen_mode": 0})
        wait_until(lambda: self.get("addr_gen_mode", version=6) == [1], "the mode is restored")
        wait_until(lambda: self.one.addresses(NAME) == before, "the address is deleted")

    def test_disabled_ipv6_replaces_the_macvlan_once_then_is_reported(self) -> None:
        self.add(SIX)
        for expected in (none(), contains_string(f"net.ipv6.conf.{NAME}.disable_ipv6")):
            self.set(6, macvlan={"disable_ipv6": 1})
            assert_that(self.one.addresses(NAME), empty())
            self.add(SIX)
            assert_that(self.owner.ask("obstacle", [SIX], "eth0", MAC), expected)

    def test_gateway_that_ignores_gratuitous_arp_learns_the_virtual_mac(self) -> None:
        self.one.run("ip", "route", "add", "default", "via", self.two.address)
        self.add(FOUR)
        self.owner.ask("announce", [FOUR])
        wait_until(lambda: self.two.neighbour(VIPS[0]) == MAC, "the gateway knows the VIP")
