"""Real nodes whose gossip and VIPs are on different LANs."""

from hamcrest import assert_that, equal_to, has_entries

from tests.real.network.address_case import AddressTestCase
from tests.real.network.lans import NEW, OLD, TwoLinkLan
from tests.support.marks import first_tier
from tests.support.waiting import SELDOM

FOUR, SIX = "10.77.0.101", "fd77::101"


class TwoNetworkLan(TwoLinkLan):
    """Each host has its own addresses on both links, and the client is its gateway."""

    def __init__(self, vip, **config):
        super().__init__((vip,))
        self.system["config"].update(config)

    def prepare(self):
        self.add_gossip_link()
        for host in self.hosts.values():
            host.run("ip", "route", "add", "default", "via", self.client.address)
            host.run("ip", "route", "add", "default", "via", self.client.address6)

    def set_master(self, port, bridge):
        """Take a port out of its switch without touching its carrier, or put it back."""
        master = ("master", bridge) if bridge else ("nomaster",)
        self.client.run("ip", "-n", self.lan.switch, "link", "set", port, *master)

    def await_owner(self, owner):
        def owners():
            return [id for id in self.hosts if self.addresses(id)]

        self.wait(lambda: owners() == [owner], 20, lambda: f"{owner}, not {owners()}", SELDOM)


class TwoNetworkTests(AddressTestCase):
    def start(self, vip, **config):
        cluster = TwoNetworkLan(vip, **config)
        cluster.__enter__()
        self.addCleanup(cluster.close)
        cluster.await_owner(OLD)
        return cluster

    def cut_and_repair(self, cluster):
        cluster.set_master(cluster.hosts[OLD].port, None)
        cluster.await_owner(NEW)
        cluster.set_master(cluster.hosts[OLD].port, "lan")
        cluster.await_owner(OLD)
        self.assert_no_traceback(cluster)

    @first_tier
    def test_ipv6_vip_leaves_an_owner_that_is_cut_off(self):
        self.cut_and_repair(self.start(SIX))

    @first_tier
    def test_gossip_takes_the_lan_of_the_vip_on_which_a_cut_is_noticed(self):
        cluster = self.start(FOUR)
        ports = [f"g{host.port}" for host in cluster.hosts.values()]
        for port in ports[:2]:
            cluster.set_master(port, None)
        cluster.wait(lambda: "network-failed" in (cluster.alarms(OLD) or ()), 20, "the warning")
        status = cluster.status(OLD)
        assert_that(status["members"][NEW]["second_path"], has_entries(works=True, needed=True))
        assert_that(cluster.addresses(OLD), equal_to({FOUR}))
        assert_that(cluster.addresses(NEW), equal_to(set()))
        for port in ports[:2]:
            cluster.set_master(port, "lan2")
        self.cut_and_repair(cluster)

    def await_second_path(self, cluster):
        for id in (OLD, NEW):  # the arbiter has no VIP's link
            cluster.wait(lambda id=id: "network-failed" in (cluster.alarms(id) or ()), 20, id)
            assert_that(cluster.status(id), has_entries(in_touch=True))
        assert_that(cluster.addresses(NEW), equal_to(set()))

    @first_tier
    def test_addresses_that_vanish_with_the_carrier_are_kept(self):
        cluster = self.start(FOUR)
        switch = "ip", "-n", cluster.lan.switch, "link", "set"
        for host in cluster.hosts.values():
            cluster.client.run(*switch, f"g{host.port}", "down")
            cluster.wait(lambda host=host: "NO-CARRIER" in host.run("ip", "link").stdout, 5, "loss")
            host.run("ip", "address", "flush", "dev", "eth1")  # as systemd-networkd does
        self.await_second_path(cluster)
        for id, host in cluster.hosts.items():
            cluster.client.run(*switch, f"g{host.port}", "up")
            host.run("ip", "address", "add", f"{cluster.servers[id]['ip']}/24", "dev", "eth1")
        listing = "ip", "address", "show", "dev", "lo"
        cluster.wait(lambda: "10.79." not in cluster.hosts[OLD].run(*listing).stdout, 5, "removal")
        self.assert_no_traceback(cluster)

    @first_tier
    def test_second_path_works_beside_a_virtual_mac(self):
        cluster = self.start(FOUR, virtual_mac="02:00:00:00:01:33")
        for host in cluster.hosts.values():
            host.run("sysctl", "-w", "net.ipv4.conf.eth0.arp_ignore=1")  # as after a turn as owner
            host.run("ip", "neighbour", "flush", "dev", "eth0")
        for host in cluster.hosts.values():
            cluster.set_master(f"g{host.port}", None)
        self.await_second_path(cluster)
