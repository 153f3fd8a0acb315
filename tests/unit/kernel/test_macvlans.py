"""The lifecycle and the settings of an existing macvlan, over a scripted kernel."""

import errno
import struct

from hamcrest import (
    all_of,
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_item,
    has_length,
    none,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.addressing import scope
from flip.kernel.addressing.subnet_routes import restore_route
from flip.kernel.interface import AddAddress, Address, InterfaceVips, RemoveAddress
from flip.kernel.macvlan import devices as macvlans
from flip.kernel.macvlan import requests as macvlan_requests
from flip.kernel.macvlan.damage import AGAIN, routes_of
from flip.kernel.macvlan.deletion import DELAY
from flip.kernel.macvlan.devices import LONGEST, SHORTEST
from flip.kernel.netlink.rtnetlink import (
    NEW_SETTINGS,
    NO_ARP,
    RUNNING,
    UP,
    LinkMessage,
    RequestResult,
)
from tests.unit.kernel.host_settings import MACVLAN, host
from tests.unit.kernel.scripted import MACS, Harness, Interface, attribute

NUMBER = 9
FOUR, SIX = Address(MACVLAN.name, "192.0.2.10", 32), Address(MACVLAN.name, "fd00::10", 128)
RIGHT = f"4.eth0.arp_ignore=1 4.eth0.arp_announce=2 4.{MACVLAN.name}.rp_filter=0"
STRICT = f"4.{MACVLAN.name}.rp_filter=1"
RELAX = macvlan_requests.set_ipv4(NUMBER, {"rp_filter": 0})
DELETE = macvlan_requests.delete(NUMBER)


class MacvlanTests(SynchronousTestCase):
    """The scripted kernel gets the addresses; all other requests are only recorded."""

    def setUp(self):
        self.harness = harness = Harness()
        self.kernel, self.requests, self.result, self.settings = harness.kernel, [], 0, RIGHT
        harness.host.set_link(NUMBER, Interface(MACVLAN.name))
        self.successResultOf(self.kernel.start())
        self.describe()
        for module in (macvlans, scope):
            self.patch(module, "sysctl", lambda *name: host(self.settings)(*name))
        self.kernel._macvlans._send = self.record
        self.routes = {*routes_of(FOUR), *routes_of(SIX)}
        self.kernel._exchange.listing = self.list_routes
        self.deleted = []
        self.kernel._deleter._delete = self.deleted.append
        self.put(FOUR)
        self.addCleanup(self.stop)
        self.elapse(60)
        self.requests.clear()

    def stop(self):
        self.kernel.stop()
        self.harness.advance()
        assert_that(self.harness.reactor.getDelayedCalls(), empty())

    def describe(self, **parent):
        """Add what the scripted kernel does not report."""
        ethernet = UP | RUNNING, 1, None
        table = self.kernel._table
        table.update_link(LinkMessage(2, "eth0", MACS["eth0"], *ethernet, **parent))
        table.update_link(LinkMessage(NUMBER, MACVLAN.name, MACVLAN.mac, *ethernet, lower=2))

    async def record(self, *batch):
        self.requests += batch
        return [RequestResult(self.result)] * len(batch)

    async def list_routes(self, request, read):
        return self.routes

    def tamper(self, flags, **fields):
        news = LinkMessage(NUMBER, MACVLAN.name, MACVLAN.mac, flags, 1, None, lower=2, **fields)
        self.kernel._table.update_link(news)
        self.report(NUMBER)

    def apply(self, change):
        done = self.kernel.apply([change])
        self.harness.advance()
        assert_that(self.successResultOf(done), equal_to([None]))

    def put(self, address):
        self.apply(AddAddress(address, macvlan=MACVLAN))

    def elapse(self, seconds):
        for _ in range(40):
            self.harness.advance(seconds / 40)

    def report(self, number):
        self.harness.host.notify(
            NEW_SETTINGS, b"\2\0\0\0" + attribute(1, struct.pack("=i", number))
        )
        self.harness.advance()

    def obstacle(self):
        return self.kernel.setting_obstacle(InterfaceVips("eth0", MACVLAN, ()))

    def test_returning_address_cancels_the_deletion(self):
        self.harness.reactor.getThreadPool = lambda: self.fail("the deletion has begun")
        self.apply(RemoveAddress(FOUR))
        self.put(FOUR)
        self.elapse(2 * DELAY)
        self.kernel.stop()
        assert_that(self.deleted, empty())

    def test_macvlan_is_deleted_after_its_last_address(self):
        self.apply(RemoveAddress(FOUR))
        self.kernel.stop()
        assert_that(self.deleted, has_length(1))

    def test_settings_are_not_corrected_after_release(self):
        """A peer on the same host may need different settings."""
        self.apply(RemoveAddress(FOUR))
        self.settings += f" {STRICT}"
        self.report(NUMBER)
        self.elapse(DELAY / 2)
        assert_that(self.requests, empty())

    def test_intact_macvlan_causes_no_requests(self):
        self.elapse(10)
        assert_that(self.requests, empty())

    def test_macvlan_is_deleted_only_for_lasting_damage(self):
        """A late carrier is not damage."""
        for flags, fields in (
            (UP | RUNNING | NO_ARP, {}),
            (UP, {}),
            (UP | RUNNING, {"port": "bridge"}),
            (UP | RUNNING, {"selective": True}),
        ):
            self.tamper(flags, **fields)
            self.elapse(1)
            assert_that(self.requests, empty())
            self.elapse(1)
            assert_that(self.requests, equal_to([DELETE]))
            assert self.kernel.replacement(MACVLAN.name)
            self.describe()
            self.requests.clear()
            self.elapse(10)
            assert self.kernel.replacement(MACVLAN.name) is None

    def test_replacement_for_missing_routes_is_rate_limited(self):
        wide = Address(MACVLAN.name, "10.0.0.1", 24)
        whole = self.routes | set(routes_of(wide))
        self.routes = whole
        self.put(wide)
        self.elapse(10)
        self.requests.clear()
        self.routes = whole - {(2, bytes([10, 0, 0, 1]), 32)}
        for seconds, times in ((10, 1), (AGAIN / 2, 1), (AGAIN / 2 + 10, 2)):
            self.elapse(seconds)
            assert_that(self.requests, equal_to([DELETE] * times))

    def test_missing_subnet_route_is_restored_without_a_replacement(self):
        wide = Address(MACVLAN.name, "10.0.0.1", 24)
        self.routes.add(next(routes_of(wide)))
        self.put(wide)
        self.requests.clear()
        self.kernel._exchange.execute = lambda batch: self.record(*batch())
        self.elapse(20)
        link = self.kernel.links()[MACVLAN.name]
        assert_that(set(self.requests), equal_to({restore_route(wide, link, None)}))

    def test_notified_setting_change_is_corrected_at_once(self):
        """Only notifications for the macvlan, its parent or "all" count."""
        for number, expected in ((3, []), (NUMBER, [RELAX]), (2, [RELAX]), (-1, [RELAX])):
            self.settings = RIGHT
            self.elapse(0.1)
            self.requests.clear()
            self.settings += f" {STRICT}"
            self.report(number)
            self.harness.advance(SHORTEST)
            assert_that(self.requests[:1], equal_to(expected))
            self.settings = RIGHT
            self.elapse(60)

    def test_unnotified_setting_change_is_found_by_polling(self):
        """Polling takes milliseconds just after an event, when udev changes settings."""
        self.report(NUMBER)
        self.elapse(0.1)
        for limit in (0.02, LONGEST * 1.1):
            self.requests.clear()
            self.settings = f"{RIGHT} {STRICT} 4.eth0.arp_announce=0"
            self.elapse(limit)
            assert_that(self.requests, has_item(RELAX))
            assert_that(self.requests, has_item(macvlan_requests.set_ipv4(2, {"arp_announce": 2})))
            self.settings = RIGHT
            self.elapse(60)

    def test_macvlan_follows_the_mtu_and_vrf_of_its_parent(self):
        self.describe(mtu=9000, vrf=7, table=10)
        self.put(SIX)
        for request in (
            macvlan_requests.set_mtu(NUMBER, 9000),
            macvlan_requests.set_vrf(NUMBER, 7),
            macvlan_requests.route_link_local(NUMBER, 10),
        ):
            assert_that(self.requests, has_item(request))

    def test_refused_setting_is_an_obstacle_until_it_is_accepted(self):
        self.settings, self.result = f"{RIGHT} {STRICT}", errno.EPERM
        self.elapse(2 * LONGEST)
        assert_that(
            self.obstacle(), all_of(contains_string("cannot set"), contains_string("rp_filter"))
        )
        self.result = 0
        self.elapse(2 * LONGEST)
        assert_that(self.obstacle(), none())

    def test_repeatedly_disabled_ipv6_is_a_temporary_obstacle(self):
        """Replacing the macvlan does not help then."""
        self.settings += f" 6.{MACVLAN.name}.disable_ipv6=1"
        for expected in (none(), contains_string(f"{MACVLAN.name}.disable_ipv6")):
            self.put(SIX)
            assert_that(self.obstacle(), expected)
        self.elapse(macvlans.REMEMBERED + 1)
        assert_that(self.obstacle(), none())

    def test_settings_are_polled_on_a_node_without_a_macvlan(self):
        harness, calls = Harness(), []
        harness.kernel.watch_settings(lambda: calls.append(None))
        harness.reactor.pump([LONGEST] * 3)
        assert_that(calls, has_length(3))
