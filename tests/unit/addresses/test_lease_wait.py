"""Tests for `flip.addresses.lease_wait`."""

from __future__ import annotations

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    none,
)

from flip.addresses.lease_wait import LeaseWait
from flip.cluster.membership.member import State
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Status
from tests.unit.addresses.case import addresses
from tests.unit.addresses.conflict_case import RosterCase

LATENESS = 1.2


class LeaseWaitTests(RosterCase):
    """`wait_for_lease` with a kernel lease of 3 seconds."""

    system = addresses(kernel_lease=3, wait_for_lease=True)

    def setUp(self) -> None:
        super().setUp()
        self.lease_wait = LeaseWait(
            self.config, self.clock, self.roster, {"ip": self.system}, self.marked.append
        )
        self.roster.subscribe(self.lease_wait.learn)
        self.addCleanup(self.lease_wait.stop)

    def obstacle(self, datum: str = "10.0.0.1") -> str:
        """Return the reason why the address must not be acquired, or an empty string."""
        return self.lease_wait.obstacle("ip", datum) or ""

    def test_address_of_a_down_node_is_blocked_until_its_lease_expires(self) -> None:
        self.claim("flip1", "10.0.0.1")
        assert_that(self.obstacle(), empty())
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.obstacle(), contains_string("flip1"))
        self.clock.advance(3 + LATENESS - 0.01)
        assert_that(self.obstacle(), contains_string("wait_for_lease"))
        assert_that(self.marked, empty())
        self.clock.advance(0.01)
        assert_that([self.obstacle(), self.marked], equal_to(["", ["ip"]]))

    def test_unclaimed_address_is_not_blocked(self) -> None:
        self.claim("flip1", "10.0.0.1")
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.obstacle("10.0.0.2"), empty())

    def test_down_node_with_unknown_claims_blocks_any_address(self) -> None:
        self.others.accuse("flip1", "me", "flip2", incarnation=0)
        assert_that(self.roster.state("flip1"), equal_to(State.DOWN))
        assert_that(self.obstacle(), contains_string("flip1"))

    def test_graceful_leave_blocks_nothing(self) -> None:
        self.claim("flip1", "10.0.0.1")
        self.others.publish("flip1", {}, status=Status.LEFT)
        assert_that(self.obstacle(), empty())

    def test_wait_starts_again_when_a_returned_node_fails_again(self) -> None:
        self.claim("flip1", "10.0.0.1")
        self.others.accuse("flip1", "me", "flip2")
        self.clock.advance(2)
        self.others.publish("flip1", {"ip": {"10.0.0.1": Phase.HELD}}, incarnation=2)
        assert_that(self.obstacle(), empty())
        self.others.accuse("flip1", "me", "flip2", incarnation=2)
        self.clock.advance(4)
        assert_that(self.obstacle(), contains_string("flip1"))
        self.clock.advance(0.2)
        assert_that([self.obstacle(), self.marked], equal_to(["", ["ip"]]))

    def test_system_without_wait_for_lease_is_not_blocked(self) -> None:
        self.claim("flip1", "10.0.0.1")
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.lease_wait.obstacle("other", "10.0.0.1"), none())
