"""Tests for `flip.reconciler.per_system.claim_conflicts`."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.messages import Status
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.per_system import claim_conflicts
from flip.reconciler.per_system.claim_conflicts import ClaimConflictCheck, Question
from tests.support.configuration import config
from tests.unit.reconciler.fakes import FakePeers, roster_of

RECENT = 2.0  # seconds


class ConflictCheckTestCase(SynchronousTestCase):
    """The system "ip" on me, flip1 and flip2, with a long-stable membership."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.asked: dict[str, Question] = {}
        self.cleared: list[str] = []
        one = config()
        self.roster = roster_of(one)
        self.peers = FakePeers(one, self.roster)
        self.reachable = dict.fromkeys(self.roster.others, True)
        self.cluster_view = ClusterView(one, self.roster, self.reachable)
        self.roster.subscribe(self.cluster_view.learn)
        self.placement: Any = SimpleNamespace(candidates=None, owners={})
        self.conflict_check = self.new_check()
        self.peers.publish("flip1")
        self.peers.publish("flip2")
        self.candidates("me", "flip1", "flip2")
        self.clock.advance(RECENT + 1)

    def new_check(self) -> ClaimConflictCheck:
        """Return the conflict check of a node that has just started."""
        return ClaimConflictCheck(self.cluster_view, self.clock, RECENT)

    def observe(self) -> None:
        """Begin a pass."""
        self.conflict_check.observe("ip", self.placement)

    def candidates(self, *servers: str) -> None:
        """Make these servers the candidates."""
        self.placement.candidates = SimpleNamespace(servers=frozenset(servers))
        self.observe()

    def answer(self, member: str) -> None:
        cleared = self.conflict_check.answered(member, self.asked.pop(member))
        self.cleared += [datum for _, datum in cleared]

    def is_complete(self, datum: str = "a") -> bool:
        return self.conflict_check.is_complete("ip", datum)


class NeededTests(ConflictCheckTestCase):
    """Conditions under which peers are consulted."""

    def test_single_change_needs_no_check(self) -> None:
        """After one change, all nodes compute the same next owner."""
        self.candidates("me", "flip2")
        assert_that(self.is_complete(), equal_to(True))

    def test_start_needs_no_check(self) -> None:
        """Peers see a start as a single change."""
        self.conflict_check = self.new_check()
        self.observe()
        assert_that(self.is_complete(), equal_to(True))

    def test_two_quick_changes_need_a_check(self) -> None:
        """A peer may know of only one of them."""
        self.candidates("me", "flip2")
        self.clock.advance(0.1)
        self.candidates("me", "flip1", "flip2")
        assert_that(self.is_complete(), equal_to(False))

    def test_two_simultaneous_losses_need_a_check(self) -> None:
        self.candidates("me")
        assert_that(self.is_complete(), equal_to(False))

    def test_old_changes_need_no_check(self) -> None:
        self.candidates("me")
        self.clock.advance(RECENT + 0.1)
        assert_that(self.is_complete(), equal_to(True))


class ConsultationTests(ConflictCheckTestCase):
    """The candidates changed recently, and this node makes a claim."""

    def setUp(self) -> None:
        super().setUp()
        self.candidates("me")
        self.candidates("me", "flip1", "flip2")

    def open(self, *data: str) -> None:
        """Claim these data points in one pass."""
        self.cleared += [datum for datum in data if not self.conflict_check.open("ip", datum)]
        self.asked.update(self.conflict_check.questions())

    def test_check_ends_when_all_peers_have_answered(self) -> None:
        self.open("a")
        self.answer("flip1")
        assert_that((self.is_complete(), self.cleared), equal_to((False, [])))
        self.answer("flip2")
        assert_that((self.is_complete(), self.cleared), equal_to((True, ["a"])))

    def test_one_question_covers_all_claims_of_a_pass(self) -> None:
        self.open("a", "b")
        self.answer("flip1")
        self.answer("flip2")
        assert_that(self.cleared, equal_to(["a", "b"]))

    def test_answer_to_an_earlier_claim_is_ignored(self) -> None:
        self.open("a")
        earlier, self.asked = self.asked, {}
        self.conflict_check.close("ip", "a")
        self.open("a")
        for member, question in earlier.items():
            assert_that(self.conflict_check.answered(member, question), empty())
        assert_that(self.is_complete(), equal_to(False))

    def test_down_leaving_and_unreachable_peers_are_not_asked(self) -> None:
        self.peers.accuse("flip1", "me", "flip2")
        self.peers.publish("flip2", status=Status.LEAVING)
        self.open("a")
        assert_that((self.asked, self.cleared), equal_to(({}, ["a"])))
        self.peers.publish("flip2")
        self.reachable["flip2"] = False
        self.open("b")
        assert_that(self.asked, empty())

    def test_large_system_asks_only_recently_assigned_owners(self) -> None:
        self.patch(claim_conflicts, "MANY", 1)
        self.placement.owners = {"a": "flip2", "b": "me"}
        self.observe()
        self.placement.owners = {"a": "me", "b": "me"}
        self.observe()
        self.open("a", "b")
        assert_that((list(self.asked), self.cleared), equal_to((["flip2"], ["b"])))

    def test_claim_withdrawn_before_publication_is_not_checked(self) -> None:
        self.conflict_check.open("ip", "a")
        self.conflict_check.close("ip", "a")
        assert_that(self.conflict_check.questions(), empty())
