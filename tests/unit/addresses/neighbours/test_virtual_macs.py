"""The provider with `virtual_mac`, over a fake kernel."""

from __future__ import annotations

import json
from dataclasses import replace

from hamcrest import assert_that, empty, equal_to, has_item, is_not, only_contains
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.assignment.provider import AddressDryRun
from flip.addresses.neighbours.virtual_macs import INTERVAL, VirtualMacRefresh
from flip.addresses.vips.managed import LifetimeTerm, ManagedAddresses, ManagedPoint, assignment
from flip.cluster.wire.claims import Phase
from flip.config.values import RouteOrRule
from flip.kernel.interface import AddAddress, Macvlan
from tests.unit.addresses.case import addresses
from tests.unit.addresses.service_case import ONE, TWO, AddressesCase
from tests.unit.kernel.fake import ETH0, FakeKernel, on

CONFIG = {"interface": "eth0", "virtual_mac": "00:00:5E:00:01:33"}
MACVLAN = Macvlan("eth0", bytes.fromhex("00005e000133"))
NAME = "flip7f0301"  # firewall rules and macvlans of earlier runs depend on it
HELD = [on(ONE, interface=NAME), on(TWO, interface=NAME)]


class VirtualMacTests(AddressesCase):
    """This node holds both addresses of a failover system."""

    def setUp(self) -> None:
        super().setUp()
        route = {"to": "10.9.0.0/16", "via": "10.0.0.254", "dev": "eth0", "table": 254, "metric": 0}
        routes_and_rules = (RouteOrRule("routes", route, frozenset({("eth0", ONE)})),)
        system = addresses(
            (ONE, TWO), type="failover", config=CONFIG, routes_and_rules=routes_and_rules
        )
        self.build(replace(system, remove_on_start=False))
        assert_that(sorted(self.kernel.addresses()), equal_to(HELD))
        self.kernel.take_changes()

    def assert_restored(self) -> None:
        self.settle()
        additions = [(added.address, added.macvlan) for added in self.kernel.take_changes()]
        assert_that(sorted(additions), equal_to([(address, MACVLAN) for address in HELD]))

    def test_route_uses_the_macvlan_until_the_parent_has_a_source(self) -> None:
        assert_that([route.dev for route in self.kernel.routes.installed], equal_to([NAME]))
        self.kernel.add(on("172.16.0.1", 24))
        self.settle()
        assert_that([route.dev for route in self.kernel.routes.installed], equal_to(["eth0"]))

    def test_route_uses_the_interface_with_an_address_in_the_gateway_subnet(self) -> None:
        self.kernel.add(on("172.16.0.1", 24))
        for address, device in (
            (on("10.0.0.3", 24, NAME), NAME),
            (on("10.0.0.4", 24), "eth0"),
        ):
            self.kernel.add(address)
            self.settle()
            assert_that([route.dev for route in self.kernel.routes.installed], equal_to([device]))

    def test_shared_mac_is_refreshed_once_per_interval(self) -> None:
        self.settle(3 * INTERVAL)
        assert_that(self.kernel.refreshed, equal_to([MACVLAN] * 3))

    def test_mac_is_not_refreshed_while_a_peer_claims_the_addresses(self) -> None:
        """A frame would draw their traffic away from the peer."""
        self.others.publish("flip1", {"ip": dict.fromkeys((ONE, TWO), Phase.HELD)})
        self.settle(3 * INTERVAL)
        assert_that((self.kernel.ips(), self.kernel.refreshed), equal_to(([ONE, TWO], [])))
        self.others.publish("flip1", {"ip": {}})
        self.settle(INTERVAL)
        assert_that(self.kernel.refreshed, has_item(MACVLAN))

    def test_no_frame_is_sent_against_a_second_owner_without_quorum(self) -> None:
        """Neither the timer nor the defence against a conflict sends a frame (R10)."""
        self.kernel.neighbours = dict.fromkeys((ONE, TWO), MACVLAN.mac.hex(":"))
        self.kernel.announced.clear()
        self.membership.become(has_quorum=False, ready=False)
        self.settle(5)
        assert_that(self.kernel.refreshed + self.kernel.announced, empty())
        self.membership.become(has_quorum=True, ready=True)
        self.settle()
        assert_that((self.kernel.muted, bool(self.kernel.announced)), equal_to((set(), True)))

    def test_mac_is_refreshed_after_a_second_owners_reply_with_quorum(self) -> None:
        self.kernel.neighbours = {ONE: MACVLAN.mac.hex(":")}
        self.settle(4 * INTERVAL)
        assert_that(self.kernel.refreshed, equal_to([MACVLAN] * 5))

    def test_foreign_announcement_mutes_the_address_without_quorum(self) -> None:
        self.membership.become(has_quorum=False, ready=False)
        self.kernel.on_overheard("eth0", ONE, True)
        self.settle(0.01)
        assert_that(self.kernel.muted, equal_to({HELD[0]}))

    def test_refresh_timer_does_not_trust_the_quorum_from_before_a_stall(self) -> None:
        self.membership.check_stall = lambda: setattr(self.membership, "has_quorum", False)
        self.addresses.provider.stop()
        self.reconciler.stop()
        self.settle(INTERVAL)
        assert_that(self.kernel.refreshed, empty())

    def test_parent_going_down_releases_the_addresses_and_ends_refreshes(self) -> None:
        self.others.publish("flip1", incarnation=9)
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.kernel.link(NAME, self.kernel.links()[NAME]._replace(up=False))
        self.settle(3 * INTERVAL)
        assert_that([self.kernel.ips(), self.kernel.refreshed], only_contains(empty()))
        assert_that(self.notes, is_not(has_item("address-removed")))

    def test_probes_are_sent_on_the_parent(self) -> None:
        """A probe from the virtual MAC would draw its traffic away from the owner."""
        self.settle(5)
        assert_that({address.interface for address in self.kernel.probed}, equal_to({"eth0"}))

    def test_deleted_macvlan_is_recreated(self) -> None:
        self.kernel.link(NAME, None)
        self.assert_restored()

    def test_macvlan_that_was_set_down_is_set_up_again(self) -> None:
        self.kernel.link(NAME, self.kernel.links()[NAME]._replace(up=False))
        self.assert_restored()

    def test_changed_mac_of_the_macvlan_is_restored(self) -> None:
        self.kernel.link(NAME, self.kernel.links()[NAME]._replace(mac=ETH0.mac))
        self.assert_restored()

    def test_dry_run_uses_a_macvlan_with_a_different_mac(self) -> None:
        dry_run = AddressDryRun(self.kernel, lambda system, datum: ((ONE,), json.dumps(CONFIG)))
        self.successResultOf(dry_run.run("ip", ONE))
        self.settle()
        (added,) = (
            change for change in self.kernel.take_changes() if isinstance(change, AddAddress)
        )
        assert_that(
            (added.macvlan.parent, added.macvlan.name), equal_to(("eth0", added.address.interface))
        )
        assert_that(added.macvlan.mac, is_not(MACVLAN.mac))


class ExpiryTests(SynchronousTestCase):
    def test_mac_is_not_refreshed_after_the_lease_expires(self) -> None:
        """After a stall that outlasts the lease, a peer may have the MAC address."""
        clock, managed, point = Clock(), ManagedAddresses(), ("ip", ONE)
        kernel, term = FakeKernel(clock), LifetimeTerm(ends=2.5 * INTERVAL)
        managed.add(ManagedPoint(point, assignment((ONE,), json.dumps(CONFIG)), term))
        VirtualMacRefresh(clock, kernel, managed, lambda address: False).acquired([point])
        clock.pump([INTERVAL] * 5)
        assert_that(kernel.refreshed, equal_to([MACVLAN] * 2))
