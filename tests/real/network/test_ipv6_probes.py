"""A probe for an IPv6 address finds its holder, and does not draw the clients there."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.real.network.kernel_case import Agent
from tests.real.network.macvlans import MAC
from tests.real.network.namespaces import Lan, unavailable
from tests.support.waiting import wait_until

VIP = "fd77::9:1"
PROBED = ["eth0", VIP, 128]


class Ipv6ProbeTests(SynchronousTestCase):
    """The daemon of `dead` has left the VIP behind, and the client has moved on to `owner`."""

    skip = unavailable()

    def setUp(self):
        lan = Lan(3, alone=False)
        self.addCleanup(lan.close)
        self.owner, self.dead, self.client = lan.__enter__().hosts
        self.add(self.owner, f"{VIP}/128")

    def add(self, host, address, interface="eth0"):
        host.run("ip", "addr", "add", address, "dev", interface, "nodad")

    def remove_addresses(self, scope):
        self.owner.run("ip", "-6", "addr", "flush", "dev", "eth0", "scope", scope)

    def assert_found_quietly(self, mac):
        agent = Agent(self.owner)
        self.addCleanup(agent.close)
        agent.ask("start")
        entry = [VIP, "lladdr", self.owner.mac(), "dev", "eth0", "nud", "stale"]
        self.client.run("ip", "neigh", "replace", *entry)
        wait_until(lambda: agent.ask("probe", PROBED) == mac, "the probe is answered", 10)
        assert_that(self.client.neighbour(VIP), equal_to(self.owner.mac()))
        self.dead.run("ip", "addr", "flush", "to", f"{VIP}/128")
        assert_that(agent.ask("probe", PROBED), equal_to(None))

    def test_client_stays_with_the_owner(self):
        self.add(self.dead, f"{VIP}/128")
        self.assert_found_quietly(self.dead.mac())

    def test_interface_needs_no_link_local_address(self):
        self.remove_addresses("link")
        self.add(self.dead, f"{VIP}/128")
        self.assert_found_quietly(self.dead.mac())

    def test_interface_needs_no_address_at_all(self):
        self.remove_addresses("link")
        self.remove_addresses("global")
        self.add(self.dead, f"{VIP}/128")
        self.assert_found_quietly(self.dead.mac())

    def test_link_local_address_may_be_tentative(self):
        (link_local,) = (ip for ip in self.owner.addresses() if ip.startswith("fe80:"))
        self.remove_addresses("link")
        slow_detection = "echo 1 > accept_dad; echo 1000 > dad_transmits"
        self.owner.run("sh", "-c", f"cd /proc/sys/net/ipv6/conf/eth0; {slow_detection}")
        self.owner.run("ip", "addr", "add", link_local, "dev", "eth0")
        self.add(self.dead, f"{VIP}/128")
        self.assert_found_quietly(self.dead.mac())

    def test_both_hosts_may_have_the_same_link_local_address(self):
        self.remove_addresses("link")
        for host in (self.owner, self.dead):
            self.add(host, "fe80::1/64")
        self.add(self.dead, f"{VIP}/128")
        self.assert_found_quietly(self.dead.mac())

    def test_virtual_mac_is_found_without_a_link_local_address(self):
        self.remove_addresses("link")
        macvlan = ["link", "eth0", "name", "virtual", "address", MAC, "up", "type", "macvlan"]
        self.dead.run("ip", "link", "add", *macvlan)
        self.add(self.dead, f"{VIP}/128", "virtual")
        self.assert_found_quietly(MAC)
