"""A node without quorum on a real LAN (R10), as a client experiences it."""

from __future__ import annotations

import time
from ipaddress import ip_address
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, is_

from flip.control.client import request
from flip.hooks.reannounce import AGAIN
from tests.real.network.address_case import AddressTestCase
from tests.real.network.lans import ARBITER, NEW, OLD, VIPS, PassiveLan, TwoLinkLan
from tests.real.network.macvlans import MAC
from tests.support.marks import needs_prompt_restart
from tests.support.required import require

THOUSAND = tuple(f"10.78.{n // 250}.{n % 250 + 1}" for n in range(1000))


class PassiveTests(AddressTestCase):
    """The preferred owner loses quorum and keeps its VIPs."""

    def lan(self, kind: type[PassiveLan] = PassiveLan, **options: Any) -> PassiveLan:
        require("nft", "ping")
        cluster = kind(**options)
        cluster.__enter__()
        self.addCleanup(cluster.close)
        return cluster

    def assert_passive(self, cluster: PassiveLan, until: float = 0.0) -> None:
        """Assert that the old owner keeps the VIPs but stays silent when the client asks."""
        cluster.await_on(NEW, set(VIPS))
        cluster.await_muted(OLD, cluster.data)
        counted = cluster.count(
            OLD,
            arp=f"arp saddr ip {VIPS[0]}",
            ndp=f"icmpv6 type nd-neighbor-advert @th,64,128 {int(ip_address(VIPS[1])):#x}",
            virtual=f"ether saddr {MAC}",
            probes=f"arp saddr ip 0.0.0.0 arp daddr ip {VIPS[0]}",
        )

        def asked() -> bool:
            for ip in VIPS:
                self.assertIn(cluster.resolve(ip), (cluster.hosts[NEW].mac(), MAC))
            return counted("probes") >= 4 and time.monotonic() >= until

        cluster.wait(asked, 60, "the old owner keeps probing")
        assert_that([counted(name) for name in ("arp", "ndp", "virtual")], equal_to([0, 0, 0]))
        assert_that(cluster.addresses(OLD), equal_to(set(VIPS)))

    def assert_takes_back(self, cluster: PassiveLan) -> None:
        """Fail the new owner's host, and assert that the old owner announces the VIPs."""
        counted = cluster.count(OLD, announced=f"arp saddr ip {VIPS[0]} arp daddr ip {VIPS[0]}")
        cluster.lan.unplug(cluster.hosts[NEW])
        cluster.wait(lambda: counted("announced"), 60, "the sole owner announces")
        cluster.await_muted(OLD, frozenset())
        for ip in VIPS:
            self.assertIn(cluster.resolve(ip), (cluster.hosts[OLD].mac(), MAC))
        self.assert_no_traceback(cluster)

    def check_blocked_gossip(self, **options: Any) -> None:
        cluster = self.lan(**options)
        cluster.block_gossip(OLD)
        self.assert_passive(cluster)
        self.assert_takes_back(cluster)

    def test_old_owner_is_silent_while_the_new_owner_is_present(self) -> None:
        self.check_blocked_gossip(announce={"count": 1, "repeat": 1000})

    def test_old_owner_sends_no_frame_from_the_virtual_mac(self) -> None:
        """Such a frame would move the switch's entry."""
        self.check_blocked_gossip(virtual_mac=MAC)

    def test_repeats_of_ip_up_are_muted_too(self) -> None:
        cluster = self.lan(hooks=True)
        cluster.block_gossip(OLD)
        self.assert_passive(cluster, until=time.monotonic() + AGAIN[2] + 1)
        self.assert_takes_back(cluster)

    def test_new_owner_is_found_on_a_link_without_an_own_address(self) -> None:
        cluster = self.lan(TwoLinkLan)
        cluster.hosts[OLD].run("ip", "link", "set", "eth1", "down")
        self.assert_passive(cluster)
        self.assert_takes_back(cluster)

    def test_owner_without_its_own_address_is_silent_until_it_has_quorum(self) -> None:
        cluster = self.lan()
        old = cluster.hosts[OLD]
        old.run("ip", "addr", "del", f"{old.address}/24", "dev", "eth0")
        self.assert_passive(cluster)
        old.run("ip", "addr", "add", f"{old.address}/24", "dev", "eth0")
        cluster.await_settled()
        assert_that(old.run("nft", "list", "ruleset").stdout, empty())
        for ip in cluster.addresses(OLD):
            assert_that(cluster.resolve(ip), equal_to(old.mac()))

    def test_muting_ends_with_the_process_and_resumes_in_the_next(self) -> None:
        cluster = self.lan(kernel_lease=False)
        cluster.block_gossip(OLD)
        cluster.await_muted(OLD, cluster.data)
        cluster.kill(OLD)
        cluster.await_muted(OLD, frozenset())
        cluster.start(OLD)
        self.assert_passive(cluster)

    def check_restart(self, **options: Any) -> None:
        cluster = self.lan(**options)
        cluster.block_gossip(OLD)
        cluster.await_on(NEW, set(VIPS))
        cluster.await_muted(OLD, cluster.data)
        boot = cluster.status(OLD)["boot"]
        request(cluster.workspace.control(OLD), "restart", timeout=120)

        def resumed() -> bool:
            assert_that(cluster.muted(OLD), equal_to(cluster.data))
            found = cluster.status(OLD) or {"boot": boot}
            return found["boot"] != boot and set(found["muted"]) == cluster.data

        cluster.wait(resumed, 60, "the next run has muted the VIPs")
        self.assertNotIn("timeout", cluster.hosts[OLD].run("nft", "list", "ruleset").stdout)
        cluster.kill(OLD)
        assert_that(cluster.hosts[OLD].run("nft", "list", "tables").stdout.count("flip"), is_(0))

    @needs_prompt_restart
    def test_vips_stay_muted_through_a_restart(self) -> None:
        """The nftables tables still end with the process."""
        self.check_restart()

    @needs_prompt_restart
    def test_vips_of_hooks_stay_muted_through_a_restart(self) -> None:
        self.check_restart(hooks=True)

    def test_host_that_receives_nothing_announces_nothing(self) -> None:
        cluster = self.lan(announce={"count": 1, "repeat": 1000})
        cluster.on_switch(
            "add table bridge fault;"
            " add chain bridge fault out { type filter hook forward priority 0; };"
            f" add rule bridge fault out oifname {cluster.hosts[OLD].port} drop"
        )
        cluster.await_muted(OLD, cluster.data, "requests")
        counted = cluster.count(OLD, arp=f"arp saddr ip {VIPS[0]}", probes="arp saddr ip 0.0.0.0")
        for ip in VIPS:  # as a retransmission would, this makes the kernel ask from the VIP
            client = cluster.client.address6 if ":" in ip else cluster.client.address
            cluster.hosts[OLD].run("ping", "-c1", "-w1", "-I", ip, client, check=False)
        cluster.wait(lambda: counted("probes") >= 6, 60, "the old owner keeps probing")
        assert_that(counted("arp"), equal_to(0))
        assert_that(cluster.client.neighbour(VIPS[1]) == cluster.hosts[OLD].mac(), equal_to(False))

    def test_sole_owner_without_quorum_announces_a_repaired_vip(self) -> None:
        cluster = self.lan(announce={"count": 1})
        old = cluster.hosts[OLD]
        cluster.resolve(VIPS[0])
        for id in (NEW, ARBITER):
            cluster.kill(id)
            cluster.lan.unplug(cluster.hosts[id])
        cluster.wait(lambda: (cluster.status(OLD) or {}).get("in_touch") is False, 30, "no quorum")
        for ip in VIPS:
            cluster.client.run(*f"ip neigh replace {ip} lladdr {MAC} dev eth0 nud stale".split())
            old.run("ip", "addr", "del", f"{ip}/{128 if ':' in ip else 32}", "dev", "eth0")
        cluster.wait(
            lambda: {cluster.client.neighbour(ip) for ip in VIPS} == {old.mac()}, 30, "announced"
        )
        self.assert_no_traceback(cluster)

    def test_thousand_vips_are_muted_and_resumed(self) -> None:
        cluster = self.lan(data=THOUSAND)
        cluster.block_gossip(OLD)
        cluster.await_muted(OLD, cluster.data)
        assert_that(cluster.logged(OLD), contains_string("stops answering ARP"))
        cluster.lan.unplug(cluster.hosts[NEW])
        cluster.await_muted(OLD, frozenset())
        self.assert_no_traceback(cluster)
