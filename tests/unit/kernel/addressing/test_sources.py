"""A VIP is a source address only on an interface that has none, and does not briefly lack one."""

from random import Random

from hamcrest import assert_that, contains_string, empty, equal_to, none

from flip.base.timers import Timers
from flip.kernel import linux
from flip.kernel.addressing import plans, scope
from flip.kernel.addressing.sources import PATIENCE, SourceRule
from flip.kernel.interface import AddAddress, Address, RemoveAddress
from flip.kernel.netlink.rtnetlink import HOST, UNIVERSE, AddressMessage, pack
from tests.unit.kernel.case import ADDRESS, ADDRESS6, PLACE, PLACE6, ChangesTestCase
from tests.unit.kernel.fake import ETH0
from tests.unit.kernel.scripted import NO_ARP, RUNNING, UP, Entry, Interface

OWN = [(2, pack("10.0.0.200"), 24), (2, pack("fd00::200"), 64)]
SHARED = [(7, pack("10.9.0.1"), 32), (7, pack("fd09::1"), 128)]
DUMMY = Interface("dummy0", flags=UP | RUNNING | NO_ARP)
VIPS = [ADDRESS, ADDRESS6]


class SourceTests(ChangesTestCase):
    def setUp(self):
        super().setUp()
        self.due = False
        self.kernel.supervise_order(lambda: setattr(self, "due", True))

    def acquire(self):
        self.harness.advance()
        assert_that(self.apply(*map(AddAddress, VIPS)), equal_to([None, None]))

    def assert_sources(self, expected, after=0):
        """Repair as the daemon does, and check whether Linux can select the VIPs."""
        self.harness.advance()
        self.harness.reactor.advance(after)
        if self.due:
            self.due = False
            self.apply(*map(AddAddress, self.kernel.misplaced()))
        there = self.host.addresses  # oldest first
        ipv4 = [one for one in there if len(one[1]) == 4 and there[one].scope == UNIVERSE]
        assert_that([ipv4[:1] == [PLACE], there[PLACE6].preferred > 0], equal_to(expected))
        assert_that(self.kernel.misplaced(), empty())

    def lose_own(self):
        for place in OWN:
            self.host.add(place)
        self.harness.advance()
        for place in OWN:
            self.host.remove(place)

    def test_vip_is_a_source_without_a_host_address_of_its_ip_version(self):
        """A link-local address is no source for other networks."""
        self.host.add((2, pack("fe80::1"), 64), Entry(scope=253))
        self.acquire()
        self.assert_sources([True, True])
        self.host.add(OWN[1])
        self.assert_sources([True, False])

    def test_vip_becomes_a_source_only_after_the_grace_period(self):
        self.lose_own()
        self.acquire()
        self.assert_sources([False, False], after=PATIENCE - 1)
        self.assert_sources([True, True], after=1)

    def test_grace_period_starts_when_the_link_comes_up(self):
        """DHCP gets its time after the link has come up, however long that was down."""
        self.host.set_link(2, Interface("eth0", flags=0))
        self.lose_own()
        for seconds, flags in ((2 * PATIENCE, 0), (PATIENCE / 2, UP | RUNNING)):
            self.harness.advance()
            self.harness.reactor.advance(seconds)
            self.host.set_link(2, Interface("eth0", flags=flags))
        self.acquire()
        self.assert_sources([False, False], after=PATIENCE - 1)
        self.assert_sources([True, True], after=1)

    def test_vip_is_a_source_exactly_after_a_long_absence_of_the_host_address(self):
        rng, absent = Random(0), [PATIENCE, PATIENCE]  # seconds; None: it is present
        self.acquire()
        for _ in range(200):
            at, seconds = rng.randrange(2), rng.choice((0, 0, PATIENCE / 4, PATIENCE / 2))
            if rng.random() < 0.3:
                (self.host.remove if absent[at] is None else self.host.add)(OWN[at])
                absent[at] = 0 if absent[at] is None else None
            absent = [None if one is None else one + seconds for one in absent]
            self.assert_sources([(one or 0) >= PATIENCE for one in absent], after=seconds)

    def test_restart_begins_a_new_grace_period(self):
        self.host.add(PLACE, Entry(scope=HOST))
        self.host.add(PLACE6, Entry(preferred=0))
        self.acquire()
        self.assert_sources([False, False])
        self.assert_sources([True, True], after=PATIENCE)

    def test_released_vips_are_not_awaited(self):
        """Not even those that look like the host's own, with a prefix length or without a mark."""
        others = [Address("eth0", "10.0.0.7", 24), Address("eth0", "fd00::7", 128)]
        for one in others:
            self.host.add((2, pack(one.ip), one.prefix))
        self.harness.advance()
        self.apply(*map(RemoveAddress, others))
        self.acquire()
        self.assert_sources([True, True])

    def share(self):
        self.host.set_link(7, DUMMY)
        for place in SHARED:
            self.host.add(place)

    def assert_hidden(self, expected, after=0):
        self.harness.advance()
        self.harness.reactor.advance(after)
        self.apply(*map(AddAddress, self.kernel.misplaced()))
        there = self.host.addresses
        hidden = [there[PLACE].scope == HOST, there[PLACE6].preferred == 0]
        assert_that(hidden, equal_to([expected, expected]))

    def test_host_address_on_a_dummy_stays_the_source(self):
        """This also holds through a network restart."""
        self.share()
        self.acquire()
        self.assert_hidden(True, after=PATIENCE)
        for place in SHARED:
            self.host.remove(place)
        self.assert_hidden(True, after=PATIENCE - 1)
        self.assert_hidden(False, after=1)
        self.share()
        self.assert_hidden(True)

    def test_vips_on_a_dummy_are_not_shared(self):
        self.share()
        self.acquire()
        self.kernel.expect_vips({"10.9.0.1", "fd09::1"})
        self.assert_hidden(False)

    def test_only_global_host_addresses_on_a_noarp_link_are_shared(self):
        dummy = ETH0._replace(number=7, name="lo", announces=False)
        own = AddressMessage(7, "10.9.0.1", 32, 0, None, "lo", False, UNIVERSE)
        for link, news, expected in (
            (dummy, own, True),
            (dummy, own._replace(label="lo:0"), True),
            (dummy, own._replace(label="lo:cutover"), False),
            (dummy, own._replace(label="lo:flip"), False),
            (dummy, own._replace(prefix=24, marked=True), False),
            (dummy, own._replace(ip="169.254.20.10"), False),
            (dummy, own._replace(scope=HOST), False),
            (dummy._replace(table=10), own, False),
            (dummy._replace(announces=True), own, False),
        ):
            rule = SourceRule(lambda: None)
            rule.update_link(link)
            rule.add(news)
            assert_that(rule.has_shared(ETH0, 4), equal_to(expected), str((link, news)))

    def test_label_does_not_make_a_host_address_a_vip(self):
        rule = SourceRule(lambda: None)
        rule.supervise(Timers(self.harness.reactor))
        rule.update_link(ETH0)
        rule.add(AddressMessage(ETH0.number, "10.0.0.200", 32, 0, None, "eth0:0", False))
        assert_that(rule.needs_vip(ETH0.number, 4), equal_to(False))

    def test_restart_beside_a_vip_with_a_prefix_has_no_grace_period(self):
        """The other VIP explains the deprecation, so nothing is awaited once it is released."""
        self.host.add(PLACE6, Entry(preferred=0))
        self.host.add((2, pack("fd00::7"), 64))
        self.acquire()
        self.apply(RemoveAddress(Address("eth0", "fd00::7", 64)))
        self.assert_sources([True, True])

    def test_adoption_keeps_the_order(self):
        """The first address is the source, which NAT and the neighbours' filters depend on."""
        ips = [f"10.0.0.{number}" for number in (10, 11, 12)]
        places = [(2, pack(ip), 32) for ip in ips]
        for place in places:
            self.host.add(place)
        self.harness.advance()
        self.kernel.expect_vips(ips)
        for ip in ips:
            self.apply(AddAddress(Address("eth0", ip, 32)))
        assert_that(list(self.host.addresses), equal_to(places))
        assert_that(self.kernel.misplaced(), empty())

    def test_unmarked_leftover_does_not_count_as_a_host_address(self):
        for place in (PLACE, PLACE6):
            self.host.add(place)
        self.acquire()
        self.assert_sources([True, True])

    def test_vips_added_in_bulk_are_not_awaited(self):
        ips = [f"10.0.1.{n}" for n in range(10)]
        self.host.add(leftover := (2, pack(ips[-1]), 32))
        self.harness.advance()
        self.host.remove(leftover)
        self.harness.advance()
        self.apply(*(AddAddress(Address("eth0", ip, 32)) for ip in ips))
        assert_that({one.ip for one in self.kernel.misplaced()}, equal_to(set(ips)))

    def test_link_local_vip_is_never_a_source(self):
        self.apply(AddAddress(Address("eth0", "fe80::7", 128)))
        assert_that(self.host.addresses[2, pack("fe80::7"), 128].preferred, equal_to(0))

    def test_parent_decides_whether_a_macvlan_needs_a_source(self):
        """A macvlan never has an address of its own."""
        rule = SourceRule(lambda: None)
        rule.supervise(Timers(self.harness.reactor))
        rule.update_link(ETH0)
        rule.update_link(ETH0._replace(number=9, name="flip0a0b0c", lower=ETH0.number))
        assert_that(rule.needs_vip(9, 4), equal_to(True))
        rule.add(AddressMessage(ETH0.number, "10.0.0.200", 24, 0, None, "eth0", False, UNIVERSE))
        assert_that(rule.needs_vip(9, 4), equal_to(False))

    def test_vip_on_a_dummy_is_never_a_source(self):
        self.host.set_link(2, Interface("eth0", flags=UP | RUNNING | NO_ARP))
        self.acquire()
        self.assert_sources([False, False])

    def test_no_anchor_is_used_without_a_host_address(self):
        """Linux would select the anchor, an address in 127.0.0.0/8."""
        self.patch(plans, "promotes", lambda name: False)
        self.patch(linux, "is_promoting", lambda name: False)
        self.apply(AddAddress(ADDRESS, 5, anchor="127.128.0.1"))
        assert_that(list(self.host.addresses), equal_to([PLACE]))
        obstacle = self.kernel.anchor_obstacle("eth0", "127.128.0.1")
        assert_that(obstacle, contains_string("no address of its own"))

    def test_interface_being_deleted_is_no_obstacle(self):
        """Its sysctls are gone before Linux reports the deletion."""
        self.patch(scope, "CONF", self.mktemp())
        self.host.add(OWN[0])
        self.harness.advance()
        assert_that(self.kernel.anchor_obstacle("eth0", "127.128.0.1"), none())
