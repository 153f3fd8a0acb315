"""Tests for `flip.kernel.arp_ndp.budget`."""

from hamcrest import assert_that, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.arp_ndp.budget import LIMIT, ProbeBudget, port_of
from flip.kernel.interface import Link


def link(number, name, **fields):
    return name, Link(number, name, bytes(6), up=True, announces=True, **fields)


# A bond of two cards has two VLANs, and the second is in a bridge with a virtual machine.
LINKS = dict(
    [
        link(2, "eth0", master=5),
        link(3, "eth1", master=5),
        link(4, "eth2"),
        link(5, "bond0"),
        link(6, "bond0.10", parent=5),
        link(7, "bond0.20", parent=5, master=8),
        link(8, "br20"),
        link(9, "vnet0", master=8),
    ]
)


class BudgetTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.budget = ProbeBudget(self.clock.seconds, LINKS)

    def test_vlans_bonds_and_bridges_lead_to_their_card(self):
        ports = [port_of(name, LINKS) for name in ("bond0.10", "br20", "eth2", "missing")]
        assert_that(ports, equal_to(["eth0", "eth0", "eth2", "missing"]))

    def test_interfaces_of_one_port_share_its_room(self):
        self.budget.count("bond0.10", 3)
        self.budget.count("br20", 4)
        rooms = [self.budget.room(name) for name in ("bond0.10", "br20", "eth2")]
        assert_that(rooms, equal_to([LIMIT - 7, LIMIT - 7, LIMIT]))

    def test_frames_count_for_one_second_however_many_they_are(self):
        self.budget.count("eth2", 1000)
        self.clock.advance(0.5)
        self.budget.count("eth2")
        assert_that(self.budget.room("eth2"), equal_to(0))
        self.clock.advance(0.5)
        assert_that(self.budget.room("eth2"), equal_to(LIMIT - 1))
