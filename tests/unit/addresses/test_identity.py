"""The same IP on another link, or of another node on this host, is not this node's VIP."""

from __future__ import annotations

from random import Random
from unittest.mock import Mock

from hamcrest import assert_that, contains_exactly, contains_inanyorder, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.neighbours.gate import AnnouncementGate
from flip.addresses.neighbours.unmanaged import UnmanagedAddressCheck
from flip.addresses.vips.managed import ManagedAddresses
from flip.addresses.vips.view import ViewHolder
from flip.kernel.interface import Assigned, is_copy
from flip.migration.cutover import preflight
from tests.support.configuration import config
from tests.unit.addresses.case import ProviderCase, addresses
from tests.unit.kernel.fake import ETH0, FakeKernel, on

OURS = Assigned(marked=True)
ETH1 = ETH0._replace(name="eth1", number=ETH0.number + 1)
HERE, THERE = on("fe80::1"), on("fe80::1", interface="eth1")


def two_links(kernel):
    kernel.link("eth1", ETH1)
    return kernel


class CopyTests(ProviderCase):
    def test_link_local_address_on_another_link_is_kept(self):
        two_links(self.kernel)
        for ip in ("fe80::1", "169.254.0.1"):
            self.kernel.add(other := on(ip, interface="eth1"), OURS)
            self.run_call("alive", ip)
            self.run_call("down", ip)
            assert_that(self.kernel.places(ip), contains_exactly(other))

    def test_macvlan_is_on_its_parents_link(self):
        links = {"eth0": ETH0, "eth1": ETH1._replace(lower=ETH0.number)}
        self.assertTrue(is_copy(THERE, "eth0", links))

    def test_vip_leaves_its_former_interface(self):
        two_links(self.kernel)
        self.run_call("alive", "fe80::1")
        self.managed.forget(("ip", "fe80::1"))
        self.run_call("alive", "fe80::1", interface="eth1")
        assert_that(self.kernel.places("fe80::1"), contains_exactly(THERE))

    def test_address_of_a_cohost_on_another_interface_is_kept(self):
        two_links(self.kernel)
        self.provider.cohosts = lambda system, datum: {"peer": {"interface": "eth1"}}
        for address in (theirs := on("10.0.0.1", interface="eth1"), on("10.0.0.1", 24)):
            self.kernel.add(address, OURS)
        self.run_call("down", "10.0.0.1")
        assert_that(self.kernel.places("10.0.0.1"), contains_exactly(theirs))


class LinkTests(ProviderCase):
    def test_ipv6_vip_is_added_again_when_its_link_comes_up(self):
        """With keep_addr_on_down, an IPv6 VIP returns without the route to its subnet."""
        self.run_call("alive", "fd00::1/64")
        self.kernel.take_changes()
        self.repair.link_changed("eth0", ETH0)
        assert_that(
            [one.address for one in self.kernel.take_changes()], contains_exactly(on("fd00::1", 64))
        )


class ObserverTests(SynchronousTestCase):
    """The host has fe80::1 on two links."""

    def setUp(self):
        self.clock = Clock()
        self.kernel = two_links(FakeKernel(self.clock))
        self.one = addresses(["fe80::1"])
        self.two = addresses(["fe80::1"], name="two", config={"interface": "eth1"})
        for address in (HERE, THERE):
            self.kernel.add(address)

    def unmanaged(self, *systems, cohost=False):
        view = ViewHolder(config(self.one), {one.name: one for one in systems})
        check = UnmanagedAddressCheck(
            self.clock, self.kernel, ManagedAddresses(), lambda text: None, view=view
        )
        check.served_by_cohost = lambda system, datum: cohost
        check.evaluate()
        self.clock.advance(2)
        return [system for system, _ in check.points]

    def test_unmanaged_address_is_attributed_by_link(self):
        assert_that(self.unmanaged(self.one, self.two), contains_inanyorder("ip", "two"))
        self.kernel.remove(HERE)
        assert_that(self.unmanaged(self.one), empty())

    def test_unmarked_address_of_a_cohost_is_not_reported(self):
        assert_that(self.unmanaged(self.one, cohost=True), empty())

    def muted(self, *systems, contested=("eth0", "eth1"), left=None):
        view = ViewHolder(config(self.one), {one.name: one for one in systems})
        gate = AnnouncementGate(self.clock, self.kernel, Random(0), lambda: False, view)
        self.addCleanup(gate.stop)
        gate.evaluate()
        if left is not None:
            gate.resume(left)
        for interface in contested:
            gate.heard(interface, "fe80::1", True)
        self.clock.advance(0)
        return gate, list(self.kernel.muted)

    def test_only_the_vip_is_muted(self):
        assert_that(self.muted(self.one)[1], contains_exactly(HERE))

    def test_restart_keeps_the_muting_on_the_same_link(self):
        gate, _ = self.muted(self.one, self.two, contested=["eth1"])
        left = gate.leave_muted()
        gate.stop()
        _, muted = self.muted(self.one, self.two, contested=[], left=left)
        assert_that(muted, contains_exactly(THERE))

    def test_cutover_ignores_the_same_ip_on_another_link(self):
        """Otherwise it would remove the host's own address as a leftover of keepalived."""
        table = Mock(addresses=[HERE, THERE], links=self.kernel.links())
        self.patch(preflight, "listed", lambda: table)
        cluster = Mock(systems={"ip": self.one}, servers={"me": None})
        cluster.servers_of.return_value = ["me"]
        cluster.config_on.return_value = self.one.config
        assert_that(preflight.CutoverScope(cluster, "me", ()).present(), equal_to([HERE]))
