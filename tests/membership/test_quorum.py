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

    def contact(self, servers: tuple[str, ...] = FIVE, quorum: int | None = None) -> QuorumTracker:
        self.roster = roster("a", servers, quorum)
        contact = QuorumTracker(self.roster, GRACE, self.clock.seconds)
        self.clock.advance(1)
        return contact

    def acked(self, contact: QuorumTracker, *members: str) -> None:
        """Pings sent now are answered."""
        for member in members:
            contact.acked(member, self.clock.seconds())
        contact.judge()

    def settle(self, contact: QuorumTracker) -> None:
        """All answer and agree."""
        self.acked(contact, *self.roster.others)
        for member in self.roster.others:
            contact.synced(member)
        contact.judge()
        assert_that((contact.in_touch, contact.settled), equal_to((True, True)))

    def missed(self, contact: QuorumTracker, *members: str) -> None:
        """Probes that began now fail."""
        for member in members:
            contact.missed(member, self.clock.seconds())
        contact.judge()

    def vote_down(self, member: str, incarnation: int = 0) -> None:
        voters = [voter.id for voter in self.roster if voter.id != member]
        self.roster.accuse(member, incarnation, voters)


class InTouchTests(ContactTestCase):
    """Able to reach a quorum (S3)."""

    def test_start(self) -> None:
        """Quorum - 1 others have to answer themselves."""
        contact = self.contact()
        self.acked(contact, "b")
        assert_that(contact.in_touch, is_(False))
        self.acked(contact, "c")
        assert_that(contact.in_touch, is_(True))

    def test_through_others(self) -> None:
        """An answer through a helper shows that the member lives, not that it is in touch."""
        contact = self.contact()
        for member in "bcde":
            contact.vouched(member, self.clock.seconds())
        contact.judge()
        assert_that(contact.in_touch, is_(False))
        assert_that(contact.unreachable(), empty())

    def test_from_before(self) -> None:
        """Answers to pings from before the epoch do not count (D5)."""
        contact = self.contact()
        sent = self.clock.seconds()
        self.clock.advance(1)
        contact.begin_epoch()
        for member in "bcde":
            contact.acked(member, sent)
        contact.judge()
        assert_that(contact.in_touch, is_(False))
        self.acked(contact, "b", "c")
        assert_that(contact.in_touch, is_(True))

    def test_lost(self) -> None:
        """As many as servers - quorum may be out of reach, and no more."""
        contact = self.contact()
        self.settle(contact)
        self.missed(contact, "b", "c")
        assert_that(contact.in_touch, is_(True))
        self.missed(contact, "d")
        assert_that((contact.in_touch, contact.settled), equal_to((False, False)))

    def test_regained(self) -> None:
        """It takes fresh answers of a quorum again, whatever was known before."""
        contact = self.contact()
        self.settle(contact)
        self.clock.advance(1)
        self.missed(contact, "b", "c", "d")
        self.clock.advance(1)
        self.acked(contact, "b")
        assert_that(contact.unreachable(), contains_inanyorder("c", "d"))
        assert_that(contact.in_touch, is_(False))
        self.acked(contact, "e")
        assert_that(contact.in_touch, is_(True))

    def test_left(self) -> None:
        """Who left counts as out of reach, without any probe."""
        contact = self.contact(THREE)
        self.settle(contact)
        self.roster.merge((Update("b", record("b", status=Status.LEFT)),), "b")
        contact.judge()
        assert_that((contact.in_touch, contact.unreachable()), equal_to((True, ["b"])))
        self.missed(contact, "c")
        assert_that(contact.in_touch, is_(False))

    def test_leaves(self) -> None:
        """Who says good-bye is not cut off by that: a clean stop is no alarm."""
        contact = self.contact(THREE)
        self.settle(contact)
        self.missed(contact, "b")
        self.roster.merge((Update("a", record("a", status=Status.LEFT)),), "a")
        contact.judge()
        assert_that(contact.in_touch, is_(True))

    def test_parted(self) -> None:
        """Of a member that left and comes back nothing is known."""
        contact = self.contact(THREE)
        self.settle(contact)
        self.missed(contact, "b")
        contact.parted("b")
        assert_that((contact.reachable.get("b"), contact.unreachable()), equal_to((None, [])))

    def test_quorum_of_one(self) -> None:
        """Who needs nobody is always in touch."""
        contact = self.contact(THREE, 1)
        contact.judge()
        assert_that(contact.in_touch, is_(True))
        self.missed(contact, "b", "c")
        assert_that(contact.in_touch, is_(True))

    def test_quorum_of_all(self) -> None:
        """Who needs everybody is cut off by a single silence."""
        contact = self.contact(THREE, 3)
        self.settle(contact)
        self.missed(contact, "b")
        assert_that(contact.in_touch, is_(False))

    def test_reports_changes(self) -> None:
        """`judge` says whether anything changed."""
        contact = self.contact(THREE)
        assert_that(contact.judge(), is_(False))
        contact.acked("b", self.clock.seconds())
        assert_that((contact.judge(), contact.judge()), equal_to((True, False)))
        contact.synced("b")
        contact.acked("c", self.clock.seconds())
        assert_that(
            (contact.judge(), contact.judge(), contact.settled), equal_to((True, False, True))
        )


class SettledTests(ContactTestCase):
    """Caught up with a quorum, and everybody heard out (R1, K7)."""

    def test_sync(self) -> None:
        """Answers alone do not settle: a quorum must know the same."""
        contact = self.contact()
        self.acked(contact, "b", "c", "d", "e")
        contact.synced("b")
        contact.judge()
        assert_that(contact.settled, is_(False))
        contact.synced("c")
        contact.judge()
        assert_that(contact.settled, is_(True))

    def test_old_sync(self) -> None:
        """What was the same before the epoch may differ now."""
        contact = self.contact(THREE)
        self.settle(contact)
        self.clock.advance(1)
        contact.begin_epoch()
        self.acked(contact, "b", "c")
        assert_that(
            (contact.in_touch, contact.settled, contact.in_sync("b")),
            equal_to((True, False, False)),
        )

    def test_silence(self) -> None:
        """The first two who meet wait until the third has missed a whole probe, and its grace."""
        contact = self.contact(THREE)
        self.acked(contact, "b")
        contact.synced("b")
        self.clock.advance(10)
        contact.judge()
        assert_that((contact.settled, contact.unheard()), equal_to((False, ["c"])))
        self.missed(contact, "c")
        assert_that(contact.settled, is_(False))
        self.clock.advance(GRACE)
        contact.judge()
        assert_that(contact.settled, is_(True))

    def test_doubt_from_before(self) -> None:
        """A probe that began before this node was in touch says nothing of its target."""
        contact = self.contact(THREE)
        began = self.clock.seconds()
        self.clock.advance(1)
        self.acked(contact, "b")
        contact.synced("b")
        contact.missed("c", began)
        self.vote_down("c")
        self.clock.advance(60)
        contact.judge()
        assert_that(contact.settled, is_(False))

    def test_doubt_from_another_epoch(self) -> None:
        """Nor does one of an earlier time in touch."""
        contact = self.contact(THREE)
        self.settle(contact)
        self.clock.advance(1)
        self.missed(contact, "c")
        self.missed(contact, "b")
        self.clock.advance(1)
        self.acked(contact, "b")
        contact.synced("b")
        self.clock.advance(60)
        contact.judge()
        assert_that((contact.in_touch, contact.settled), equal_to((True, False)))

    def test_voted_down(self) -> None:
        """A probe of its own and a quorum's votes settle it at once."""
        contact = self.contact(THREE)
        self.acked(contact, "b")
        contact.synced("b")
        self.vote_down("c")
        contact.judge()
        assert_that(contact.settled, is_(False))
        self.missed(contact, "c")
        assert_that(contact.settled, is_(True))

    def test_answer_in_the_grace(self) -> None:
        """A member that answers after all is heard, one that falls silent again waits again."""
        contact = self.contact(THREE)
        self.acked(contact, "b")
        self.missed(contact, "c")
        self.clock.advance(GRACE / 2)
        self.acked(contact, "c")
        contact.synced("b")
        contact.judge()
        assert_that(contact.settled, is_(True))

    def test_left(self) -> None:
        """Nobody waits for who left."""
        contact = self.contact(THREE)
        self.acked(contact, "b")
        contact.synced("b")
        self.roster.merge((Update("c", record("c", status=Status.LEFT)),), "b")
        contact.judge()
        assert_that(contact.settled, is_(True))

    def test_stays(self) -> None:
        """A death later on does not unsettle."""
        contact = self.contact(THREE)
        self.settle(contact)
        self.clock.advance(5)
        self.missed(contact, "c")
        assert_that(contact.settled, is_(True))

    def test_stall(self) -> None:
        """After a stall everything has to be proven again."""
        contact = self.contact(THREE)
        self.settle(contact)
        self.clock.advance(5)
        contact.begin_epoch()
        assert_that((contact.in_touch, contact.settled), equal_to((False, False)))
        assert_that(contact.unheard(), contains_inanyorder("b", "c"))
        self.settle(contact)


class SignTests(ContactTestCase):
    """Who answered anything, and when it was asked."""

    def test_since(self) -> None:
        """Only answers to what was sent since then count, and not the suspect's own."""
        contact = self.contact()
        contact.signed("b", 10.0)
        contact.signed("b", 5.0)
        contact.acked("c", 12.0)
        contact.signed("d", 9.0)
        assert_that(contact.signs_since(10.0, other_than="e"), equal_to(2))
        assert_that(contact.signs_since(10.0, other_than="c"), equal_to(1))


class WitnessTests(ContactTestCase):
    """A witness is one more that is reached."""

    def two(self, quorum: int | None = None) -> QuorumTracker:
        """One of two nodes; `answered` is when what a witness answered was asked."""
        self.answered = -1.0
        self.roster = roster("a", ("a", "b"), quorum)
        contact = QuorumTracker(
            self.roster, GRACE, self.clock.seconds, lambda since: self.answered >= since
        )
        self.clock.advance(1)
        return contact

    def judged(self, contact: QuorumTracker) -> tuple[bool, bool]:
        contact.judge()
        return contact.in_touch, contact.settled

    def test_survivor(self) -> None:
        """With it one of two is in touch, and settles once the other has missed its probe."""
        contact = self.two()
        assert_that(self.judged(contact), equal_to((False, False)))
        self.answered = self.clock.seconds()
        assert_that(self.judged(contact), equal_to((True, False)))
        self.missed(contact, "b")
        self.roster.accuse("b", 0, ("/witness",))
        assert_that(self.judged(contact), equal_to((True, False)))
        self.roster.accuse("b", 0, ("a",))
        assert_that(self.judged(contact), equal_to((True, True)))

    def test_lost(self) -> None:
        """Without it and the other it is not; it takes a fresh answer to be in touch again."""
        contact = self.two()
        self.answered = self.clock.seconds()
        self.judged(contact)
        self.missed(contact, "b")
        assert_that(contact.in_touch, is_(True))
        lost, self.answered = self.answered, -1.0
        assert_that(self.judged(contact)[0], is_(False))
        self.clock.advance(1)
        self.answered = lost + 0.5
        contact.begin_epoch()
        assert_that(self.judged(contact)[0], is_(False))
        self.answered = self.clock.seconds()
        assert_that(self.judged(contact)[0], is_(True))

    def test_not_worse(self) -> None:
        """While both nodes reach each other, a witness that is dead takes nothing away."""
        contact = self.two()
        self.settle(contact)

    def test_quorum_of_one(self) -> None:
        """With a quorum of 1 a node that reaches neither member nor witness is not in touch."""
        contact = self.two(quorum=1)
        assert_that(self.judged(contact)[0], is_(False))
        self.answered = self.clock.seconds()
        assert_that(self.judged(contact)[0], is_(True))

    def test_needed(self) -> None:
        """One fewer with it; a majority without; and where there is none, the quorum."""
        contact = self.two(quorum=1)
        assert_that([contact.needed(witnessed=one) for one in (True, False)], equal_to([0, 2]))
        assert_that(self.contact(FIVE, 2).needed(witnessed=False), equal_to(2))


class ConfirmedTests(ContactTestCase):
    """Members that are off, as an operator said, count as reached."""

    def test_survivor(self) -> None:
        """One of three, which has just started, with the two others confirmed."""
        contact = self.contact(THREE)
        self.missed(contact, "b", "c")
        for member in "bc":
            self.roster.accuse(member, 0, (OPERATOR,))
        contact.judge()
        assert_that((contact.in_touch, contact.settled), equal_to((True, True)))
        assert_that(contact.unreachable(), empty())

    def test_one(self) -> None:
        """With one of them it is in touch, and waits until the other has had its time."""
        contact = self.contact(THREE)
        self.missed(contact, "b", "c")
        self.roster.accuse("b", 0, (OPERATOR,))
        contact.judge()
        assert_that((contact.in_touch, contact.settled), equal_to((True, False)))

    def test_returned(self) -> None:
        """It is over with the word."""
        contact = self.contact(THREE)
        self.missed(contact, "b", "c")
        for member in "bc":
            self.roster.accuse(member, 0, (OPERATOR,))
        contact.judge()
        for member in "bc":
            self.roster.witness(member, 9)
        contact.judge()
        assert_that(contact.in_touch, is_(False))
