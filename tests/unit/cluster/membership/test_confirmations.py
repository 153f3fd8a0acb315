"""Tests for `flip.cluster.membership.confirmations`: an operator confirms that a member is down."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, calling, equal_to, raises

from flip.cluster.membership.confirmations import REPEATS, Confirmations
from flip.cluster.membership.member import State
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.wire.messages import Status, Update
from flip.config.quorum import OPERATOR
from flip.errors import CannotConfirm
from tests.unit.cluster.membership.samples import ClockTestCase, record, roster, votes


class ConfirmationsTests(ClockTestCase):
    """Node a of five, which does not reach b."""

    def setUp(self) -> None:
        super().setUp()
        self.roster = roster("a")
        self.quorum_tracker = QuorumTracker(self.roster, 1.5, self.clock.seconds)
        self.confirmations = Confirmations(self.roster, self.quorum_tracker)
        self.quorum_tracker.missed("b", self.clock.seconds())

    def learn(self, source: str, incarnation: int, **fields: Any) -> None:
        """Merge a record of b that `source` sent."""
        self.roster.merge((Update("b", record("b", incarnation, **fields)),), source)

    def is_confirmed(self) -> bool:
        return OPERATOR in self.roster["b"].votes and self.roster.state("b") is State.DOWN

    def test_confirmation_alone_marks_a_member_down(self) -> None:
        self.learn("b", 5)
        self.confirmations.confirm(["b"])
        assert_that(self.is_confirmed(), equal_to(True))

    def test_packet_with_a_higher_incarnation_ends_the_confirmation(self) -> None:
        """Later gossip does not reinstate it."""
        self.learn("b", 5)
        self.confirmations.confirm(["b"])
        self.roster.witness("b", 6)
        assert_that(self.is_confirmed(), equal_to(False))
        self.learn("c", 7)
        assert_that(self.is_confirmed(), equal_to(False))

    def test_gossip_about_the_same_run_keeps_the_confirmation(self) -> None:
        self.confirmations.confirm(["b"])
        self.learn("c", 5)
        assert_that(self.is_confirmed(), equal_to(True))
        self.learn("d", 6)
        assert_that(self.is_confirmed(), equal_to(True))

    def test_votes_against_a_higher_incarnation_keep_the_confirmation(self) -> None:
        self.confirmations.confirm(["b"])
        self.roster.merge((votes("b", 5, "c"),), "c")
        assert_that(self.is_confirmed(), equal_to(True))
        self.learn("c", 5)
        self.roster.merge((votes("b", 6, "d"),), "d")
        assert_that(self.is_confirmed(), equal_to(True))

    def test_gossip_about_a_new_run_ends_the_confirmation(self) -> None:
        self.learn("b", 5)
        self.confirmations.confirm(["b"])
        self.learn("c", 9, boot=2)
        assert_that(self.is_confirmed(), equal_to(False))

    def test_repeated_refutation_ends_the_confirmation(self) -> None:
        """The member is evidently running where this node cannot reach it."""
        self.learn("b", 5)
        self.confirmations.confirm(["b"])
        for incarnation in range(6, 6 + REPEATS):
            self.learn("c", incarnation)
            assert_that(self.is_confirmed(), equal_to(True))
        self.learn("c", 6 + REPEATS)
        assert_that(self.is_confirmed(), equal_to(False))

    def test_late_leave_record_is_accepted_and_keeps_the_confirmation(self) -> None:
        self.confirmations.confirm(["b"])
        self.learn("c", 5, status=Status.LEFT)
        assert_that(self.roster.state("b"), equal_to(State.LEFT))
        assert_that(self.roster.confirmed, equal_to({"b"}))

    def test_confirmation_on_another_node_is_refuted_like_any_vote(self) -> None:
        self.learn("c", 5)
        self.roster.merge((votes("b", 5, OPERATOR),), "c")
        assert_that(self.is_confirmed(), equal_to(True))
        self.learn("c", 6)
        assert_that(self.is_confirmed(), equal_to(False))

    def test_responding_member_cannot_be_confirmed(self) -> None:
        self.quorum_tracker.mark_reachable("b", self.clock.seconds())
        confirming = calling(self.confirmations.confirm).with_args(["b"])
        assert_that(confirming, raises(CannotConfirm, r"\bb\b.*responds"))

    def test_one_unprobed_member_fails_the_whole_confirmation(self) -> None:
        confirming = calling(self.confirmations.confirm).with_args(["b", "c"])
        assert_that(confirming, raises(CannotConfirm, "probed c"))
        assert_that(self.is_confirmed(), equal_to(False))
