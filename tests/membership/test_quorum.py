"""`flip.membership.quorum`: in touch, settled, and the epoch of the evidence."""

from __future__ import annotations

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, is_

from flip.membership.member import OPERATOR
from flip.membership.quorum import QuorumTracker
from flip.wire.messages import Status, Update
from tests.membership.samples import FIVE, ClockTestCase, record, roster

THREE = ("a", "b", "c")
GRACE = 1.5


class ContactTestCase(ClockTestCase):
    """Node a of a cluster."""

    def quorum_tracker(
        self, servers: tuple[str, ...] = FIVE, quorum: int | None = None
    ) -> QuorumTracker:
        self.roster = roster("a", servers, quorum)
        quorum_tracker = QuorumTracker(self.roster, GRACE, self.clock.seconds)
        self.clock.advance(1)
        return quorum_tracker

    def acked(self, quorum_tracker: QuorumTracker, *members: str) -> None:
        """Pings sent now are answered."""
        for member in members:
            quorum_tracker.acked(member, self.clock.seconds())
        quorum_tracker.judge()

    def settle(self, quorum_tracker: QuorumTracker) -> None:
        """All answer and agree."""
        self.acked(quorum_tracker, *self.roster.others)
        for member in self.roster.others:
            quorum_tracker.synced(member)
        quorum_tracker.judge()
        assert_that((quorum_tracker.in_touch, quorum_tracker.settled), equal_to((True, True)))

    def missed(self, quorum_tracker: QuorumTracker, *members: str) -> None:
        """Probes that began now fail."""
        for member in members:
            quorum_tracker.missed(member, self.clock.seconds())
        quorum_tracker.judge()

    def vote_down(self, member: str, incarnation: int = 0) -> None:
        voters = [voter.id for voter in self.roster if voter.id != member]
        self.roster.accuse(member, incarnation, voters)


class InTouchTests(ContactTestCase):
    """Able to reach a quorum (S3)."""

    def test_start(self) -> None:
        """Quorum - 1 others have to answer themselves."""
        quorum_tracker = self.quorum_tracker()
        self.acked(quorum_tracker, "b")
        assert_that(quorum_tracker.in_touch, is_(False))
        self.acked(quorum_tracker, "c")
        assert_that(quorum_tracker.in_touch, is_(True))

    def test_through_others(self) -> None:
        """An answer through a helper shows that the member lives, not that it is in touch."""
        quorum_tracker = self.quorum_tracker()
        for member in "bcde":
            quorum_tracker.vouched(member, self.clock.seconds())
        quorum_tracker.judge()
        assert_that(quorum_tracker.in_touch, is_(False))
        assert_that(quorum_tracker.unreachable(), empty())

    def test_from_before(self) -> None:
        """Answers to pings from before the epoch do not count (D5)."""
        quorum_tracker = self.quorum_tracker()
        sent = self.clock.seconds()
        self.clock.advance(1)
        quorum_tracker.begin_epoch()
        for member in "bcde":
            quorum_tracker.acked(member, sent)
        quorum_tracker.judge()
        assert_that(quorum_tracker.in_touch, is_(False))
        self.acked(quorum_tracker, "b", "c")
        assert_that(quorum_tracker.in_touch, is_(True))

    def test_lost(self) -> None:
        """As many as servers - quorum may be out of reach, and no more."""
        quorum_tracker = self.quorum_tracker()
        self.settle(quorum_tracker)
        self.missed(quorum_tracker, "b", "c")
        assert_that(quorum_tracker.in_touch, is_(True))
        self.missed(quorum_tracker, "d")
        assert_that((quorum_tracker.in_touch, quorum_tracker.settled), equal_to((False, False)))

    def test_regained(self) -> None:
        """It takes fresh answers of a quorum again, whatever was known before."""
        quorum_tracker = self.quorum_tracker()
        self.settle(quorum_tracker)
        self.clock.advance(1)
        self.missed(quorum_tracker, "b", "c", "d")
        self.clock.advance(1)
        self.acked(quorum_tracker, "b")
        assert_that(quorum_tracker.unreachable(), contains_inanyorder("c", "d"))
        assert_that(quorum_tracker.in_touch, is_(False))
        self.acked(quorum_tracker, "e")
        assert_that(quorum_tracker.in_touch, is_(True))

    def test_left(self) -> None:
        """Who left counts as out of reach, without any probe."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.settle(quorum_tracker)
        self.roster.merge((Update("b", record("b", status=Status.LEFT)),), "b")
        quorum_tracker.judge()
        assert_that(
            (quorum_tracker.in_touch, quorum_tracker.unreachable()), equal_to((True, ["b"]))
        )
        self.missed(quorum_tracker, "c")
        assert_that(quorum_tracker.in_touch, is_(False))

    def test_leaves(self) -> None:
        """Who says good-bye is not cut off by that: a clean stop is no alarm."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.settle(quorum_tracker)
        self.missed(quorum_tracker, "b")
        self.roster.merge((Update("a", record("a", status=Status.LEFT)),), "a")
        quorum_tracker.judge()
        assert_that(quorum_tracker.in_touch, is_(True))

    def test_parted(self) -> None:
        """Of a member that left and comes back nothing is known."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.settle(quorum_tracker)
        self.missed(quorum_tracker, "b")
        quorum_tracker.parted("b")
        assert_that(
            (quorum_tracker.reachable.get("b"), quorum_tracker.unreachable()), equal_to((None, []))
        )

    def test_quorum_of_one(self) -> None:
        """Who needs nobody is always in touch."""
        quorum_tracker = self.quorum_tracker(THREE, 1)
        quorum_tracker.judge()
        assert_that(quorum_tracker.in_touch, is_(True))
        self.missed(quorum_tracker, "b", "c")
        assert_that(quorum_tracker.in_touch, is_(True))

    def test_quorum_of_all(self) -> None:
        """Who needs everybody is cut off by a single silence."""
        quorum_tracker = self.quorum_tracker(THREE, 3)
        self.settle(quorum_tracker)
        self.missed(quorum_tracker, "b")
        assert_that(quorum_tracker.in_touch, is_(False))

    def test_reports_changes(self) -> None:
        """`judge` says whether anything changed."""
        quorum_tracker = self.quorum_tracker(THREE)
        assert_that(quorum_tracker.judge(), is_(False))
        quorum_tracker.acked("b", self.clock.seconds())
        assert_that((quorum_tracker.judge(), quorum_tracker.judge()), equal_to((True, False)))
        quorum_tracker.synced("b")
        quorum_tracker.acked("c", self.clock.seconds())
        assert_that(
            (quorum_tracker.judge(), quorum_tracker.judge(), quorum_tracker.settled),
            equal_to((True, False, True)),
        )


class SettledTests(ContactTestCase):
    """Caught up with a quorum, and everybody heard out (R1, K7)."""

    def test_sync(self) -> None:
        """Answers alone do not settle: a quorum must know the same."""
        quorum_tracker = self.quorum_tracker()
        self.acked(quorum_tracker, "b", "c", "d", "e")
        quorum_tracker.synced("b")
        quorum_tracker.judge()
        assert_that(quorum_tracker.settled, is_(False))
        quorum_tracker.synced("c")
        quorum_tracker.judge()
        assert_that(quorum_tracker.settled, is_(True))

    def test_old_sync(self) -> None:
        """What was the same before the epoch may differ now."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.settle(quorum_tracker)
        self.clock.advance(1)
        quorum_tracker.begin_epoch()
        self.acked(quorum_tracker, "b", "c")
        assert_that(
            (quorum_tracker.in_touch, quorum_tracker.settled, quorum_tracker.in_sync("b")),
            equal_to((True, False, False)),
        )

    def test_silence(self) -> None:
        """The first two who meet wait until the third has missed a whole probe, and its grace."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        self.clock.advance(10)
        quorum_tracker.judge()
        assert_that((quorum_tracker.settled, quorum_tracker.unheard()), equal_to((False, ["c"])))
        self.missed(quorum_tracker, "c")
        assert_that(quorum_tracker.settled, is_(False))
        self.clock.advance(GRACE)
        quorum_tracker.judge()
        assert_that(quorum_tracker.settled, is_(True))

    def test_doubt_from_before(self) -> None:
        """A probe that began before this node was in touch says nothing of its target."""
        quorum_tracker = self.quorum_tracker(THREE)
        began = self.clock.seconds()
        self.clock.advance(1)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        quorum_tracker.missed("c", began)
        self.vote_down("c")
        self.clock.advance(60)
        quorum_tracker.judge()
        assert_that(quorum_tracker.settled, is_(False))

    def test_doubt_from_another_epoch(self) -> None:
        """Nor does one of an earlier time in touch."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.settle(quorum_tracker)
        self.clock.advance(1)
        self.missed(quorum_tracker, "c")
        self.missed(quorum_tracker, "b")
        self.clock.advance(1)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        self.clock.advance(60)
        quorum_tracker.judge()
        assert_that((quorum_tracker.in_touch, quorum_tracker.settled), equal_to((True, False)))

    def test_voted_down(self) -> None:
        """A probe of its own and a quorum's votes settle it at once."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        self.vote_down("c")
        quorum_tracker.judge()
        assert_that(quorum_tracker.settled, is_(False))
        self.missed(quorum_tracker, "c")
        assert_that(quorum_tracker.settled, is_(True))

    def test_answer_in_the_grace(self) -> None:
        """A member that answers after all is heard, one that falls silent again waits again."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.acked(quorum_tracker, "b")
        self.missed(quorum_tracker, "c")
        self.clock.advance(GRACE / 2)
        self.acked(quorum_tracker, "c")
        quorum_tracker.synced("b")
        quorum_tracker.judge()
        assert_that(quorum_tracker.settled, is_(True))

    def test_left(self) -> None:
        """Nobody waits for who left."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        self.roster.merge((Update("c", record("c", status=Status.LEFT)),), "b")
        quorum_tracker.judge()
        assert_that(quorum_tracker.settled, is_(True))

    def test_stays(self) -> None:
        """A death later on does not unsettle."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.settle(quorum_tracker)
        self.clock.advance(5)
        self.missed(quorum_tracker, "c")
        assert_that(quorum_tracker.settled, is_(True))

    def test_stall(self) -> None:
        """After a stall everything has to be proven again."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.settle(quorum_tracker)
        self.clock.advance(5)
        quorum_tracker.begin_epoch()
        assert_that((quorum_tracker.in_touch, quorum_tracker.settled), equal_to((False, False)))
        assert_that(quorum_tracker.unheard(), contains_inanyorder("b", "c"))
        self.settle(quorum_tracker)


class SignTests(ContactTestCase):
    """Who answered anything, and when it was asked."""

    def test_since(self) -> None:
        """Only answers to what was sent since then count, and not the suspect's own."""
        quorum_tracker = self.quorum_tracker()
        quorum_tracker.signed("b", 10.0)
        quorum_tracker.signed("b", 5.0)
        quorum_tracker.acked("c", 12.0)
        quorum_tracker.signed("d", 9.0)
        assert_that(quorum_tracker.signs_since(10.0, other_than="e"), equal_to(2))
        assert_that(quorum_tracker.signs_since(10.0, other_than="c"), equal_to(1))


class WitnessTests(ContactTestCase):
    """A witness is one more that is reached."""

    def two(self, quorum: int | None = None) -> QuorumTracker:
        """One of two nodes; `answered` is when what a witness answered was asked."""
        self.answered = -1.0
        self.roster = roster("a", ("a", "b"), quorum)
        quorum_tracker = QuorumTracker(
            self.roster, GRACE, self.clock.seconds, lambda since: self.answered >= since
        )
        self.clock.advance(1)
        return quorum_tracker

    def judged(self, quorum_tracker: QuorumTracker) -> tuple[bool, bool]:
        quorum_tracker.judge()
        return quorum_tracker.in_touch, quorum_tracker.settled

    def test_survivor(self) -> None:
        """With it one of two is in touch, and settles once the other has missed its probe."""
        quorum_tracker = self.two()
        assert_that(self.judged(quorum_tracker), equal_to((False, False)))
        self.answered = self.clock.seconds()
        assert_that(self.judged(quorum_tracker), equal_to((True, False)))
        self.missed(quorum_tracker, "b")
        self.roster.accuse("b", 0, ("/witness",))
        assert_that(self.judged(quorum_tracker), equal_to((True, False)))
        self.roster.accuse("b", 0, ("a",))
        assert_that(self.judged(quorum_tracker), equal_to((True, True)))

    def test_lost(self) -> None:
        """Without it and the other it is not; it takes a fresh answer to be in touch again."""
        quorum_tracker = self.two()
        self.answered = self.clock.seconds()
        self.judged(quorum_tracker)
        self.missed(quorum_tracker, "b")
        assert_that(quorum_tracker.in_touch, is_(True))
        lost, self.answered = self.answered, -1.0
        assert_that(self.judged(quorum_tracker)[0], is_(False))
        self.clock.advance(1)
        self.answered = lost + 0.5
        quorum_tracker.begin_epoch()
        assert_that(self.judged(quorum_tracker)[0], is_(False))
        self.answered = self.clock.seconds()
        assert_that(self.judged(quorum_tracker)[0], is_(True))

    def test_not_worse(self) -> None:
        """While both nodes reach each other, a witness that is dead takes nothing away."""
        quorum_tracker = self.two()
        self.settle(quorum_tracker)

    def test_quorum_of_one(self) -> None:
        """With a quorum of 1 a node that reaches neither member nor witness is not in touch."""
        quorum_tracker = self.two(quorum=1)
        assert_that(self.judged(quorum_tracker)[0], is_(False))
        self.answered = self.clock.seconds()
        assert_that(self.judged(quorum_tracker)[0], is_(True))

    def test_needed(self) -> None:
        """Half with it; a majority without; and where there is none, the quorum."""
        quorum_tracker = self.two(quorum=1)
        assert_that(
            [quorum_tracker.needed(witnessed=one) for one in (True, False)], equal_to([1, 2])
        )
        assert_that(self.quorum_tracker(FIVE, 2).needed(witnessed=False), equal_to(2))


class ConfirmedTests(ContactTestCase):
    """Members that are off, as an operator said, count as reached."""

    def test_survivor(self) -> None:
        """One of three, which has just started, with the two others confirmed."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.missed(quorum_tracker, "b", "c")
        for member in "bc":
            self.roster.accuse(member, 0, (OPERATOR,))
        quorum_tracker.judge()
        assert_that((quorum_tracker.in_touch, quorum_tracker.settled), equal_to((True, True)))
        assert_that(quorum_tracker.unreachable(), empty())

    def test_one(self) -> None:
        """With one of them it is in touch, and waits until the other has had its time."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.missed(quorum_tracker, "b", "c")
        self.roster.accuse("b", 0, (OPERATOR,))
        quorum_tracker.judge()
        assert_that((quorum_tracker.in_touch, quorum_tracker.settled), equal_to((True, False)))

    def test_returned(self) -> None:
        """It is over with the word."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.missed(quorum_tracker, "b", "c")
        for member in "bc":
            self.roster.accuse(member, 0, (OPERATOR,))
        quorum_tracker.judge()
        for member in "bc":
            self.roster.witness(member, 9)
        quorum_tracker.judge()
        assert_that(quorum_tracker.in_touch, is_(False))
