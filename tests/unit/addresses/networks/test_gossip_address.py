"""Tests for `flip.addresses.networks.gossip_address`."""

import math
from types import SimpleNamespace

from hamcrest import assert_that, empty, equal_to, none, not_none
from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.networks.gossip_address import LIFETIME, GossipAddress
from flip.kernel.arp_ndp.budget import LIMIT, ProbeBudget
from flip.kernel.interface import Assigned
from tests.unit.kernel.fake import ETH0, FakeKernel, on

IP = "10.9.0.1"
OWN = on(IP, 24)
STAND_IN = on(IP, 32, "lo")


class GossipAddressTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.kernel = FakeKernel(self.clock)
        self.kernel.link("lo", ETH0._replace(number=1, name="lo"))
        self.kernel.add(OWN)
        self.kernel.start()
        self.address = self.build()
        self.follow()

    def build(self):
        config = SimpleNamespace(me=SimpleNamespace(ip=IP), bind=None)
        view = SimpleNamespace(current=SimpleNamespace(config=config))
        return GossipAddress(self.clock, self.kernel, view, self.follow)

    def follow(self, is_needed=True):
        self.clock.advance(0.1)
        self.address.locate()
        self.address.keep(is_needed=is_needed)
        self.clock.advance(0.1)

    def lose_carrier(self, is_needed=True):
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.kernel.remove(OWN)
        self.follow(is_needed)

    def stand_in_after(self, seconds):
        self.clock.pump([1] * seconds)
        assigned = self.kernel.addresses().get(STAND_IN)
        has_expired = assigned and (assigned.until or math.inf) < self.clock.seconds()
        return None if has_expired else assigned

    def test_stand_in_lasts_until_the_address_is_back(self):
        self.lose_carrier()
        self.follow()
        assert_that(self.stand_in_after(3 * LIFETIME), not_none())
        self.kernel.add(OWN)
        self.follow()
        assert_that(self.stand_in_after(0), none())

    def test_stand_in_expires_without_the_daemon(self):
        self.lose_carrier()
        self.address.stop()
        assert_that(self.stand_in_after(LIFETIME), none())

    def test_next_run_renews_it(self):
        self.lose_carrier()
        self.address.stop()
        memory = self.address.memory()
        self.address = self.build()
        self.follow()
        self.address.resume(memory)
        assert_that(self.stand_in_after(3 * LIFETIME), not_none())
        assert_that(self.address.place, equal_to(OWN))

    def test_address_that_is_removed_from_a_working_link_is_not_kept(self):
        self.kernel.remove(OWN)
        self.follow()
        assert_that(self.stand_in_after(0), none())

    def test_node_without_a_second_path_adds_nothing(self):
        self.lose_carrier(is_needed=False)
        assert_that(self.stand_in_after(0), none())

    def test_permanent_address_on_the_loopback_is_left_alone(self):
        self.kernel.add(STAND_IN, Assigned())
        self.follow()
        assert_that(self.stand_in_after(2 * LIFETIME), not_none())

    def test_only_a_present_address_is_announced_on_other_links_within_the_budget(self):
        announced = []
        self.kernel.budget = ProbeBudget(self.clock.seconds, {})
        self.kernel.announce = lambda addresses, kind: succeed(announced.extend(addresses))
        self.address.requested("eth0", IP)
        self.address.requested("eth1", "10.9.0.2")
        self.kernel.budget.count("eth1", LIMIT)
        self.address.requested("eth1", IP)
        assert_that(announced, empty())
        self.clock.advance(2)
        self.address.requested("eth1", IP)
        self.kernel.remove(OWN)
        self.follow()
        self.address.requested("eth1", IP)
        assert_that(announced, equal_to([on(IP, 32, "eth1")]))
