"""The requests that keep the host's addresses and routes intact; tests.real.network has the law."""

from __future__ import annotations

import socket
import struct
from ipaddress import ip_address
from pathlib import Path

from hamcrest import assert_that, contains_exactly, empty, equal_to, has_item, has_length

from flip.kernel.addressing import plans, renewing, subnet_routes
from flip.kernel.blocking import BlockingRequests
from flip.kernel.interface import PROTOCOL, AddAddress, Address, RemoveAddress, Renewal
from flip.kernel.netlink.rtnetlink import one_link, read_new_link
from tests.support.matchers import has_items, not_
from tests.unit.kernel.case import ADDRESS, ChangesTestCase
from tests.unit.kernel.scripted import (
    DELETE_ADDRESS,
    DELETE_ROUTE,
    FOREVER,
    NEW_ADDRESS,
    NEW_ROUTE,
    SET_LINK,
    Entry,
    attribute,
    parse,
)

VIP, SECOND = Address("eth0", "fd00::10", 64), Address("eth0", "fd00::11", 64)
OWN, STAND_IN = "fd00::1", "fd00::ffff:ffff:ffff:ffff"
STATIC, DYNAMIC = Entry(flags=0x80), Entry(500, 500)
SHARED, ADVERTISED, EXPIRING = 256, 0x40000, 0x400000
DELETIONS = [f"-{VIP.ip}"] * 2  # of a VIP that Linux has as a /128: with each prefix length


def place(ip):
    return 2, ip_address(ip).packed, 64


def number(found, kind):
    return struct.unpack("=I", found[kind])[0] if kind in found else None


class SubnetRouteTests(ChangesTestCase):
    def setUp(self):
        super().setUp()
        self.kernel.supervise_order(lambda: None)
        self.routes = Path(self.mktemp())
        self.patch(subnet_routes, "ROUTES", str(self.routes))
        self.shared_route(0)

    def shared_route(self, flags):
        none = "0" * 32
        self.routes.write_text(f"fd{none[2:]} 40 {none} 00 {none} 00000100 1 0 {flags:08x} eth0\n")

    def sent(self):
        """Return the changes since the last call, with the lifetimes of added routes."""
        found = []
        for kind, _, payload in self.host.requests:
            if kind in (NEW_ADDRESS, DELETE_ADDRESS):
                ip = ip_address(parse(payload[8:])[2])
                found.append(f"{'+' if kind == NEW_ADDRESS else '-'}{ip}")
            elif kind in (NEW_ROUTE, DELETE_ROUTE) and 6 in (route := parse(payload[12:])):
                whose = "shared" if number(route, 6) == SHARED else "own"
                found.append(f"+{whose} {number(route, 23)}" if kind == NEW_ROUTE else f"-{whose}")
        self.host.requests.clear()
        return found

    def test_vip_beside_a_dynamic_address_gets_a_route_with_its_lifetime(self):
        self.host.add(place(OWN), DYNAMIC)
        self.apply(AddAddress(VIP, 9))
        self.successResultOf(self.kernel.apply(Renewal([AddAddress(VIP, 5)])))
        self.host.diagnosed.connect(VIP.ip)
        self.apply(RemoveAddress(VIP, resets=True))
        added = f"+{VIP.ip}"
        expected = ["+own 9", added, "+own 5", added, "+own 1", added, *DELETIONS, "-own"]
        assert_that(self.sent(), equal_to(expected))

    def test_each_vip_route_has_a_different_metric(self):
        """No VIP replaces or deletes another one's route, even if it has the same IP."""
        self.apply(*map(AddAddress, (VIP, SECOND, VIP._replace(interface="eth1"))))
        routes = [
            parse(payload[12:]) for kind, _, payload in self.host.requests if kind == NEW_ROUTE
        ]
        assert_that({number(route, 6) for route in routes}, has_length(3))

    def test_vip_borrows_and_cleans_up_the_route_of_a_static_address(self):
        """The VIP keeps Linux from removing that route with the static address."""
        self.host.add(place(OWN), STATIC)
        self.apply(AddAddress(VIP, 5))
        assert_that(self.sent(), equal_to([f"+{VIP.ip}"]))
        assert_that(self.kernel.misplaced(), empty())
        self.host.remove(place(OWN))
        self.harness.advance()
        assert_that(self.kernel.misplaced(), contains_exactly(VIP))
        self.apply(AddAddress(VIP, 5), RemoveAddress(VIP))
        expected = ["+own 5", f"+{VIP.ip}", *DELETIONS, "-own", "-shared"]
        assert_that(self.sent(), equal_to(expected))

    def test_shared_route_is_kept_if_the_host_address_returns(self):
        self.host.add(place(OWN), STATIC)
        self.apply(AddAddress(VIP))
        self.host.remove(place(OWN))
        self.host.add(place(OWN), STATIC)
        self.apply(RemoveAddress(VIP))
        assert_that(self.sent(), not_(has_item("-shared")))

    def test_route_of_an_earlier_run_is_removed(self):
        """Otherwise it would outlive a VIP that now has a lease."""
        self.host.add(place(OWN), STATIC)
        self.host.add(place(VIP.ip), Entry(flags=0x280))
        self.apply(AddAddress(VIP, 5))
        assert_that(self.sent(), equal_to([f"-{VIP.ip}", f"+{VIP.ip}", "-own"]))

    def test_last_inherited_vip_removes_the_shared_route(self):
        for vip in (VIP, SECOND):
            self.host.add(place(vip.ip), STATIC)
        self.apply(RemoveAddress(SECOND), AddAddress(VIP, 5))
        begin, end = f"+{STAND_IN}", f"-{STAND_IN}"
        removal = [begin, f"-{SECOND.ip}", end, "-own"]
        sent = [one for one in self.sent() if "own" not in one[:4] or one in removal]
        assert_that(
            sent, equal_to([*removal, begin, f"-{VIP.ip}", f"+{VIP.ip}", end, "-shared", "-own"])
        )
        assert_that(self.kernel.misplaced(), contains_exactly(VIP))

    def test_advertised_or_expiring_shared_route_is_kept(self):
        for flags in (ADVERTISED, EXPIRING):
            self.shared_route(flags)
            self.host.add(place(VIP.ip), STATIC)
            self.apply(RemoveAddress(VIP))
            assert_that(self.sent(), not_(has_item("-shared")))

    def test_shared_route_regains_the_lifetime_of_the_host_address(self):
        self.host.add(place(OWN), DYNAMIC)
        for entry in (STATIC, Entry(5, 5)):
            self.host.add(place(VIP.ip), entry)
            self.apply(RemoveAddress(VIP))
            assert_that(self.sent(), has_items(f"+{STAND_IN}", "+shared 500"))

    def test_temporary_address_avoids_an_address_in_use(self):
        self.host.add(place(STAND_IN), DYNAMIC)
        self.host.add(place(VIP.ip), STATIC)
        self.apply(RemoveAddress(VIP))
        assert_that(self.host.addresses, contains_exactly(place(STAND_IN)))

    def test_temporary_address_covers_the_removal_of_a_former_prefix(self):
        self.host.add(place(VIP.ip), Entry(flags=0x80, protocol=PROTOCOL))
        self.apply(AddAddress(VIP._replace(prefix=128)))
        assert_that(self.sent()[:3], equal_to([f"+{STAND_IN}", f"-{VIP.ip}", f"-{STAND_IN}"]))

    def test_hooks_never_borrow_a_route(self):
        """They cannot watch it."""
        self.host.add(place(OWN), STATIC)
        self.host.add(place(VIP.ip), STATIC)
        change_blocking(self.host, AddAddress(VIP))
        expected = ["+own None", f"+{STAND_IN}", f"+{VIP.ip}", f"-{STAND_IN}"]
        assert_that(self.sent(), equal_to(expected))
        assert_that(
            self.host.addresses[place(VIP.ip)],
            equal_to(Entry(FOREVER, FOREVER, 0x202, protocol=PROTOCOL)),
        )


def change_blocking(host, change):
    with BlockingRequests(host) as kernel:
        kernel.change(change, kernel.listing(one_link("eth0"), read_new_link)[0])


def route(protocol, scope, interface=2):
    header = struct.pack("=8BI", socket.AF_INET, 0, 0, 0, 254, protocol, scope, 1, 0)
    return header + attribute(4, struct.pack("=I", interface))


class IPv4Tests(ChangesTestCase):
    def added_routes(self):
        found = [payload for kind, _, payload in self.host.requests if kind == NEW_ROUTE]
        self.host.requests.clear()
        return found

    def test_host_routes_are_restored_after_the_last_address_is_removed(self):
        """Routes with a gateway are added last."""
        via, direct = route(3, 0), route(4, 253)
        self.host.routes = [via, route(2, 253), route(PROTOCOL, 0), route(3, 0, 3), direct]
        self.apply(AddAddress(ADDRESS), RemoveAddress(ADDRESS))
        assert_that(self.added_routes(), equal_to([direct, via]))
        self.apply(AddAddress(ADDRESS))
        change_blocking(self.host, RemoveAddress(ADDRESS))
        assert_that(self.added_routes(), equal_to([direct, via]))
        self.host.add((2, bytes((10, 0, 0, 99)), 24))
        self.apply(AddAddress(ADDRESS), RemoveAddress(ADDRESS))
        change_blocking(self.host, RemoveAddress(ADDRESS))
        assert_that(self.added_routes(), empty())

    def test_promote_secondaries_is_set_again_after_being_disabled(self):
        """The host's address may be a secondary, and Linux does not report the sysctl's change."""
        vip, settings = ADDRESS._replace(prefix=24), {"eth0": True}
        for module in (plans, renewing):
            self.patch(module, "promotes", settings.get)
        renewal = Renewal([AddAddress(vip, 5)])
        for _ in range(2):
            self.successResultOf(self.kernel.apply(renewal))
        self.host.requests.clear()
        settings["eth0"] = False
        self.successResultOf(self.kernel.apply(renewal))
        self.apply(RemoveAddress(vip))
        assert_that(self.kinds(), equal_to([SET_LINK, NEW_ADDRESS, SET_LINK, DELETE_ADDRESS]))
