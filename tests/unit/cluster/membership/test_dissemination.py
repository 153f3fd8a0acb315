"""Tests for `flip.cluster.membership.dissemination`."""

from __future__ import annotations

import random
from math import ceil, log2

from hamcrest import (
    assert_that,
    contains_inanyorder,
    empty,
    equal_to,
    greater_than,
    has_item,
    has_length,
    less_than_or_equal_to,
)
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.dissemination import RETRANSMISSIONS, Dissemination
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import claims_hash
from flip.cluster.wire.messages import Update, encode
from tests.support.matchers import not_
from tests.support.samples import examples
from tests.unit.cluster.membership.samples import FIVE, record, roster, votes

ROOM = 1000


def dissemination(roster: Roster, room: int = ROOM) -> Dissemination:
    """Return a `Dissemination` for a roster, with a fixed random seed."""
    return Dissemination(roster, room, random.Random(2))


def size(updates: tuple[Update, ...]) -> int:
    """Return the encoded size of updates in bytes."""
    return sum(len(encode(update)) for update in updates)


def members(updates: tuple[Update, ...]) -> list[str]:
    """Return the member IDs of updates, in order."""
    return [update.member for update in updates]


class PendingUpdateTests(SynchronousTestCase):
    """The queue of changes that still have to be sent."""

    def setUp(self) -> None:
        self.roster = roster()
        self.news = dissemination(self.roster)

    def learn(self, *updates: Update) -> None:
        """Merge updates in order."""
        self.roster.merge(updates, "b")

    def next_packet(self, peer: str = "e", *, differs: bool = False) -> list[str]:
        """Return the members that the next packet to `peer` has updates about."""
        return members(self.news.updates(peer, differs=differs))

    def test_no_changes_produce_no_updates(self) -> None:
        assert_that(self.next_packet(), empty())

    @given(st.integers(2, 200))
    def test_retransmissions_are_logarithmic_in_cluster_size(self, count: int) -> None:
        """Each change is sent lambda * log2(n + 1) times in total, to whichever peers."""
        ids = tuple(f"m{n}" for n in range(count))
        news = dissemination(known := roster(ids[0], ids))
        known.merge((Update(ids[-1], record(ids[-1]), b""),), ids[-1])
        sent = sum(bool(news.updates(ids[1 - n % 2], differs=False)) for n in range(200))
        assert_that(sent, equal_to(RETRANSMISSIONS * ceil(log2(count + 1))))

    def test_new_change_resets_the_retransmission_count(self) -> None:
        limit = RETRANSMISSIONS * ceil(log2(len(FIVE) + 1))
        self.learn(Update("b", record("b"), b""))
        first = [self.next_packet() for _ in range(limit - 1)]
        self.learn(Update("b", record("b", version=1), b""))
        again = [self.next_packet() for _ in range(limit + 5)]
        assert_that(first, equal_to([["b"]] * (limit - 1)))
        assert_that(again, equal_to([["b"]] * limit + [[]] * 5))

    def test_newest_change_is_sent_first(self) -> None:
        for id in ("b", "c", "d", "b"):
            self.learn(Update(id, record(id, version=len(self.next_packet())), b""))
        self.learn(Update("b", record("b", version=9), b""))
        assert_that(self.next_packet(), equal_to(["b", "d", "c"]))

    def test_older_changes_wait_when_room_is_short(self) -> None:
        news = dissemination(self.roster, room=len(encode(Update("b", record("b"), b"", 5))))
        for id in ("b", "c", "d"):
            self.learn(Update(id, record(id), b""))
        limit = RETRANSMISSIONS * ceil(log2(len(FIVE) + 1))
        sent = [members(news.updates("e", differs=False)) for _ in range(3 * limit + 1)]
        assert_that(sent, equal_to([["d"]] * limit + [["c"]] * limit + [["b"]] * limit + [[]]))

    def test_oversized_update_is_dropped_from_the_queue(self) -> None:
        """The TCP sync delivers it instead."""
        systems = tuple(f"{n:64}" for n in range(30))
        self.learn(Update("b", record("b", ineligible=systems), b""))
        assert_that(self.next_packet(), empty())
        assert_that(self.news._times_sent, empty())
        assert_that(self.news.about("b"), equal_to(None))

    def test_packet_to_a_suspect_begins_with_the_votes_against_it(self) -> None:
        self.learn(Update("c", record("c"), b""), Update("d", record("d"), b""))
        self.learn(votes("c", 5, "b", "d"), Update("b", record("b"), b""))
        for _ in range(50):
            packet = self.news.updates("c", differs=False)
            assert_that(packet[0], equal_to(Update("c", None, None, 5, ("b", "d"))))
        assert_that(members(packet), equal_to(["c"]))

    def test_refuted_votes_are_not_resent_to_the_member(self) -> None:
        """This also holds when only the incarnation in a packet refuted them."""
        self.learn(votes("d", 5, "b"))
        self.roster.witness("d", 6)
        self.learn(votes("c", 5, "b"), Update("c", record("c", 6), b""))
        for peer in ("c", "d") * 50:
            packet = self.news.updates(peer, differs=False)
            assert_that(members(packet).count(peer), less_than_or_equal_to(1))
        assert_that(packet, empty())


class DifferenceTests(SynchronousTestCase):
    """A peer whose digest differs gets whatever else fits."""

    def setUp(self) -> None:
        self.ids = tuple(f"m{n}" for n in range(100))
        self.roster = roster("m0", self.ids)
        for id in self.ids[:90]:
            self.roster.merge((Update(id, record(id), b""),), id)
        self.news = dissemination(self.roster)
        while self.news.updates("m5", differs=False):
            pass  # until the retransmissions are used up

    def test_own_record_is_sent_first(self) -> None:
        assert_that(self.news.updates("m5", differs=True)[0].member, equal_to("m0"))

    def test_all_known_records_are_sent_eventually(self) -> None:
        sent = set()
        for _ in range(200):
            sent |= set(members(self.news.updates("m5", differs=True)))
        assert_that(sent, equal_to(set(self.ids[:90])))

    def test_small_cluster_is_sent_in_one_packet(self) -> None:
        news = dissemination(known := roster())
        for id in FIVE:
            known.merge((Update(id, record(id), b""),), id)
        assert_that(members(news.updates("b", differs=True)), contains_inanyorder(*FIVE))

    def test_large_cluster_sends_only_recent_changes_first(self) -> None:
        """The peer may lack nothing else."""
        self.roster.merge((votes("m7", record("m7").incarnation, "m3"),), "m3")
        assert_that(members(self.news.updates("m5", differs=True)), equal_to(["m7"]))

    def test_older_records_follow_once_recent_changes_are_sent(self) -> None:
        self.roster.merge((votes("m7", record("m7").incarnation, "m3"),), "m3")
        while "m7" in members(self.news.updates("m6", differs=False)):
            pass
        assert_that(members(self.news.updates("m5", differs=True)), has_length(greater_than(5)))

    def test_agreeing_peer_gets_no_old_records(self) -> None:
        for _ in range(1000):
            packet = self.news.updates("m5", differs=False)
        assert_that(packet, empty())


class SizeTests(SynchronousTestCase):
    """Updates are trimmed to fit a packet."""

    def test_oversized_claims_are_omitted_from_the_update(self) -> None:
        body = random.Random(0).randbytes(ROOM)
        known = roster()
        known.merge((Update("b", own := record("b", claims_hash=claims_hash(body)), body),), "b")
        sent = dissemination(known).about("b")
        assert_that(sent, equal_to(Update("b", own, None, 5)))

    def test_claims_that_fit_when_compressed_arrive_intact(self) -> None:
        body, known, other = bytes(2 * ROOM), roster(), roster()
        known.merge((Update("b", record("b", claims_hash=claims_hash(body)), body),), "b")
        other.merge((dissemination(known).about("b"),), "b")
        assert_that(other["b"].body, equal_to(body))

    def test_claims_that_fit_are_included(self) -> None:
        body = bytes(ROOM // 2)
        known = roster()
        known.merge((Update("b", own := record("b", claims_hash=claims_hash(body)), body),), "b")
        assert_that(dissemination(known).about("b"), equal_to(Update("b", own, body, 5)))

    def test_oversized_vote_set_is_spread_over_packets(self) -> None:
        ids = tuple(f"member number {n}" for n in range(300))
        known = roster(ids[0], ids)
        known.merge((Update(ids[1], record(ids[1]), b""), votes(ids[1], 5, *ids[2:200])), ids[2])
        news = dissemination(known)
        sent: set[str] = set()
        for peer in ids[1:60]:
            for update in news.updates(peer, differs=True):
                if update.member == ids[1]:
                    assert_that(len(update.voters), greater_than(20))
                    sent |= set(update.voters)
        assert_that(sent, equal_to(set(ids[2:200])))

    @examples(60)
    @given(st.data())
    def test_updates_never_exceed_the_available_room(self, data: st.DataObject) -> None:
        room = data.draw(st.integers(150, 600))
        known = roster()
        news = dissemination(known, room)
        for id in data.draw(st.lists(st.sampled_from(FIVE), max_size=10)):
            body = bytes(data.draw(st.integers(0, 2 * room)))
            version = data.draw(st.integers(0, 9))
            own = record(id, version=version, claims_hash=claims_hash(body))
            voters = data.draw(st.lists(st.sampled_from(FIVE)))
            known.merge((Update(id, own, body), votes(id, 5, *voters)), id)
        for peer in FIVE[1:]:
            for differs in (False, True):
                packet = news.updates(peer, differs=differs)
                assert_that(size(packet), less_than_or_equal_to(room))
                suspect = bool(known[peer].votes)
                assert_that(len(members(packet)) - len(set(members(packet))) <= suspect)

    def test_filling_a_packet_examines_few_of_many_members(self) -> None:
        ids = tuple(f"m{n}" for n in range(2000))
        news = dissemination(known := roster(ids[0], ids))
        known.merge((Update(id, record(id), b"") for id in ids), ids[1])
        examined: list[str] = []
        fit = news._fit

        def observed(id: str) -> tuple[Update, int]:
            examined.append(id)
            return fit(id)

        self.patch(news, "_fit", observed)
        assert_that(news.updates(ids[1], differs=True), not_(empty()))
        assert_that(examined, has_length(less_than_or_equal_to(40)))
        assert_that(examined, has_item(ids[-1]))
