"""Tests for `flip.reconciler.claim_conflicts`."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler import claim_conflicts
from flip.reconciler.claim_conflicts import ClaimConflictCheck, Question
from flip.reconciler.cluster_view import ClusterView
from flip.wire.messages import Status
from tests.configuration import config
from tests.reconciler.bed import Others, roster_of

LATELY = 2.0  # seconds


class HearingTestCase(SynchronousTestCase):
    """The system "ip" of me, flip1 and flip2, which have all been there for long."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.asked: dict[str, Question] = {}
        self.heard: list[str] = []
        one = config()
        self.roster = roster_of(one)
        self.others = Others(one, self.roster)
        self.reachable = dict.fromkeys(self.roster.others, True)
        self.cluster_view = ClusterView(one, self.roster, self.reachable)
        self.roster.subscribe(self.cluster_view.learn)
        self.division: Any = SimpleNamespace(candidates=None, owners={})
        self.conflict_check = self.begin()
        self.others.say("flip1")
        self.others.say("flip2")
        self.candidates("me", "flip1", "flip2")
        self.clock.advance(LATELY + 1)

    def begin(self) -> ClaimConflictCheck:
        """What a node that starts has."""
        return ClaimConflictCheck(self.cluster_view, self.clock, LATELY)

    def look(self) -> None:
        """A turn begins."""
        self.conflict_check.look("ip", self.division)

    def candidates(self, *servers: str) -> None:
        """These may be given data now."""
        self.division.candidates = SimpleNamespace(servers=frozenset(servers))
        self.look()

    def answer(self, member: str) -> None:
        heard = self.conflict_check.answered(member, self.asked.pop(member))
        self.heard += [datum for _, datum in heard]

    def over(self, datum: str = "a") -> bool:
        return self.conflict_check.over("ip", datum)


class NeededTests(HearingTestCase):
    """Who is asked at all."""

    def test_crash(self) -> None:
        """After one change everybody names the same heir: nobody waits."""
        self.candidates("me", "flip2")
        assert_that(self.over(), equal_to(True))

    def test_start(self) -> None:
        """Nor does who has just started, which the others see as one change."""
        self.conflict_check = self.begin()
        self.look()
        assert_that(self.over(), equal_to(True))

    def test_two_changes(self) -> None:
        """After two in quick succession others may know of one of them only."""
        self.candidates("me", "flip2")
        self.clock.advance(0.1)
        self.candidates("me", "flip1", "flip2")
        assert_that(self.over(), equal_to(False))

    def test_two_at_once(self) -> None:
        """Two that are gone at the same moment are two changes."""
        self.candidates("me")
        assert_that(self.over(), equal_to(False))

    def test_long_ago(self) -> None:
        """What has changed long ago, everybody knows."""
        self.candidates("me")
        self.clock.advance(LATELY + 0.1)
        assert_that(self.over(), equal_to(True))


class AskingTests(HearingTestCase):
    """Minds have changed, and this node claims something."""

    def setUp(self) -> None:
        super().setUp()
        self.candidates("me")
        self.candidates("me", "flip1", "flip2")

    def open(self, *data: str) -> None:
        """These are claimed in one turn."""
        self.heard += [datum for datum in data if not self.conflict_check.open("ip", datum)]
        self.asked.update(self.conflict_check.questions())

    def test_answered(self) -> None:
        """It waits until every other server of the system has answered."""
        self.open("a")
        self.answer("flip1")
        assert_that((self.over(), self.heard), equal_to((False, [])))
        self.answer("flip2")
        assert_that((self.over(), self.heard), equal_to((True, ["a"])))

    def test_once_for_all(self) -> None:
        """One question does for all that is claimed in a turn."""
        self.open("a", "b")
        self.answer("flip1")
        self.answer("flip2")
        assert_that(self.heard, equal_to(["a", "b"]))

    def test_another_claim(self) -> None:
        """An answer to an earlier claim is none to a later one."""
        self.open("a")
        earlier, self.asked = self.asked, {}
        self.conflict_check.close("ip", "a")
        self.open("a")
        for member, question in earlier.items():
            assert_that(self.conflict_check.answered(member, question), empty())
        assert_that(self.over(), equal_to(False))

    def test_who_cannot_take_it(self) -> None:
        """Nobody waits for who is down, leaves, or does not answer."""
        self.others.accuse("flip1", "me", "flip2")
        self.others.say("flip2", status=Status.LEAVING)
        self.open("a")
        assert_that((self.asked, self.heard), equal_to(({}, ["a"])))
        self.others.say("flip2")
        self.reachable["flip2"] = False
        self.open("b")
        assert_that(self.asked, empty())

    def test_many(self) -> None:
        """Of many servers only those are asked that a plan has named of late."""
        self.patch(claim_conflicts, "MANY", 1)
        self.division.owners = {"a": "flip2", "b": "me"}
        self.look()
        self.division.owners = {"a": "me", "b": "me"}
        self.look()
        self.open("a", "b")
        assert_that((list(self.asked), self.heard), equal_to((["flip2"], ["b"])))

    def test_withdrawn_at_once(self) -> None:
        """What is claimed no more when the claims are published is not asked about."""
        self.conflict_check.open("ip", "a")
        self.conflict_check.close("ip", "a")
        assert_that(self.conflict_check.questions(), empty())
