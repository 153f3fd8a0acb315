"""Tests for `flip.cluster.membership.quorum`: having quorum, being ready, and epochs."""

from __future__ import annotations

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, is_

from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.wire.messages import Status, Update
from flip.config.quorum import OPERATOR
from tests.unit.cluster.membership.samples import FIVE, ClockTestCase, record, roster

THREE = ("a", "b", "c")
GRACE = 1.5


class QuorumTestCase(ClockTestCase):
    """Node a of a cluster."""

    def quorum_tracker(
        self, servers: tuple[str, ...] = FIVE, quorum: int | None = None
    ) -> QuorumTracker:
        self.roster = roster("a", servers, quorum)
        quorum_tracker = QuorumTracker(self.roster, GRACE, self.clock.seconds)
        self.clock.advance(1)
        return quorum_tracker

    def acked(self, quorum_tracker: QuorumTracker, *members: str) -> None:
        """Record acks for pings sent now."""
        for member in members:
            quorum_tracker.acked(member, self.clock.seconds())
        quorum_tracker.judge()

    def make_ready(self, quorum_tracker: QuorumTracker) -> None:
        """Record an ack and a sync for every peer, and assert that the node is ready."""
        self.acked(quorum_tracker, *self.roster.others)
        for member in self.roster.others:
            quorum_tracker.synced(member)
        quorum_tracker.judge()
        assert_that((quorum_tracker.has_quorum, quorum_tracker.ready), equal_to((True, True)))

    def missed(self, quorum_tracker: QuorumTracker, *members: str) -> None:
        """Record misses for probes begun now."""
        for member in members:
            quorum_tracker.missed(member, self.clock.seconds())
        quorum_tracker.judge()

    def vote_down(self, member: str, incarnation: int = 0) -> None:
        voters = [voter.id for voter in self.roster if voter.id != member]
        self.roster.accuse(member, incarnation, voters)


class HasQuorumTests(QuorumTestCase):
    """Reaching a quorum (S3)."""

    def test_quorum_needs_acks_from_quorum_minus_one_peers(self) -> None:
        quorum_tracker = self.quorum_tracker()
        self.acked(quorum_tracker, "b")
        assert_that(quorum_tracker.has_quorum, is_(False))
        self.acked(quorum_tracker, "c")
        assert_that(quorum_tracker.has_quorum, is_(True))

    def test_indirect_acks_do_not_count_towards_quorum(self) -> None:
        quorum_tracker = self.quorum_tracker()
        for member in "bcde":
            quorum_tracker.mark_reachable(member, self.clock.seconds())
        quorum_tracker.judge()
        assert_that(quorum_tracker.has_quorum, is_(False))
        assert_that(quorum_tracker.unreachable(), empty())

    def test_acks_for_pings_before_the_epoch_do_not_count(self) -> None:
        """Rule D5."""
        quorum_tracker = self.quorum_tracker()
        sent = self.clock.seconds()
        self.clock.advance(1)
        quorum_tracker.begin_epoch()
        for member in "bcde":
            quorum_tracker.acked(member, sent)
        quorum_tracker.judge()
        assert_that(quorum_tracker.has_quorum, is_(False))
        self.acked(quorum_tracker, "b", "c")
        assert_that(quorum_tracker.has_quorum, is_(True))

    def test_quorum_is_lost_when_too_many_peers_are_unreachable(self) -> None:
        quorum_tracker = self.quorum_tracker()
        self.make_ready(quorum_tracker)
        self.missed(quorum_tracker, "b", "c")
        assert_that(quorum_tracker.has_quorum, is_(True))
        self.missed(quorum_tracker, "d")
        assert_that((quorum_tracker.has_quorum, quorum_tracker.ready), equal_to((False, False)))

    def test_regaining_quorum_needs_fresh_acks(self) -> None:
        quorum_tracker = self.quorum_tracker()
        self.make_ready(quorum_tracker)
        self.clock.advance(1)
        self.missed(quorum_tracker, "b", "c", "d")
        self.clock.advance(1)
        self.acked(quorum_tracker, "b")
        assert_that(quorum_tracker.unreachable(), contains_inanyorder("c", "d"))
        assert_that(quorum_tracker.has_quorum, is_(False))
        self.acked(quorum_tracker, "e")
        assert_that(quorum_tracker.has_quorum, is_(True))

    def test_departed_member_counts_as_unreachable(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.make_ready(quorum_tracker)
        self.roster.merge((Update("b", record("b", status=Status.LEFT)),), "b")
        quorum_tracker.judge()
        assert_that(
            (quorum_tracker.has_quorum, quorum_tracker.unreachable()), equal_to((True, ["b"]))
        )
        self.missed(quorum_tracker, "c")
        assert_that(quorum_tracker.has_quorum, is_(False))

    def test_leaving_node_keeps_quorum(self) -> None:
        """A clean stop must not raise an alarm."""
        quorum_tracker = self.quorum_tracker(THREE)
        self.make_ready(quorum_tracker)
        self.missed(quorum_tracker, "b")
        self.roster.merge((Update("a", record("a", status=Status.LEFT)),), "a")
        quorum_tracker.judge()
        assert_that(quorum_tracker.has_quorum, is_(True))

    def test_reachability_is_forgotten_when_a_member_leaves(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.make_ready(quorum_tracker)
        self.missed(quorum_tracker, "b")
        quorum_tracker.member_left("b")
        assert_that(
            (quorum_tracker.reachable.get("b"), quorum_tracker.unreachable()), equal_to((None, []))
        )

    def test_quorum_of_one_is_always_met(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE, 1)
        quorum_tracker.judge()
        assert_that(quorum_tracker.has_quorum, is_(True))
        self.missed(quorum_tracker, "b", "c")
        assert_that(quorum_tracker.has_quorum, is_(True))

    def test_quorum_of_all_is_lost_by_one_miss(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE, 3)
        self.make_ready(quorum_tracker)
        self.missed(quorum_tracker, "b")
        assert_that(quorum_tracker.has_quorum, is_(False))

    def test_judge_returns_whether_anything_changed(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        assert_that(quorum_tracker.judge(), is_(False))
        quorum_tracker.acked("b", self.clock.seconds())
        assert_that((quorum_tracker.judge(), quorum_tracker.judge()), equal_to((True, False)))
        quorum_tracker.synced("b")
        quorum_tracker.acked("c", self.clock.seconds())
        assert_that(
            (quorum_tracker.judge(), quorum_tracker.judge(), quorum_tracker.ready),
            equal_to((True, False, True)),
        )


class ReadyTests(QuorumTestCase):
    """Synchronized with a quorum, and every peer has responded, left or timed out (R1, K7)."""

    def test_readiness_needs_a_sync_with_a_quorum(self) -> None:
        quorum_tracker = self.quorum_tracker()
        self.acked(quorum_tracker, "b", "c", "d", "e")
        quorum_tracker.synced("b")
        quorum_tracker.judge()
        assert_that(quorum_tracker.ready, is_(False))
        quorum_tracker.synced("c")
        quorum_tracker.judge()
        assert_that(quorum_tracker.ready, is_(True))

    def test_sync_before_the_epoch_does_not_count(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.make_ready(quorum_tracker)
        self.clock.advance(1)
        quorum_tracker.begin_epoch()
        self.acked(quorum_tracker, "b", "c")
        assert_that(
            (quorum_tracker.has_quorum, quorum_tracker.ready, quorum_tracker.in_sync("b")),
            equal_to((True, False, False)),
        )

    def test_silent_peer_delays_readiness_by_a_probe_and_the_grace_period(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        self.clock.advance(10)
        quorum_tracker.judge()
        assert_that(
            (quorum_tracker.ready, quorum_tracker.unacknowledged()), equal_to((False, ["c"]))
        )
        self.missed(quorum_tracker, "c")
        assert_that(quorum_tracker.ready, is_(False))
        self.clock.advance(GRACE)
        quorum_tracker.judge()
        assert_that(quorum_tracker.ready, is_(True))

    def test_miss_begun_before_gaining_quorum_does_not_count(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        began = self.clock.seconds()
        self.clock.advance(1)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        quorum_tracker.missed("c", began)
        self.vote_down("c")
        self.clock.advance(60)
        quorum_tracker.judge()
        assert_that(quorum_tracker.ready, is_(False))

    def test_miss_from_an_earlier_epoch_does_not_count(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.make_ready(quorum_tracker)
        self.clock.advance(1)
        self.missed(quorum_tracker, "c")
        self.missed(quorum_tracker, "b")
        self.clock.advance(1)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        self.clock.advance(60)
        quorum_tracker.judge()
        assert_that((quorum_tracker.has_quorum, quorum_tracker.ready), equal_to((True, False)))

    def test_own_miss_and_a_quorum_of_votes_skip_the_grace_period(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        self.vote_down("c")
        quorum_tracker.judge()
        assert_that(quorum_tracker.ready, is_(False))
        self.missed(quorum_tracker, "c")
        assert_that(quorum_tracker.ready, is_(True))

    def test_ack_during_the_grace_period_ends_the_wait(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.acked(quorum_tracker, "b")
        self.missed(quorum_tracker, "c")
        self.clock.advance(GRACE / 2)
        self.acked(quorum_tracker, "c")
        quorum_tracker.synced("b")
        quorum_tracker.judge()
        assert_that(quorum_tracker.ready, is_(True))

    def test_departed_member_does_not_delay_readiness(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.acked(quorum_tracker, "b")
        quorum_tracker.synced("b")
        self.roster.merge((Update("c", record("c", status=Status.LEFT)),), "b")
        quorum_tracker.judge()
        assert_that(quorum_tracker.ready, is_(True))

    def test_later_failure_does_not_end_readiness(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.make_ready(quorum_tracker)
        self.clock.advance(5)
        self.missed(quorum_tracker, "c")
        assert_that(quorum_tracker.ready, is_(True))

    def test_new_epoch_resets_quorum_and_readiness(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.make_ready(quorum_tracker)
        self.clock.advance(5)
        quorum_tracker.begin_epoch()
        assert_that((quorum_tracker.has_quorum, quorum_tracker.ready), equal_to((False, False)))
        assert_that(quorum_tracker.unacknowledged(), contains_inanyorder("b", "c"))
        self.make_ready(quorum_tracker)


class SignOfLifeTests(QuorumTestCase):
    """Replies of any type, dated by when their requests were sent."""

    def test_signs_since_excludes_older_requests_and_the_suspect(self) -> None:
        quorum_tracker = self.quorum_tracker()
        quorum_tracker.replied("b", 10.0)
        quorum_tracker.replied("b", 5.0)
        quorum_tracker.acked("c", 12.0)
        quorum_tracker.replied("d", 9.0)
        assert_that(quorum_tracker.replies_since(10.0, other_than="e"), equal_to(2))
        assert_that(quorum_tracker.replies_since(10.0, other_than="c"), equal_to(1))


class WitnessTests(QuorumTestCase):
    """A witness counts as one more reachable node."""

    def two_nodes(self, quorum: int | None = None) -> QuorumTracker:
        """Return a tracker for one of two nodes; `answered` dates the last witness reply."""
        self.answered = -1.0
        self.roster = roster("a", ("a", "b"), quorum)
        quorum_tracker = QuorumTracker(
            self.roster, GRACE, self.clock.seconds, lambda since: self.answered >= since
        )
        self.clock.advance(1)
        return quorum_tracker

    def judged(self, quorum_tracker: QuorumTracker) -> tuple[bool, bool]:
        quorum_tracker.judge()
        return quorum_tracker.has_quorum, quorum_tracker.ready

    def test_survivor_has_quorum_and_is_ready_once_its_peer_is_voted_down(self) -> None:
        quorum_tracker = self.two_nodes()
        assert_that(self.judged(quorum_tracker), equal_to((False, False)))
        self.answered = self.clock.seconds()
        assert_that(self.judged(quorum_tracker), equal_to((True, False)))
        self.missed(quorum_tracker, "b")
        self.roster.accuse("b", 0, ("/witness",))
        assert_that(self.judged(quorum_tracker), equal_to((True, False)))
        self.roster.accuse("b", 0, ("a",))
        assert_that(self.judged(quorum_tracker), equal_to((True, True)))

    def test_quorum_lost_with_the_witness_needs_a_fresh_reply(self) -> None:
        quorum_tracker = self.two_nodes()
        self.answered = self.clock.seconds()
        self.judged(quorum_tracker)
        self.missed(quorum_tracker, "b")
        assert_that(quorum_tracker.has_quorum, is_(True))
        lost, self.answered = self.answered, -1.0
        assert_that(self.judged(quorum_tracker)[0], is_(False))
        self.clock.advance(1)
        self.answered = lost + 0.5
        quorum_tracker.begin_epoch()
        assert_that(self.judged(quorum_tracker)[0], is_(False))
        self.answered = self.clock.seconds()
        assert_that(self.judged(quorum_tracker)[0], is_(True))

    def test_dead_witness_is_harmless_while_both_nodes_are_connected(self) -> None:
        quorum_tracker = self.two_nodes()
        self.make_ready(quorum_tracker)

    def test_quorum_of_one_needs_the_peer_or_the_witness(self) -> None:
        quorum_tracker = self.two_nodes(quorum=1)
        assert_that(self.judged(quorum_tracker)[0], is_(False))
        self.answered = self.clock.seconds()
        assert_that(self.judged(quorum_tracker)[0], is_(True))

    def test_needs_half_with_the_witness_and_a_majority_without(self) -> None:
        """If no witness is configured, the `quorum` setting applies."""
        quorum_tracker = self.two_nodes(quorum=1)
        assert_that(
            [quorum_tracker.needed(witnessed=one) for one in (True, False)], equal_to([1, 2])
        )
        assert_that(self.quorum_tracker(FIVE, 2).needed(witnessed=False), equal_to(2))


class ConfirmedTests(QuorumTestCase):
    """Members that an operator confirmed as down count towards the quorum."""

    def test_lone_node_is_ready_when_both_peers_are_confirmed(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.missed(quorum_tracker, "b", "c")
        for member in "bc":
            self.roster.accuse(member, 0, (OPERATOR,))
        quorum_tracker.judge()
        assert_that((quorum_tracker.has_quorum, quorum_tracker.ready), equal_to((True, True)))
        assert_that(quorum_tracker.unreachable(), empty())

    def test_one_confirmed_peer_gives_quorum_but_not_readiness(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.missed(quorum_tracker, "b", "c")
        self.roster.accuse("b", 0, (OPERATOR,))
        quorum_tracker.judge()
        assert_that((quorum_tracker.has_quorum, quorum_tracker.ready), equal_to((True, False)))

    def test_quorum_is_lost_when_the_confirmations_end(self) -> None:
        quorum_tracker = self.quorum_tracker(THREE)
        self.missed(quorum_tracker, "b", "c")
        for member in "bc":
            self.roster.accuse(member, 0, (OPERATOR,))
        quorum_tracker.judge()
        for member in "bc":
            self.roster.witness(member, 9)
        quorum_tracker.judge()
        assert_that(quorum_tracker.has_quorum, is_(False))
