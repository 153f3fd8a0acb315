"""An address that looks like a leftover may belong to another node, or to another link."""

from __future__ import annotations

import shutil

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.end_to_end.settling import held
from tests.real.network.addresses import FOUR, AddressLan
from tests.real.network.host import NODE, HostTestCase
from tests.real.network.kernel_case import KernelTestCase
from tests.real.network.namespaces import unavailable
from tests.support.waiting import wait_until


class OneHost(AddressLan):
    """All nodes run on the first host, each with an address of its own."""

    def prepare(self):
        self.host = self.hosts[NODE]
        for number, id in enumerate(IDS, 11):
            self.servers[id]["ip"] = f"10.77.0.{number}"
            self.host.run("ip", "addr", "add", f"10.77.0.{number}/24", "dev", "eth0")

    def prefix(self, id):
        return self.host.command()

    def served(self, id):
        """Return the host's VIPs that a node reports; the kernel cannot tell the nodes apart."""
        status = self.status(id)
        return self.addresses(NODE) & held(status) if status else set()


class SharedHostTests(SynchronousTestCase):
    skip = unavailable()

    def check_returns(self, cluster):
        """Check that a killed owner deletes nothing when it returns, with or without its state."""
        returning = IDS[1]
        with cluster:
            for keeps_state in (True, False):
                cluster.kill(returning)
                cluster.wait(
                    lambda: len(cluster.status(NODE)["systems"]["ip"]["held"]) == len(FOUR),
                    20,
                    "the peer holds all VIPs",
                )
                if not keeps_state:
                    shutil.rmtree(cluster.root / returning / "state")
                cluster.start(returning)
                cluster.await_settled()
            cluster.sync_monitors()
            assert_that([event for event in cluster.events() if not event.present], empty())

    def test_provider_keeps_the_vips_of_another_node_on_the_host(self):
        permanent = {"kernel_lease": False}  # an expiry would count as a removal
        self.check_returns(OneHost(FOUR, permanent, system={"failback": "manual"}, **QUICK_GOSSIP))

    def test_hooks_keep_the_vips_of_another_node_on_the_host(self):
        hooks = {"alive": "ip_up", "down": "ip_down", "failback": "manual"}
        keeps_hooks = {"kernel_lease": False}
        cluster = OneHost(FOUR, keeps_hooks, system=hooks, **QUICK_GOSSIP)
        del cluster.system["provider"]
        self.check_returns(cluster)


class TwoLinkTests(HostTestCase):
    def test_link_keeps_its_address_when_another_link_releases_the_same_ip(self):
        self.ip("link add eth1 up type veth peer name other")
        self.ip("link set other up")
        ips = ["169.254.0.1", "fe80::1"]
        systems = self.cluster.configuration["cluster"]["system"]
        systems["two"] = self.cluster.system | {"data": ips, "config": {"interface": "eth1"}}
        self.cluster.servers[NODE]["systems"].append("two")

        def on_eth1():
            return sorted({one.partition("/")[0] for one in self.host.addresses("eth1")} & {*ips})

        self.start(ips)
        self.eventually(on_eth1, ips)
        self.cluster.nodes[NODE].close()
        self.cluster.servers[NODE]["systems"].remove("two")
        del systems["two"]
        self.start(ips)
        self.eventually(on_eth1, [])
        assert_that(set(ips) - set(self.addresses()), empty())
        assert_that(self.cluster.event_texts(NODE, "address-removed"), equal_to([]))


class MutingTests(KernelTestCase):
    def test_muting_a_link_local_address_affects_only_its_link(self):
        self.one.run("ip", "link", "add", "eth1", "up", "type", "veth", "peer", "name", "other")
        owner, client = self.agent(), self.agent(self.two)
        here, there = (["eth0", "169.254.0.1", 32], ["eth1", "169.254.0.1", 32])
        owner.ask("add", [here, there])
        owner.ask("mute", [there], [there])
        wait_until(lambda: client.ask("probe", here), "the address answers")
        owner.ask("mute", [here], [])
        assert_that(client.ask("probe", here), equal_to(None))
