"""Tests for `flip.cluster.membership.second_path`."""

from ipaddress import IPv4Interface

from hamcrest import assert_that, equal_to, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.second_path import HOLD, RECENT, Detour, SecondPath

ONE = Detour("eth1", 3, IPv4Interface("192.168.1.1/24"))
TWO = Detour("eth2", 4, IPv4Interface("192.168.2.1/24"))


class SecondPathTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.path = SecondPath(self.clock.seconds)
        self.path.detours = [ONE, TWO]

    def ping(self):
        """Return the link that the copy of a ping takes, if any."""
        self.path.pinging("b")
        return self.path.detour_to("b") if self.path.needs_copy("b") else None

    def test_unanswered_pings_try_each_link_in_turn(self):
        assert_that([self.ping() for _ in range(4)], equal_to([None, ONE, TWO, ONE]))

    def test_copies_end_a_while_after_an_ack(self):
        self.ping()
        self.ping()
        self.path.acked("b")
        self.clock.advance(HOLD)
        assert_that(self.ping(), none())

    def test_peer_is_answered_on_its_link_until_it_is_heard_on_the_first_path(self):
        self.path.received("b", b"ping", TWO)
        assert_that(self.ping(), equal_to(TWO))
        self.path.acked("b")
        self.path.received("b", b"ack", None)
        assert_that(self.ping(), none())

    def test_link_that_has_passed_a_test_is_tried_first(self):
        self.path.test_answered("b", TWO)
        assert_that([self.ping(), self.ping()], equal_to([None, TWO]))

    def test_configured_address_is_the_first_path_even_in_the_subnet_of_a_link(self):
        assert_that(self.path.arrived_on("192.168.1.2", "192.168.1.2"), none())
        assert_that(self.path.arrived_on("192.168.1.2", "10.0.0.2"), equal_to(ONE))

    def test_only_recent_datagrams_of_members_are_remembered(self):
        for number in range(RECENT + 1):
            self.path.received("b", bytes([number]), None)
        assert_that([*map(self.path.sender_of_copy, (b"\0", b"\1"))], equal_to([None, "b"]))
        self.path.keep_only(())
        assert_that(self.path.sender_of_copy(b"\1"), none())
