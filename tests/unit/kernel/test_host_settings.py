"""The rule for host settings.

tests.real.network.test_host_settings compares it with a real kernel.
"""

from hamcrest import assert_that, contains_string, equal_to, has_entries, none
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.host_settings import (
    MEDIA,
    for_macvlan,
    for_parent,
    setting_obstacle,
    setting_warning,
    sharing_obstacle,
)
from flip.kernel.interface import Address, InterfaceVips
from tests.unit.kernel.fake import ETH0
from tests.unit.kernel.host_settings import MACVLAN, host

OWN = [Address("eth0", "192.0.2.1", 24), Address("eth1", "198.51.100.1", 24)]
ON_LINK, WIDE, ROUTED, APART = "192.0.2.10/32", "192.0.2.11/24", "198.51.100.9/32", "10.0.0.1/24"
SIX, WIDE6, GATEWAY = "fd00::10/128", "fd00::11/64", "fe80::1/128"


def addresses(*vips):
    return [Address("any", ip, int(prefix)) for ip, prefix in (one.split("/") for one in vips)]


def found(settings, vips, macvlan=None, link=ETH0):
    return setting_obstacle(
        host(settings), InterfaceVips("eth0", macvlan, addresses(*vips)), link, OWN
    )


class ObstacleTests(SynchronousTestCase):
    def test_blocking_setting_is_named(self):
        for settings, vips, macvlan, name in (
            ("4.eth0.arp_ignore=8", [ON_LINK], None, "ipv4.conf.eth0.arp_ignore is 8"),
            ("4.all.arp_ignore=8", [APART], None, "ipv4.conf.all.arp_ignore is 8"),
            ("6.eth0.disable_ipv6=1", [ON_LINK, SIX], None, "ipv6.conf.eth0.disable_ipv6"),
            ("6.eth0.disable_ipv6=", [SIX], MACVLAN, "eth0 has no IPv6"),
            ("4.all.arp_ignore=8", [WIDE], MACVLAN, "all.arp_ignore is 8"),
            ("4.all.arp_ignore=2", [ON_LINK, APART], MACVLAN, "all.arp_ignore is 2"),
            ("4.all.arp_filter=1", [WIDE], MACVLAN, "all.arp_filter is 1"),
            ("4.all.arp_filter=1", [ROUTED, ON_LINK], MACVLAN, "all.arp_filter is 1"),
            ("6.default.disable_ipv6=1", [SIX], MACVLAN, "default.disable_ipv6"),
            ("6.eth0.disable_ipv6=1", [SIX], MACVLAN, "eth0.disable_ipv6"),
            ("6.all.forwarding=1 6.eth0.forwarding=1", [GATEWAY], MACVLAN, "default.forwarding"),
        ):
            assert_that(found(settings, vips, macvlan), contains_string(name), settings)

    def test_correctable_or_possibly_harmless_settings_do_not_block(self):
        router = "6.all.forwarding=1 6.eth0.forwarding=1"
        for settings, vips, macvlan in (
            ("4.all.arp_ignore=2 4.all.arp_filter=1 4.all.rp_filter=1", [ON_LINK, ROUTED], None),
            ("4.all.arp_ignore=8", [ROUTED, SIX], None),
            ("4.all.arp_ignore=8 4.all.arp_filter=1", [SIX], MACVLAN),
            ("6.eth0.disable_ipv6=1 6.default.disable_ipv6=1", [ON_LINK], MACVLAN),
            ("6.all.disable_ipv6=1 6.default.disable_ipv6=1", [SIX], None),
            ("4.eth0.arp_ignore=8 4.default.arp_ignore=8 4.eth0.arp_filter=1", [ON_LINK], MACVLAN),
            ("4.all.arp_ignore=2", [ON_LINK, WIDE], MACVLAN),
            ("4.all.arp_filter=1", [APART, ROUTED], MACVLAN),
            ("4.all.arp_ignore=2", [ROUTED], MACVLAN),
            ("4.all.arp_ignore=8", [ROUTED], MACVLAN),
            ("4.all.arp_ignore=3 4.all.arp_filter=1", [WIDE], MACVLAN),
            ("6.eth0.disable_ipv6=1", [SIX, WIDE6, GATEWAY], MACVLAN),
            (router, [SIX], MACVLAN),
            (f"{router} 6.default.forwarding=1", [GATEWAY], MACVLAN),
            ("6.eth0.forwarding=1", [GATEWAY], MACVLAN),
        ):
            assert_that(found(settings, vips, macvlan), none(), settings)

    def test_arp_ignore_3_with_a_macvlan_draws_a_warning(self):
        """The host's own MAC address answers too, which clients can live with."""
        for ignore, macvlan, expected in (
            (3, MACVLAN, contains_string("all.arp_ignore is 3")),
            (3, None, none()),
            (2, MACVLAN, none()),
            (8, MACVLAN, none()),
        ):
            vips = InterfaceVips("eth0", macvlan, addresses(WIDE))
            assert_that(setting_warning(host(f"4.all.arp_ignore={ignore}"), vips), expected)

    def test_noarp_parent_blocks_only_on_link_vips(self):
        link = ETH0._replace(announces=False)
        assert_that(found("", [ON_LINK], MACVLAN, link), contains_string("NOARP"))
        assert_that(found("", [APART, ROUTED, GATEWAY], MACVLAN, link), none())

    def test_arp_settings_are_ignored_on_a_noarp_link(self):
        """This covers `lo`, dummies and tunnels."""
        link = ETH0._replace(announces=False)
        assert_that(found("4.all.arp_ignore=8", [WIDE], link=link), none())


class SettingsTests(SynchronousTestCase):
    def test_macvlan_settings_depend_on_the_host_and_the_vips(self):
        for settings, vips, expected in (
            ("", [ON_LINK], {"rp_filter": 0, "forwarding": 0, "promote_secondaries": 0}),
            ("", [ON_LINK], {"arp_ignore": 1, "arp_filter": 0, "medium_id": -1, "arp_announce": 0}),
            ("", [WIDE], {"promote_secondaries": 1, "arp_announce": 2}),
            ("4.all.rp_filter=1", [ON_LINK], {"rp_filter": 2}),
            ("4.eth0.rp_filter=1 4.eth0.forwarding=1", [SIX], {"rp_filter": 2, "forwarding": 1}),
        ):
            wanted = for_macvlan(host(settings), "eth0", addresses(*vips))
            assert_that(wanted, has_entries(expected))

    def test_only_insufficient_parent_settings_are_changed(self):
        for settings, expected in (
            ("", {"arp_ignore": 1, "arp_announce": 2}),
            ("4.eth0.arp_ignore=4 4.eth0.arp_announce=2", {"arp_ignore": 1}),
            ("4.eth0.arp_ignore=8 4.eth0.arp_announce=2", {}),
            ("4.eth0.arp_ignore=2 4.all.proxy_arp=1", {"arp_announce": 2, "medium_id": MEDIA + 2}),
        ):
            assert_that(for_parent(host(settings), "eth0", 2), equal_to(expected))


class SharingTests(SynchronousTestCase):
    def test_anchored_vips_need_a_subnet_with_arp_ignore_1(self):
        for settings, vips, macvlan, shared in (
            ("", [ROUTED], None, True),
            ("4.eth0.arp_ignore=1", [ON_LINK, APART, SIX], None, True),
            ("4.eth0.arp_ignore=1", [ON_LINK, ROUTED], None, False),
            ("4.all.arp_ignore=1", [ROUTED], None, False),
            ("", [ON_LINK], MACVLAN, False),
            ("", [SIX], MACVLAN, True),
        ):
            place = InterfaceVips("eth0", macvlan, addresses(*vips))
            reason = sharing_obstacle(host(settings), place, OWN)
            assert_that(reason is None, equal_to(shared), f"{settings} {vips}")
