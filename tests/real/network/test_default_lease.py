"""The default kernel lease spares the only IPv4 address of an interface, and a sole survivor."""

import signal

from hamcrest import assert_that, contains_string, equal_to

from flip.cli.demo.scenario import IDS
from tests.real.network.address_case import AddressTestCase
from tests.real.network.addresses import FOUR, SIX
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

UPLINK = "10.78.0.1"
ROUTE = ("10.79.0.0/24", "dev", "uplink")


class OnlyAddressTests(AddressTestCase):
    def test_routes_through_an_unnumbered_interface_outlive_a_hung_daemon(self):
        cluster = self.cluster_with(data=FOUR[:1], system={"type": "failover"})
        (id,) = (id for id in IDS if cluster.addresses(id))
        for host in cluster.hosts.values():
            host.run("ip", "link", "add", "uplink", "up", "type", "veth", "peer", "name", "far")
            host.run("ip", "link", "set", "far", "up")
            host.run("ip", "route", "add", *ROUTE)
        cluster.system["data"].append({"id": UPLINK, "config": {"interface": "uplink"}})
        cluster.data |= {UPLINK}
        cluster.write()
        cluster.nodes[id].send(signal.SIGHUP)
        cluster.wait(lambda: cluster.addresses(id, "uplink"), 10, "the uplink has its VIP")
        owner = cluster.hosts[id]

        def await_lease(expected):
            def is_leased():
                return "dynamic" in owner.run("ip", "-4", "address", "show", "uplink").stdout

            cluster.wait(lambda: is_leased() == expected, 10, f"leased is {expected}")

        owner.run("ip", "address", "add", "127.0.0.2/32", "dev", "uplink", "scope", "host")
        await_lease(expected=True)
        owner.run("ip", "address", "del", "127.0.0.2/32", "dev", "uplink")
        await_lease(expected=False)
        cluster.nodes[id].send(signal.SIGSTOP)
        cluster.wait(lambda: not cluster.addresses(id, "eth0"), 20, "the other VIP expires")
        assert_that(owner.run("ip", "route").stdout, contains_string(" ".join(ROUTE)))
        assert_that(cluster.addresses(id, "uplink"), equal_to({UPLINK}))


class SurvivorTests(AddressTestCase):
    def test_vips_return_without_quorum_after_a_stall_and_after_a_crash(self):
        cluster = self.cluster_with(data=(FOUR[0], SIX[0]), system={"type": "failover"})
        (id,) = (id for id in IDS if cluster.addresses(id))
        for peer in set(IDS) - {id}:
            cluster.kill(peer)
        cluster.nodes[id].send(signal.SIGSTOP)
        cluster.await_on(id, set())
        cluster.nodes[id].send(signal.SIGCONT)
        after_stall = cluster.await_on(id, set(cluster.data))
        cluster.kill(id)
        cluster.await_on(id, set())
        cluster.start(id)
        after_start = cluster.await_on(id, set(cluster.data))
        self.report(after_stall=after_stall, after_start=after_start)
        self.assert_no_traceback(cluster)
