"""Tests for `GossipBatcher` in `flip.cluster.membership.dissemination`."""

from __future__ import annotations

import random

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, has_items, has_length

from flip.cluster.membership.dissemination import FANOUT, RELAY_PAUSE, SMALL, GossipBatcher
from flip.cluster.wire.messages import Status, Update
from tests.unit.cluster.membership.samples import FIVE, ClockTestCase, record, roster

MANY = ("a", *(f"n{n}" for n in range(20)))
NO_PEERS: frozenset[str] = frozenset()


class GossipBatcherTests(ClockTestCase):
    """Node a."""

    def push(self, servers: tuple[str, ...]) -> GossipBatcher:
        self.recipients: list[str] = []
        self.roster = roster("a", servers)
        push = GossipBatcher(self.clock, random.Random(1), self.roster, self.recipients.append)
        self.addCleanup(push.stop)
        return push

    def test_small_cluster_pushes_to_all_peers_without_delay(self) -> None:
        self.push(FIVE).soon(NO_PEERS)
        assert_that(self.recipients, empty())
        self.clock.advance(0)
        assert_that(self.recipients, contains_inanyorder("b", "c", "d", "e"))

    def test_large_cluster_pushes_to_affected_and_a_few_random_peers(self) -> None:
        assert_that(len(MANY) - 1 > SMALL, equal_to(True))
        self.push(MANY).soon(frozenset(("n7", "n8")))
        self.clock.advance(0)
        assert_that(self.recipients, has_items("n7", "n8"))
        push = self.push(MANY)
        push.soon(NO_PEERS)
        self.clock.advance(0)
        assert_that(self.recipients, has_length(FANOUT))

    def test_unknown_and_departed_members_get_no_push(self) -> None:
        push = self.push(FIVE)
        self.roster.merge((Update("b", record("b", status=Status.LEFT)),), "b")
        push.soon(frozenset(("x", "b")))
        self.clock.advance(0)
        assert_that(self.recipients, contains_inanyorder("c", "d", "e"))

    def test_changes_in_one_turn_are_pushed_once(self) -> None:
        push = self.push(MANY)
        push.soon(frozenset(("n7",)))
        push.soon(frozenset(("n8",)))
        self.clock.advance(0)
        assert_that(self.recipients, has_items("n7", "n8"))
        assert_that(len(self.recipients) <= FANOUT + 2, equal_to(True))
        self.clock.advance(1)
        assert_that(len(self.recipients) <= FANOUT + 2, equal_to(True))

    def test_relayed_changes_are_batched_for_a_short_pause(self) -> None:
        push = self.push(FIVE)
        push.soon(NO_PEERS, relayed=True)
        self.clock.advance(0)
        assert_that(self.recipients, has_length(4))
        push.soon(NO_PEERS, relayed=True)
        push.soon(NO_PEERS, relayed=True)
        self.clock.advance(RELAY_PAUSE / 2)
        assert_that(self.recipients, has_length(4))
        self.clock.advance(RELAY_PAUSE / 2)
        assert_that(self.recipients, has_length(8))

    def test_own_change_flushes_pending_relayed_changes(self) -> None:
        push = self.push(FIVE)
        push.soon(NO_PEERS)
        self.clock.advance(0)
        push.soon(NO_PEERS, relayed=True)
        push.soon(NO_PEERS)
        self.clock.advance(0)
        assert_that(self.recipients, has_length(8))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_nothing_is_pushed_after_stop(self) -> None:
        push = self.push(FIVE)
        push.soon(NO_PEERS)
        push.stop()
        self.clock.advance(1)
        assert_that(self.recipients, empty())
