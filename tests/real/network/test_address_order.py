"""A VIP is an interface's first address, and a source, only if the host has no other there."""

from __future__ import annotations

import signal
import sys
from subprocess import CalledProcessError

from hamcrest import assert_that, empty, equal_to

from tests.real.network.host import NODE, VIP, HostTestCase

MANY = [f"10.77.0.{n}" for n in range(101, 131)]  # enough for bulk requests
SIOCGIFADDR = """
import fcntl, socket
print(socket.inet_ntoa(fcntl.ioctl(socket.socket(), 0x8915, b"eth0".ljust(40, bytes(1)))[20:24]))
"""


class AddressOrderTests(HostTestCase):
    def source(self):
        try:
            return self.ip("route get 224.0.0.251 oif eth0")[0].get("prefsrc")
        except CalledProcessError:  # Linux refuses to send from 127.0.0.0/8
            return "the anchor"

    def roles(self):
        """Return the first address, the source address, and the one that ifconfig shows."""
        shown = self.host.run(sys.executable, "-c", SIOCGIFADDR).stdout.strip()
        return {self.addresses()[0], self.source(), shown}

    def check_network_restarts(self):
        own = f"{self.host.address}/24 dev eth0"
        self.eventually(self.roles, {self.host.address})
        at_once = f"printf 'addr del {own}\\naddr add {own}\\n' | ip -batch -"
        self.host.run("sh", "-c", at_once)
        self.eventually(self.roles, {self.host.address})
        self.ip(f"addr del {own}")
        self.eventually(self.source, None)
        self.ip(f"addr add {own}")
        self.eventually(self.roles, {self.host.address})
        self.client.run("ping", "-c1", "-w60", VIP)
        assert_that(self.cluster.event_texts(NODE, "address-removed"), empty())

    def test_order_is_restored_without_a_gap_after_a_network_restart(self):
        """A gap would delete a route whose source is the VIP."""
        self.start(MANY)
        self.ip(f"route add 10.9.0.0/16 dev eth0 src {VIP}")
        self.check_network_restarts()
        assert_that(self.ip("route show 10.9.0.0/16")[0]["prefsrc"], equal_to(VIP))

    def test_anchor_follows_the_order_and_is_shared_again(self):
        self.promote_secondaries(0)
        self.start(MANY, kernel_lease=12000, shared_lease=True)
        self.check_network_restarts()
        self.eventually(lambda: self.host.run("ip", "addr").stdout.count("peer 127."), len(MANY))

    def test_anchor_is_removed_with_its_last_address(self):
        """Nothing would keep it in place."""
        self.promote_secondaries(0)
        before = self.addresses()
        self.start(kernel_lease=600_000, shared_lease=True)
        self.cluster.nodes[NODE].send(signal.SIGTERM)
        self.eventually(self.addresses, before)

    def test_adopted_address_is_moved_behind_the_hosts_own(self):
        """An older flip left it with scope host."""
        self.ip(f"addr add {VIP}/32 dev eth0 scope host")
        self.start()
        self.eventually(self.roles, {self.host.address})

    def test_hosts_own_32_address_stays_first(self):
        """Many cloud servers have such an address."""
        self.ip(f"addr del {self.host.address}/24 dev eth0")
        self.ip(f"addr add {self.host.address}/32 dev eth0")
        self.start()
        assert_that(self.roles(), equal_to({self.host.address}))


class UplinkTests(HostTestCase):
    """The VIPs are the only addresses of wan0, and the host has its own on eth0."""

    def check_sources(self, **config):
        self.ip("link add wan0 up type veth peer name isp0")
        self.ip("link set isp0 up")
        self.ip("addr add 2001:db8:1::99/64 dev eth0 nodad")  # the closest to the destination
        vips = ["198.51.100.10", "2001:db8:7::10"]
        routes = ["198.51.100.0/24", "2001:db8:1:1::/64"]
        self.cluster.system["data"] = vips
        self.cluster.system["config"].update(interface="wan0", routes=routes, **config)
        self.cluster.write()
        self.cluster.start(NODE)
        self.eventually(self.sources, vips)

    def sources(self):
        try:
            routes = [self.ip(f"route get {to}") for to in ("198.51.100.1", "2001:db8:1:1::1")]
        except CalledProcessError:
            return None
        return [route[0].get("prefsrc") for route in routes]

    def test_vips_are_sources_until_the_host_has_an_address(self):
        self.promote_secondaries(0)
        self.check_sources(kernel_lease=600_000, shared_lease=True)
        self.ip("addr add 203.0.113.2/32 dev wan0")
        self.ip("addr add 2001:db8:9::2/64 dev wan0 nodad")
        self.eventually(self.sources, ["203.0.113.2", "2001:db8:9::2"])

    def test_vips_with_a_virtual_mac_are_sources(self):
        self.cluster.system["type"] = "failover"
        self.check_sources(virtual_mac="02:00:00:00:00:77")
