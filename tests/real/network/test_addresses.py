"""`LinuxKernel` on real interfaces: the kernel's state, and the neighbours' view."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import time
from functools import partial
from typing import Any

from hamcrest import assert_that, close_to, contains_string, equal_to, has_length, less_than
from hamcrest import greater_than_or_equal_to as at_least

from flip.kernel.arp_ndp import frames
from tests.real.network.kernel_case import Agent, KernelTestCase
from tests.real.network.namespaces import Host
from tests.support.checkout import ROOT
from tests.support.matchers import all_of, has_entries, has_item, has_items, not_
from tests.support.required import require
from tests.support.waiting import wait_until

FOUR, SIX = ["eth0", "10.77.9.1", 32], ["eth0", "fd77::9:1", 128]
OWN4 = socket.inet_pton(socket.AF_INET, "10.77.9.1")
OWN6 = socket.inet_pton(socket.AF_INET6, "fd77::9:1")
FAR6 = ("fd77::2", "2001:db8::7")
EXPIRY_DELAY = 30.0  # seconds that a busy host may take to remove and report an expired address


class AddressesTests(KernelTestCase):
    """Addresses are added, announced, probed and removed."""

    def listing(self, host: Host, interface: str = "eth0") -> dict[str, Any]:
        """Return a host's addresses as iproute2 lists them."""
        shown = host.run("ip", "-j", "-d", "addr", "show", "dev", interface).stdout
        return {entry["local"]: entry for entry in json.loads(shown)[0]["addr_info"]}

    def test_added_and_removed_addresses_match_the_kernels_listing(self) -> None:
        require("ping")
        agent = self.agent()
        assert_that(agent.ask("add", [FOUR, SIX], None, "flip"), equal_to([None, None]))
        listing = self.listing(self.one)
        assert_that(
            listing["10.77.9.1"],
            has_entries(prefixlen=32, scope="host", label="eth0:flip"),
        )
        assert_that(
            listing["fd77::9:1"],
            has_entries(prefixlen=128, deprecated=True, nodad=True, noprefixroute=True),
        )
        assert_that(listing["fd77::9:1"], not_(has_item("tentative")))
        known = agent.ask("addresses")
        assert_that(known["10.77.9.1/32 on eth0"], equal_to([None, "flip", True, True]))
        assert_that(known["fd77::9:1/128 on eth0"], equal_to([None, None, True, True]))
        assert_that(known["10.77.0.1/24 on eth0"], equal_to([None, None, False, True]))
        self.two.run("ping", "-c1", "-W2", "fd77::9:1", check=False)
        assert_that(agent.ask("remove", [FOUR, SIX, FOUR]), equal_to([None] * 3))
        assert_that(
            self.listing(self.one), all_of(not_(has_item("10.77.9.1")), has_item("fd77::1"))
        )
        agent.wait("vanished", "fd77::9:1/128 on eth0")
        agent.wait("vanished", "10.77.9.1/32 on eth0")

    def test_renewal_resets_lifetimes_and_its_events_are_filtered(self) -> None:
        agent = self.agent()
        agent.ask("add", [FOUR, SIX], 100, "flip")
        for valid in (1000, 50):
            words = ("10.77.9.1/32", "dev", "eth0", "valid_lft", str(valid), "preferred_lft", "0")
            self.one.run("ip", "addr", "change", *words)  # an external change is noticed
            assert_that(agent.ask("renew", [FOUR, SIX], 500), equal_to([None, None]))
            listing, known = self.listing(self.one), agent.ask("addresses")
            assert_that(listing["10.77.9.1"]["valid_life_time"], close_to(500, 10))
            assert_that(listing["fd77::9:1"]["valid_life_time"], close_to(500, 10))
            assert_that(known["10.77.9.1/32 on eth0"][0], close_to(valid, 10))
        self.one.run("ip", "addr", "del", "10.77.9.1/32", "dev", "eth0")
        agent.wait("vanished", "10.77.9.1/32 on eth0")
        agent.ask("renew", [FOUR, SIX], 500)
        agent.wait("appeared", "10.77.9.1/32 on eth0")

    def test_blocking_listing_matches_the_reactor_based_one(self) -> None:
        agent = self.agent()
        agent.ask("add", [FOUR, SIX], None, "flip")
        script = "from flip.kernel.blocking import listed; print(*listed().addresses, sep=';')"
        words = (sys.executable, "-c", script)
        environ = {**os.environ, "PYTHONPATH": str(ROOT)}
        shown = self.one.run(*words, env=environ).stdout.strip().split(";")
        assert_that(sorted(shown), equal_to(sorted(agent.ask("addresses"))))

    def test_vip_is_never_a_source_address_in_any_order(self) -> None:
        own4, own6 = f"{self.one.address}/24", f"{self.one.address6}/64"
        self.one.run("ip", "addr", "add", "10.77.9.1/32", "dev", "eth0")  # as an older flip did
        agent = self.agent()
        agent.ask("add", [FOUR, SIX], None, "flip")
        self.one.run("ip", "route", "add", "198.51.100.0/24", "dev", "eth0")
        self.one.run("ip", "route", "add", "2001:db8::/32", "dev", "eth0")
        for recreated in (False, True):
            if recreated:  # as a network restart does
                for own in (own4, own6):
                    self.one.run("ip", "addr", "del", own, "dev", "eth0")
                assert_that(self.sources(), not_(has_item("10.77.9.1")), "without another one")
                self.one.run("ip", "addr", "add", own4, "dev", "eth0")
                self.one.run("ip", "addr", "add", own6, "dev", "eth0", "nodad")
                self.one.run("ip", "route", "replace", "2001:db8::/32", "dev", "eth0")
            assert_that(
                self.sources(),
                equal_to([self.one.address] * 4 + [self.one.address6] * 2),
                recreated,
            )

    def sources(self) -> list[str | None]:
        """Return the default source addresses for neighbours, remote hosts and multicast."""
        found = []
        for to in ("10.77.0.2", "198.51.100.7", "224.0.0.251", "255.255.255.255", *FAR6):
            words = self.one.run("ip", "route", "get", to, "oif", "eth0", check=False).stdout
            _, _, rest = words.partition(" src ")
            found.append(rest.split()[0] if rest else None)
        return found

    def test_address_expires_unless_renewed_even_if_the_process_is_dead(self) -> None:
        agent = self.agent()
        other4, other6 = ["eth0", "10.77.9.2", 32], ["eth0", "fd77::9:2", 64]
        began = time.monotonic()
        agent.ask("add", [FOUR, SIX, other4, other6], 2)
        agent.ask("add", [other4, other6], 1000)
        for text in ("10.77.9.1/32 on eth0", "fd77::9:1/128 on eth0"):
            lasted = agent.wait("vanished", text) - began
            assert_that(lasted, all_of(at_least(1.9), less_than(2 + EXPIRY_DELAY)))
        left = {ip: entry.get("prefixlen") for ip, entry in self.listing(self.one).items()}
        assert_that(left, has_entries({"10.77.9.2": 32, "fd77::9:2": 128}))  # see `narrowing`
        renewed = time.monotonic()
        agent.ask("add", [other4, other6], 2)
        agent.close()
        wait_until(lambda: not {"10.77.9.2", "fd77::9:2"} & set(self.listing(self.one)), "expiry")
        assert_that(time.monotonic() - renewed, at_least(1.9))
        # An expired address does not take the subnet route of the host's own address with it.
        routes = self.one.run("ip", "-6", "route", "show", "dev", "eth0").stdout
        assert_that(routes, contains_string("fd77::/64"))

    def test_announcement_sends_three_frames_and_updates_neighbours(self) -> None:
        one, two = self.agent(), self.agent(self.two)
        one.ask("add", [FOUR, SIX])
        for ip in ("10.77.9.1", "fd77::9:1"):
            wait_until(partial(self.add_stale_neighbour, self.two, ip), "the entry is added")
        two.ask("capture", "eth0")
        one.ask("announce", [FOUR, SIX])
        mac = bytes.fromhex(self.one.mac().replace(":", ""))
        expected = [
            frames.gratuitous_request(mac, OWN4),
            frames.gratuitous_reply(mac, OWN4),
            frames.unsolicited_advertisement(mac, OWN6, False),
        ]
        captured: list[str] = []

        def all_captured() -> bool:
            captured.extend(two.ask("captured"))
            return {frame.hex() for frame in expected} <= set(captured)

        wait_until(all_captured, "all frames arrive")
        for ip in ("10.77.9.1", "fd77::9:1"):
            wait_until(lambda ip=ip: self.two.neighbour(ip) == self.one.mac(), f"{ip} is updated")

    def test_probe_finds_the_owner_without_changing_its_neighbour_table(self) -> None:
        one, two = self.agent(), self.agent(self.two)
        # The owner caches the source of an IPv6 probe, and must learn nothing else.
        (source,) = (ip for ip in self.one.addresses() if ip.startswith("fe80:"))
        entry = [source.partition("/")[0], "lladdr", self.one.mac(), "dev", "eth0"]
        self.two.run("ip", "neigh", "replace", *entry, "nud", "permanent")
        for address in (FOUR, SIX):
            assert_that(one.ask("probe", address), equal_to(None))
            two.ask("add", [address])
            before = self.learned(self.two)
            # Linux joins the multicast group of an IPv6 address a moment after it has added it.
            wait_until(partial(one.ask, "probe", address), "the owner answers")
            assert_that(one.ask("probe", address), equal_to(self.two.mac()))
            assert_that(self.learned(self.two), equal_to(before))
            one.ask("add", [address])  # both hosts have it now
            assert_that(one.ask("probe", address), equal_to(self.two.mac()))
            two.ask("remove", [address])
            assert_that(one.ask("probe", address), equal_to(None))

    def test_bridge_works_and_an_interface_without_arp_is_not_probed(self) -> None:
        script = (
            "ip link add br0 type bridge forward_delay 0; ip link set eth0 master br0;"
            "ip link set br0 up; ip link add v0 type veth peer name v1;"
            "ip link set v1 up; ip link set v0 up arp off"
        )
        self.one.run("sh", "-c", script)
        one, two = self.agent(), self.agent(self.two)
        wait_until(lambda: one.ask("links")["br0"] == [True, True], "the bridge is up")
        assert_that(one.ask("links"), has_entries(v0=[True, False], lo=[True, False]))
        bridged, silent = ["br0", "10.77.9.1", 32], ["v0", "10.77.9.2", 32]
        two.ask("capture", "eth0")
        assert_that(one.ask("add", [bridged, silent]), equal_to([None, None]))
        one.ask("announce", [bridged, silent])
        captured: list[str] = []

        def request_captured() -> bool:
            captured.extend(two.ask("captured"))
            return any(OWN4.hex() in frame for frame in captured)

        wait_until(request_captured, "the announcement arrives")
        assert_that(two.ask("probe", FOUR), equal_to(self.mac_of(self.one, "br0")))
        two.ask("add", [FOUR])
        assert_that(one.ask("probe", bridged), equal_to(self.two.mac()))
        assert_that(one.ask("probe", silent), equal_to(None))

    def add_stale_neighbour(self, host: Host, ip: str) -> bool:
        """Give a host a stale neighbour entry; return False while the kernel's table is full."""
        words = ("lladdr", "02:00:00:00:00:99", "dev", "eth0", "nud", "stale")
        return host.run("ip", "neigh", "replace", ip, *words, check=False).returncode == 0

    def learned(self, host: Host) -> list[str]:
        """Return the neighbours that a host has learned, without multicast entries."""
        shown = host.run("ip", "neigh", "show", "nud", "all").stdout
        return [line for line in shown.splitlines() if "NOARP" not in line]

    def mac_of(self, host: Host, interface: str) -> str:
        shown = json.loads(host.run("ip", "-j", "link", "show", "dev", interface).stdout)
        return str(shown[0]["address"])

    def test_loss_and_return_of_the_carrier_are_observed(self) -> None:
        agent = self.agent()
        port = ["ip", "-n", self.lan.switch, "link", "set", "dev", self.one.port]
        subprocess.run([*port, "down"], check=True)
        agent.wait("down", "eth0")
        assert_that(agent.ask("announce", [FOUR]), equal_to(None))
        assert_that(agent.ask("probe", FOUR), equal_to(None))
        subprocess.run([*port, "up"], check=True)
        agent.wait("up", "eth0")

    def test_recreated_interface_is_used_under_its_new_index(self) -> None:
        self.one.run("sh", "-c", "ip link add v0 type veth peer name v1; ip link set v0 up")
        agent = self.agent()
        four, six = ["v0", "10.78.0.1", 32], ["v0", "fd78::1", 128]
        assert_that(agent.ask("add", [four, six], 60), equal_to([None, None]))
        self.one.run("ip", "link", "del", "v0")
        agent.wait("vanished", "10.78.0.1/32 on v0")
        agent.wait("vanished", "fd78::1/128 on v0")
        agent.wait("gone", "v0")
        (error,) = agent.ask("add", [four])
        assert_that(error, contains_string("available: eth0"))
        assert_that(agent.ask("remove", [four]), equal_to([None]))
        self.one.run("sh", "-c", "ip link add v0 type veth peer name v1; ip link set v0 up")
        assert_that(agent.ask("add", [four, six], 60), equal_to([None, None]))
        assert_that(set(self.listing(self.one, "v0")), has_items("10.78.0.1", "fd78::1"))

    def test_address_is_removed_from_a_renamed_interface(self) -> None:
        self.one.run("sh", "-c", "ip link add v0 type veth peer name v1; ip link set v0 up")
        agent = self.agent()
        four, six = ["v0", "10.78.0.1", 32], ["v0", "fd78::1", 128]
        agent.ask("add", [four, six], None, "flip")
        self.one.run("sh", "-c", "ip link set v0 down; ip link set v0 name v9; ip link set v9 up")
        agent.wait("gone", "v0")
        assert_that(self.listing(self.one, "v9"), has_item("10.78.0.1"))
        assert_that(agent.ask("remove", [four, six]), equal_to([None, None]))
        assert_that(self.listing(self.one, "v9"), not_(has_item("10.78.0.1")))

    def test_secondaries_stay_when_the_primary_is_removed_or_expires(self) -> None:
        self.one.run("sh", "-c", "ip link add v0 type veth peer name v1; ip link set v0 up")
        setting = "/proc/sys/net/ipv4/conf/v0/promote_secondaries"
        self.one.run(
            "sh",
            "-c",
            f"echo 0 > /proc/sys/net/ipv4/conf/all/promote_secondaries; echo 0 > {setting}",
        )
        agent = self.agent()
        agent.ask("add", [["v0", "10.78.0.1", 24]])
        agent.ask("add", [["v0", "10.78.0.2", 24]], 1)
        self.one.run("ip", "addr", "add", "10.78.0.3/24", "dev", "v0")
        agent.ask("remove", [["v0", "10.78.0.1", 24]])
        agent.wait("vanished", "10.78.0.2/24 on v0")
        assert_that(self.listing(self.one, "v0"), has_item("10.78.0.3"))

    def test_listing_recovers_from_a_notification_overrun(self) -> None:
        agent = self.agent()
        many = "".join(
            f"addr add 10.{n >> 8}.{n & 255}.1/32 dev eth0\n" for n in range(256, 12_256)
        )
        storm = subprocess.Popen(
            self.one.command("ip", "-batch", "-"), stdin=subprocess.PIPE, text=True
        )
        storm.communicate(many)
        agent.ask("stall", 0.1)
        agent.ask("remove", [["eth0", "10.1.0.1", 32]])
        count = len(self.listing(self.one))
        wait_until(lambda: len(on_eth0(agent)) == count, "the agent knows all addresses")
        assert_that(count, at_least(12_000))

    def test_two_capabilities_suffice_and_a_missing_one_is_named(self) -> None:
        agent = self.agent(self.one, "net_admin", "net_raw")
        assert_that(agent.ask("add", [FOUR, SIX, ["eth0", "10.77.9.3", 24]], 60), has_length(3))
        assert_that(agent.ask("addresses"), has_item("10.77.9.1/32 on eth0"))
        agent.ask("announce", [FOUR, SIX])
        assert_that(agent.ask("probe", ["eth0", "10.77.0.2", 32]), equal_to(self.two.mac()))
        assert_that(agent.ask("remove", [FOUR, SIX]), equal_to([None, None]))
        for kept, missing in (("net_admin", "CAP_NET_RAW"), ("net_raw", "CAP_NET_ADMIN")):
            with self.assertRaises(RuntimeError) as caught:
                self.agent(self.one, kept)
            assert_that(str(caught.exception), contains_string(f"{missing} missing"))


def on_eth0(agent: Agent) -> list[str]:
    """Return the addresses on eth0 that an agent knows."""
    return [text for text in agent.ask("addresses") if text.endswith(" on eth0")]
