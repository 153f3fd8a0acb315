"""Tests for `roster`: the merge is a join, and member states derive from it."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_exactly, empty, equal_to, has_properties, is_, none
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.member import Change, State, supersedes, voter_names
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import Phase, claims_hash, data_digest, encode_claims
from flip.cluster.wire.messages import Record, Status, Update
from flip.config.quorum import OPERATOR, WITNESS
from tests.support.samples import examples
from tests.unit.cluster.membership.samples import (
    FIVE,
    record,
    record_changes,
    roster,
    votes,
    with_claims,
)

UNKNOWN_IDS = ("x", "y")
CLAIMS: tuple[Any, ...] = ({}, {"ip": {"one": Phase.HELD}}, {"ip": {"two": Phase.TAKING}})
OLD_DATA = {"ip": ("zero", "one")}
DATA: tuple[dict[str, tuple[str, str]], ...] = ({}, OLD_DATA)


@st.composite
def records(draw: st.DrawFn, member: str) -> tuple[Record, bytes]:
    """Draw from few stamps and contents, so that ties are common."""
    body = encode_claims(draw(st.sampled_from(CLAIMS)), draw(st.sampled_from(DATA)))
    return (
        record(
            member,
            draw(st.integers(0, 4)),
            draw(st.integers(0, 2)),
            status=draw(st.sampled_from((Status.ACTIVE, Status.LEFT))),
            boot=draw(st.integers(0, 1)),
            claims_hash=claims_hash(body),
        ),
        body,
    )


@st.composite
def updates(draw: st.DrawFn) -> Update:
    member = draw(st.sampled_from(("a", "b", "x")))
    written, body = draw(st.one_of(st.just((None, None)), records(member)))
    return Update(
        member,
        written,
        draw(st.sampled_from((body, None, b"nonsense"))),
        draw(st.integers(0, 5)),
        tuple(
            draw(st.lists(st.sampled_from((*FIVE, *UNKNOWN_IDS, WITNESS, OPERATOR)), max_size=3))
        ),
    )


def known(view: Roster) -> dict[str, object]:
    """Return a roster's state, except for claims, which may arrive later."""
    return {
        member.id: (
            member.record,
            member.accused,
            member.voters,
            member.incarnation,
            member.votes,
            view.state(member.id),
        )
        for member in view
    }


class TieTests(SynchronousTestCase):
    """Two records with one stamp: two processes with one id, or a restored disk (M2)."""

    def test_same_record_wins_in_either_order(self) -> None:
        one, two = Update("b", record("b", boot=1)), Update("b", record("b", boot=2))
        forth, back = roster(), roster()
        forth.merge((one, two), "c")
        back.merge((two, one), "c")
        assert_that(known(forth), equal_to(known(back)))


class MergeLawTests(SynchronousTestCase):
    """Any order, grouping and repetition of any updates ends in the same state."""

    @examples(300)
    @given(st.lists(updates(), max_size=8), st.randoms(use_true_random=False))
    def test_merge_is_unaffected_by_order_duplicates_and_relaying(
        self, items: list[Update], rng: Any
    ) -> None:
        plain, shuffled, relayed, relay = roster(), roster(), roster(), roster("c")
        for update in items:
            plain.merge((update,), "b")
        others = items + rng.choices(items, k=3) if items else []
        rng.shuffle(others)
        shuffled.merge(others, "d")
        half = rng.randrange(len(others) + 1)
        relay.merge(others[half:], "b")
        relayed.merge(others[:half], "b")
        relayed.merge([member.update for member in relay], "c")
        for view in (shuffled, relayed):
            assert_that(known(view), equal_to(known(plain)))
            assert_that(view.digest, equal_to(plain.digest))

    @examples(200)
    @given(
        st.lists(st.one_of(updates(), st.tuples(st.sampled_from("bc"), st.integers(0, 6)))),
        st.randoms(use_true_random=False),
    )
    def test_packet_incarnations_commute_with_updates(self, items: list[Any], rng: Any) -> None:
        plain, shuffled = roster(), roster()
        for view in (plain, shuffled):
            for item in items:
                if isinstance(item, Update):
                    view.merge((item,), "d")
                else:
                    view.witness(*item)
            rng.shuffle(items)
        assert_that(known(shuffled), equal_to(known(plain)))

    @examples(200)
    @given(st.lists(updates(), max_size=4), st.lists(updates(), max_size=4))
    def test_digests_are_equal_exactly_when_records_and_votes_are(
        self, mine: list[Update], yours: list[Update]
    ) -> None:
        one, other = roster(), roster("b")
        one.merge(mine, "c")
        other.merge(yours, "c")
        same = all(
            (here.record, here.accused, here.voters) == (there.record, there.accused, there.voters)
            for here, there in zip(one, other, strict=True)
        )
        assert_that(one.digest == other.digest, is_(same))

    @examples(100)
    @given(st.lists(updates(), max_size=8))
    def test_merging_known_updates_changes_nothing(self, items: list[Update]) -> None:
        view = roster()
        view.merge(items, "b")
        before, changes = known(view), record_changes(view)
        view.merge(tuple(member.update for member in view), "b")
        assert_that(known(view), equal_to(before))
        assert_that(changes, empty())


class SupersedesTests(SynchronousTestCase):
    """The order of all records of one member."""

    def test_records_are_ordered_by_incarnation_then_version_then_bytes(self) -> None:
        old = record("b", 5, 5)
        for new, expected in (
            (record("b", 5, 5), False),
            (record("b", 5, 6), True),
            (record("b", 5, 4), False),
            (record("b", 6, 0), True),
            (record("b", 4, 9), False),
            (record("b", 5, 5, status=Status.LEFT), True),
            (record("b", 5, 5, status=Status.JOINING), False),
            (record("b", 5, 5, boot=2), True),
            (record("b", 5, 5, boot=0), False),
            (record("b", 4, 9, status=Status.LEFT), False),
        ):
            assert_that(supersedes(new, old), is_(expected), str(new))
            assert_that(supersedes(old, new), is_(not expected and new != old), str(new))

    def test_any_record_supersedes_none(self) -> None:
        assert_that(supersedes(record("b", 0, 0), None), is_(True))


class VoteTests(SynchronousTestCase):
    """Votes accuse one incarnation, and a quorum of them makes a member down."""

    def test_votes_make_a_member_probably_down_and_a_quorum_down(self) -> None:
        view = roster()
        view.merge((Update("b", record("b", 5)),), "b")
        assert_that(view.state("b"), is_(State.ALIVE))
        view.accuse("b", 5, ("a", "c"))
        assert_that(view.state("b"), is_(State.PROBABLY_DOWN))
        view.accuse("b", 5, ("d",))
        assert_that((view.state("b"), view.present("b")), equal_to((State.DOWN, False)))

    def test_down_or_departed_member_is_absent_until_it_returns(self) -> None:
        view = roster()
        view.merge((Update("b", record("b", 5), None, 5, ("a", "c", "d")),), "c")
        view.merge((Update("c", record("c", 5, status=Status.LEFT)),), "c")
        assert_that((view.absent, view.left), equal_to(({"b", "c"}, {"c"})))
        view.witness("b", 6)
        view.merge((Update("c", record("c", 6)),), "c")
        assert_that((view.absent, view.present("b")), equal_to((set(), True)))

    def test_voters_in_an_update_stay_sorted(self) -> None:
        ids = tuple(f"n{number:02}" for number in range(40))
        view = roster("n00", ids)
        for voters in (ids[20:], ids[5:25], ids[1:30], ids[1:2]):
            view.accuse("n03", 5, voters)
            assert_that(view["n03"].update.voters, equal_to(tuple(sorted(view["n03"].voters))))
        assert_that(view["n03"].voters, equal_to(set(ids[1:]) - {"n03"}))

    def test_unseen_member_can_be_voted_down_until_its_first_record(self) -> None:
        view = roster()
        view.accuse("b", 0, ("a", "c", "d"))
        assert_that(view.state("b"), is_(State.DOWN))
        view.merge((Update("b", record("b", 5)),), "b")
        assert_that(view.state("b"), is_(State.ALIVE))

    def test_vote_sets_the_incarnation_of_an_unseen_member(self) -> None:
        view = roster()
        view.accuse("b", 0, ("a", "d"))
        view.merge((votes("b", 7, "c"),), "c")
        assert_that((view.state("b"), view["b"].incarnation), equal_to((State.PROBABLY_DOWN, 7)))
        view.accuse("b", view["b"].incarnation, ("a", "d"))
        assert_that(view.state("b"), is_(State.DOWN))
        view.witness("b", 8)
        assert_that(view.state("b"), is_(State.ALIVE))

    def test_packet_incarnation_outdates_a_record_even_after_an_equal_vote(self) -> None:
        view = roster()
        view.merge((votes("b", 7, "c"),), "c")
        view.witness("b", 7)
        view.merge((Update("b", record("b", 6)),), "c")
        assert_that((view["b"].outdated, view["b"].incarnation), equal_to((True, 7)))

    def test_votes_against_an_earlier_incarnation_are_ignored(self) -> None:
        view = roster()
        view.merge((Update("b", record("b", 6)),), "b")
        view.accuse("b", 5, ("a", "c", "d"))
        assert_that(view["b"].voters, empty())

    def test_votes_count_before_the_record_of_their_incarnation_arrives(self) -> None:
        """Rule M1."""
        view = roster()
        view.merge((Update("b", record("b", 5), None, 5, ("a", "d")),), "b")
        view.merge((votes("b", 6, "c"),), "c")
        assert_that((view.state("b"), view["b"].incarnation), equal_to((State.PROBABLY_DOWN, 6)))
        view.accuse("b", view["b"].incarnation, ("a", "d"))
        assert_that(view.state("b"), is_(State.DOWN))
        view.merge((Update("b", record("b", 6)),), "c")
        assert_that(view.state("b"), is_(State.DOWN))
        view.merge((Update("b", record("b", 7)),), "c")
        assert_that(view.state("b"), is_(State.ALIVE))

    def test_vote_against_a_later_run_ends_the_left_state(self) -> None:
        view = roster()
        view.merge((Update("b", record("b", 5, status=Status.LEFT)),), "b")
        view.accuse("b", 5, ("a",))
        assert_that(view.state("b"), is_(State.LEFT))
        view.merge((votes("b", 6, "c"),), "c")
        assert_that((view.state("b"), view.left), equal_to((State.PROBABLY_DOWN, set())))

    def test_votes_by_unknown_members_or_the_suspect_are_ignored(self) -> None:
        view = roster(quorum=1)
        view.merge((votes("b", 0, "b", "x", "y"), votes("x", 0, "a")), "c")
        assert_that(view.state("b"), is_(State.ALIVE))
        assert_that("x" in view, is_(False))

    def test_ignored_votes_do_not_displace_valid_ones(self) -> None:
        view = roster()
        view.accuse("b", 5, ("a",))
        view.merge((votes("b", 9, "x"), votes("b", 9)), "c")
        assert_that((view["b"].accused, view["b"].voters), equal_to((5, frozenset("a"))))

    def test_same_voter_against_a_new_incarnation_is_a_new_vote(self) -> None:
        view = roster()
        changes = record_changes(view)
        view.merge((Update("b", record("b", 5), None, 5, ("c",)),), "c")
        view.merge((Update("b", record("b", 6), None, 6, ("c",)),), "c")
        assert_that([change.new_votes for change in changes], equal_to([frozenset("c")] * 2))

    def test_witness_counts_once_and_only_in_a_tie(self) -> None:
        view = roster("a", ("a", "b", "c", "d"))
        view.merge((Update("b", record("b", 5), None, 5, ("a", WITNESS)),), "a")
        view.merge((votes("b", 5, "c", WITNESS),), "c")
        assert_that(view.state("b"), equal_to(State.DOWN))
        assert_that(view["b"].votes, equal_to({"a", "c", WITNESS}))
        view.accuse("d", 0, ("a", WITNESS))
        assert_that(view.state("d"), equal_to(State.PROBABLY_DOWN))

    def test_operator_vote_is_a_quorum_until_the_next_incarnation(self) -> None:
        view = roster()
        view.accuse("b", 0, (OPERATOR,))
        assert_that((view.state("b"), view.confirmed), equal_to((State.DOWN, {"b"})))
        view.witness("b", 7)
        assert_that((view.state("b"), view.confirmed), equal_to((State.ALIVE, set())))

    def test_operator_vote_against_this_node_declares_it_down(self) -> None:
        view = roster()
        view.merge((Update("a", record("a", 5)), votes("a", 5, OPERATOR)), "b")
        assert_that(view.voted_down_incarnation, equal_to(5))

    def test_operator_and_witness_are_described_in_words(self) -> None:
        named = voter_names(("flip1", OPERATOR, WITNESS))
        assert_that(named, equal_to(["an operator", "the witness", "flip1"]))

    def test_node_learns_once_that_a_refuted_incarnation_was_voted_down(self) -> None:
        view = roster()
        view.merge((Update("a", record("a", 5)),), "a")
        view.accuse("a", 5, ("b",))
        view.merge((Update("a", record("a", 6)),), "a")
        items: list[int] = []
        view.on_voted_down(lambda: items.append(view.voted_down_incarnation))
        assert_that(view.voted_down_incarnation, equal_to(0))
        view.accuse("a", 5, ("b", "c", "d"))
        assert_that((view.voted_down_incarnation, view.state("a")), equal_to((5, State.ALIVE)))
        view.accuse("a", 5, ("b", "c", "d"))
        assert_that(items, equal_to([5]))


class PacketIncarnationTests(SynchronousTestCase):
    """The incarnation in a packet counts before the record that belongs to it (M3)."""

    def test_higher_incarnation_revives_a_down_member(self) -> None:
        view = roster()
        view.merge((Update("b", record("b", 5), None, 5, ("a", "c", "d")),), "c")
        changes = record_changes(view)
        view.witness("b", 6)
        assert_that(view.state("b"), is_(State.ALIVE))
        assert_that(
            changes,
            contains_exactly(
                has_properties(member="b", state_before=State.DOWN, state=State.ALIVE, source="b")
            ),
        )

    def test_higher_incarnation_ends_the_left_state(self) -> None:
        view = roster()
        view.merge((Update("b", record("b", 5, status=Status.LEFT)),), "b")
        assert_that(view.state("b"), is_(State.LEFT))
        view.witness("b", 5)
        assert_that(view.state("b"), is_(State.LEFT))
        view.witness("b", 6)
        assert_that(view.state("b"), is_(State.ALIVE))

    def test_claims_of_a_new_incarnation_are_unknown_until_its_record_arrives(self) -> None:
        view = roster()
        held = {"ip": {"one": Phase.HELD}}
        view.merge((with_claims("b", held),), "b")
        view.witness("b", 6)
        view.merge((with_claims("b", held),), "c")
        assert_that(view["b"].claims, none())
        earlier = view["b"].record
        assert earlier is not None
        view.merge((Update("b", record("b", 6, claims_hash=earlier.claims_hash)),), "b")
        assert_that(view["b"].claims, equal_to(held))

    def test_equal_or_lower_incarnation_changes_nothing(self) -> None:
        view = roster()
        view.merge((Update("b", record("b", 5)),), "b")
        changes = record_changes(view)
        view.witness("b", 5)
        view.witness("b", 4)
        assert_that(changes, empty())


class LeftTests(SynchronousTestCase):
    """Members that have left."""

    def test_departed_member_cannot_be_voted_down(self) -> None:
        view = roster()
        view.merge((Update("b", record("b", 5, status=Status.LEFT)),), "b")
        view.accuse("b", 5, ("a", "c", "d"))
        assert_that(view.state("b"), is_(State.LEFT))

    def test_leave_record_after_the_return_is_ignored(self) -> None:
        view = roster()
        view.merge((Update("b", record("b", 6)),), "b")
        view.merge((Update("b", record("b", 5, 9, status=Status.LEFT)),), "c")
        assert_that(view.state("b"), is_(State.ALIVE))


class ClaimTests(SynchronousTestCase):
    """A member's claims, as far as this node knows them."""

    def setUp(self) -> None:
        super().setUp()
        self.view = roster()
        self.held: Any = {"ip": {"one": Phase.HELD}}

    def test_record_without_claims_needs_no_body(self) -> None:
        self.view.merge((Update("b", record("b")),), "b")
        assert_that(self.view["b"].claims, equal_to({}))

    def test_claims_are_unknown_until_their_body_arrives(self) -> None:
        update = with_claims("b", self.held)
        self.view.merge((Update("b", update.record),), "b")
        assert_that(self.view["b"].claims, none())
        digest = self.view.digest
        self.view.merge((update,), "c")
        assert_that((self.view["b"].claims, self.view.digest), equal_to((self.held, digest)))

    def test_body_of_another_record_version_is_ignored(self) -> None:
        stale = with_claims("b", self.held)
        fresh = with_claims("b", {"ip": {"two": Phase.HELD}}, version=1)
        self.view.merge((Update("b", fresh.record), stale), "c")
        assert_that(self.view["b"].claims, none())

    def test_claims_over_an_unknown_data_list_are_read_when_it_arrives(self) -> None:
        self.view.merge((with_claims("b", self.held, OLD_DATA),), "b")
        digest = data_digest(OLD_DATA["ip"])
        assert_that((self.view["b"].claims, self.view.missing_lists), equal_to((None, {digest})))
        changes = record_changes(self.view)
        self.view.read_claims(self.view.take_lists({digest: OLD_DATA["ip"], b"unasked": ("z",)}))
        assert_that((self.view["b"].claims, self.view.missing_lists), equal_to((self.held, set())))
        assert_that([change.claims for change in changes], equal_to([self.held]))
        assert_that(b"unasked" in self.view.lists, is_(False))

    def test_data_list_with_the_wrong_digest_is_ignored(self) -> None:
        self.view.merge((with_claims("b", self.held, OLD_DATA),), "b")
        digest = data_digest(OLD_DATA["ip"])
        self.view.read_claims(self.view.take_lists({digest: ("two", "one")}))
        assert_that((self.view["b"].claims, self.view.missing_lists), equal_to((None, {digest})))

    def test_list_is_no_longer_missing_once_its_claims_are_replaced(self) -> None:
        self.view.merge((with_claims("b", self.held, OLD_DATA),), "b")
        self.view.merge((with_claims("b", self.held, version=1),), "b")
        assert_that((self.view["b"].claims, self.view.missing_lists), equal_to((self.held, set())))

    def test_malformed_claims_are_unknown_and_request_no_list(self) -> None:
        body = b"\xc1nonsense"
        self.view.merge((Update("b", record("b", claims_hash=claims_hash(body)), body),), "b")
        assert_that((self.view["b"].claims, self.view.missing_lists), equal_to((None, set())))


class ObserverTests(SynchronousTestCase):
    """Observers are notified of every change exactly once, in order."""

    def test_changes_made_by_an_observer_are_delivered_in_order(self) -> None:
        view = roster()
        first: list[tuple[str, int]] = []
        second: list[tuple[str, int]] = []

        def refute(change: Change) -> None:
            first.append((change.member, change.record.incarnation if change.record else 0))
            if change.member == "b" and change.record and change.record.incarnation == 5:
                view.merge((Update("b", record("b", 6)), Update("c", record("c", 5))), "a")

        view.subscribe(refute)
        view.subscribe(
            lambda change: (
                second.append((change.member, change.record.incarnation)) if change.record else None
            )
        )
        view.merge((Update("b", record("b", 5)), Update("d", record("d", 5))), "b")
        assert_that(first, equal_to([("b", 5), ("d", 5), ("b", 6), ("c", 5)]))
        assert_that(second, equal_to(first))

    def test_change_carries_the_old_and_new_values(self) -> None:
        view = roster()
        changes = record_changes(view)
        old, new = with_claims("b", {"ip": {"one": Phase.HELD}}), with_claims("b", {}, version=1)
        view.merge((old,), "b")
        view.merge((new,), "c")
        assert_that(
            changes[1],
            has_properties(
                record_before=old.record,
                record=new.record,
                claims_before={"ip": {"one": Phase.HELD}},
                claims={},
                source="c",
            ),
        )

    def test_observer_exception_is_logged_and_does_not_affect_others(self) -> None:
        view = roster()
        changes: list[Change] = []
        view.subscribe(lambda change: 1 / 0)
        view.subscribe(changes.append)
        view.merge((Update("b", record("b")), Update("c", record("c"))), "b")
        assert_that([change.member for change in changes], equal_to(["b", "c"]))
        assert_that(len(self.flushLoggedErrors(ZeroDivisionError)), equal_to(2))

    def test_exception_in_an_on_buried_observer_does_not_affect_others(self) -> None:
        view = roster()
        items: list[object] = []
        view.on_voted_down(lambda: 1 / 0)
        view.on_voted_down(lambda: items.append("buried"))
        view.subscribe(lambda change: items.append(change.member))
        view.accuse("a", 1, ("b", "c", "d"))
        assert_that(items, equal_to(["buried", "a"]))
        assert_that(len(self.flushLoggedErrors(ZeroDivisionError)), equal_to(1))
