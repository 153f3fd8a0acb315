"""Peers verify on a real LAN that VIPs answer."""

from __future__ import annotations

from hamcrest import assert_that, contains_string

from tests.real.network.address_case import AddressTestCase
from tests.real.network.lans import PassiveLan
from tests.real.network.macvlans import MAC
from tests.support.required import require
from tests.support.waiting import SELDOM

OWNER, PEER = "flip1", "flip"
DEAD = ("10.77.0.101", "10.99.0.1", "fd77::101", "fe80::101")  # the second is in no host's subnet
ALIVE = ("10.77.0.102", "10.99.0.2", "fd77::102", "fe80::102")
FIREWALL = (
    "add table arp fault; add chain arp fault in { type filter hook input priority 0; };"
    " add rule arp fault in arp daddr ip 10.99.0.1 drop;"
    " add rule arp fault in arp daddr ip 10.77.0.101 arp saddr ip != 0.0.0.0 drop;"  # as rp_filter
    " add table ip6 fault; add chain ip6 fault in { type filter hook input priority 0; };"
    " add rule ip6 fault in icmpv6 type nd-neighbor-solicit ip6 daddr ff02::1:ff00:101 drop"
)


class FilteredLan(PassiveLan):
    """The owner drops the requests for `DEAD`, and the peer's interface has a different name."""

    def prepare(self) -> None:
        self.hosts[OWNER].run("nft", FIREWALL)
        peer = self.hosts[PEER]
        for words in ("eth0 down", "eth0 name lan0", "lan0 up"):
            peer.run("ip", "link", "set", *words.split())
        peer.run("ip", "addr", "add", f"{peer.address6}/64", "dev", "lan0", "nodad")
        self.servers[PEER]["system_config"] = {"ip": {"interface": "lan0"}}

    def findings(self, name: str) -> set[str]:
        status = self.status(OWNER)
        kept = status["systems"]["ip"]["addresses"].values() if status else ()
        return {ip for one in kept for ip in one[name]}

    def alarm_texts(self, id: str) -> list[str]:
        alarms = (self.status(id) or {"troubles": []})["troubles"]
        return [one["text"] for one in alarms if one["code"] == "address-unanswered"]


class PeerProbeTests(AddressTestCase):
    def check(self, **config: str) -> None:
        require("nft")
        cluster = FilteredLan((*DEAD, *ALIVE), **config)
        cluster.__enter__()
        self.addCleanup(cluster.close)
        cluster.wait(lambda: cluster.findings("unanswered") == set(DEAD), 60, "the alarm", SELDOM)
        cluster.wait(lambda: cluster.findings("verified") == set(ALIVE), 20, "the others", SELDOM)
        cluster.wait(
            lambda: all(map(cluster.alarm_texts, cluster.hosts)), 10, "every node knows", SELDOM
        )
        assert_that(cluster.alarm_texts(OWNER)[0], contains_string(f"{OWNER} holds {DEAD[0]}"))
        cluster.hosts[OWNER].run("nft", "delete table arp fault; delete table ip6 fault")
        cluster.wait(lambda: cluster.findings("verified") == cluster.data, 20, "all answer", SELDOM)
        cluster.wait(
            lambda: not any(map(cluster.alarm_texts, cluster.hosts)), 10, "it is cleared", SELDOM
        )
        self.assert_no_traceback(cluster)

    def test_filtered_vips_raise_an_alarm_on_every_node(self) -> None:
        """The owner's announcements, which still pass, are not taken for answers."""
        self.check()

    def test_filtered_vips_with_a_virtual_mac_raise_an_alarm(self) -> None:
        self.check(virtual_mac=MAC)
