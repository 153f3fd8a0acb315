"""Tests for `anti_entropy`: the choice of sync peers, and the rate limits."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to, has_length, is_in

from flip.cluster.membership.anti_entropy import RECHECK, RETEST
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Update
from tests.unit.cluster.membership.anti_entropy_case import (
    INTERVAL,
    AntiEntropyTestCase,
)
from tests.unit.cluster.membership.samples import record, roster, with_claims


class LargeClusterTests(AntiEntropyTestCase):
    """The initial sync of a node among twenty."""

    servers = tuple("abcdefghijklmnopqrst")

    def test_matching_digests_need_no_exchange(self):
        """Each matching digest leads to probes of further peers, until a quorum agrees."""
        self.gain_quorum()
        self.digests.agreeing.update(self.roster.others)
        self.probed.append("b")
        for peer in self.probed:  # grows with each ack
            self.anti_entropy.acked(peer)
        self.quorum_tracker.judge()
        assert_that((self.begun, self.quorum_tracker.ready), equal_to(([], True)))

    def test_differing_digests_start_one_exchange(self):
        self.gain_quorum()
        for peer in self.roster.others:
            self.anti_entropy.acked(peer)
        self.anti_entropy.start_due()
        assert_that((len(self.begun), self.probed), equal_to((1, [])))

    def test_running_exchange_postpones_the_next(self):
        self.gain_quorum()
        self.anti_entropy.start_due()
        self.exchanges.busy = True
        self.clock.advance(INTERVAL / 2)
        self.anti_entropy.start_due()
        assert_that(self.begun, has_length(1))
        self.clock.advance(INTERVAL / 2)
        self.anti_entropy.start_due()
        assert_that(self.begun, has_length(2))

    def test_lag_postpones_the_next_exchange(self):
        self.gain_quorum()
        self.anti_entropy.start_due()
        self.health.late(1.0)
        self.anti_entropy.start_due()
        assert_that(self.begun, has_length(1))
        self.clock.advance(self.health.backoff)
        self.anti_entropy.start_due()
        assert_that(self.begun, has_length(2))


class AntiEntropyTests(AntiEntropyTestCase):
    """Node a among five."""

    def test_equal_digests_count_as_a_sync(self) -> None:
        self.gain_quorum()
        self.digests.agreeing.update("bc")
        self.anti_entropy.acked("b")
        self.anti_entropy.acked("c")
        self.quorum_tracker.judge()
        assert_that((self.begun, self.quorum_tracker.ready), equal_to(([], True)))

    def test_failed_sync_is_retried_while_the_peer_is_reachable(self) -> None:
        self.gain_quorum()
        self.exchanges.errors.add("b")
        for _ in range(6):
            self.anti_entropy.start_due()
            self.clock.advance(RECHECK / 2)
        assert_that(self.begun, equal_to(["b", "b", "b"]))
        self.quorum_tracker.missed("b", 0.0)
        self.clock.advance(RECHECK)
        self.anti_entropy.start_due()
        assert_that(len(self.begun), equal_to(3))

    def test_starting_node_syncs_with_each_responding_peer_once_per_interval(self) -> None:
        self.gain_quorum()
        for peer in "bcbc":
            self.anti_entropy.acked(peer)
        assert_that(self.begun, equal_to(["b", "c"]))
        self.quorum_tracker.synced("b")
        self.clock.advance(INTERVAL)
        self.anti_entropy.acked("b")
        self.anti_entropy.acked("c")
        assert_that(self.begun, equal_to(["b", "c", "c"]))

    def test_ready_node_tolerates_a_difference_for_two_intervals(self) -> None:
        self.gain_quorum()
        for peer in "bc":
            self.quorum_tracker.synced(peer)
        self.quorum_tracker.judge()
        self.digests.differing["b"] = self.clock.seconds()
        self.anti_entropy.acked("b")
        self.anti_entropy.start_due()
        self.clock.advance(2 * INTERVAL - 0.1)
        self.quorum_tracker.acked("b", self.clock.seconds())
        self.anti_entropy.start_due()
        assert_that(self.begun, empty())
        self.clock.advance(0.1)
        self.quorum_tracker.acked("b", self.clock.seconds())
        self.anti_entropy.start_due()
        assert_that(self.begun, equal_to(["b"]))

    def test_stale_difference_starts_no_sync(self) -> None:
        """In a large cluster a peer's last packet may be old, and the peer may agree by now."""
        self.gain_quorum()
        for peer in "bc":
            self.quorum_tracker.synced(peer)
        self.quorum_tracker.judge()
        self.digests.differing["b"] = self.clock.seconds()
        self.quorum_tracker.acked("b", self.clock.seconds())
        self.clock.advance(60 * INTERVAL)
        self.anti_entropy.start_due()
        assert_that(self.begun, empty())

    def test_unreachable_peer_is_not_synced(self) -> None:
        self.gain_quorum()
        self.quorum_tracker.missed("b", self.clock.seconds())
        self.digests.differing["b"] = 0.0
        self.anti_entropy.start_due()
        assert_that(self.begun, empty())

    def test_peer_without_tcp_does_not_starve_the_others(self) -> None:
        self.gain_quorum()
        self.digests.differing = {"b": 1.0, "c": 2.0, "d": 3.0}
        for _ in range(4):
            self.anti_entropy.start_due()
        assert_that(self.begun, equal_to(["b", "c", "d"]))
        self.clock.advance(INTERVAL)
        self.anti_entropy.start_due()
        assert_that(self.begun, equal_to(["b", "c", "d", "b"]))

    def test_isolated_node_tries_one_peer_per_interval(self) -> None:
        for _ in range(10):
            self.anti_entropy.start_due()
        assert_that(self.begun, has_length(1))
        self.clock.advance(INTERVAL)
        self.anti_entropy.start_due()
        assert_that(self.begun, has_length(2))

    def test_single_node_starts_no_sync(self) -> None:
        """A single node that is leaving has no quorum, but no peer to try either."""
        self.anti_entropy = self.build(roster("a", ("a",)))
        self.anti_entropy.start_due()
        assert_that(self.begun, empty())

    def test_missing_claims_are_fetched_from_the_sender_of_the_record(self) -> None:
        self.gain_quorum()
        update = with_claims("b", {"ip": {"one": Phase.HELD}})
        self.roster.merge((Update("b", update.record),), "c")
        self.anti_entropy.fetch(self.roster["b"], "c")
        assert_that(self.begun, equal_to(["c"]))

    def test_unobtainable_claims_are_requested_once_per_interval(self) -> None:
        self.gain_quorum()
        self.roster.merge((Update("b", record("b", claims_hash=b"whatever")),), "c")
        self.anti_entropy.fetch(self.roster["b"], "c")
        for _ in range(100):
            self.anti_entropy.start_due()
        assert_that(self.begun, equal_to(["c"]))
        self.clock.advance(INTERVAL)
        self.anti_entropy.start_due()
        assert_that(self.begun, equal_to(["c", "b"]))

    def test_claims_of_a_down_member_are_not_fetched_until_it_returns(self) -> None:
        self.gain_quorum()
        self.roster.merge((Update("b", record("b", claims_hash=b"whatever")),), "c")
        self.roster.accuse("b", 5, ("a", "c", "d"))
        self.anti_entropy.start_due()
        assert_that(self.begun, empty())
        self.roster.witness("b", 6)
        self.anti_entropy.start_due()
        assert_that(self.begun, equal_to(["b"]))

    def test_claims_of_each_new_record_are_fetched_immediately(self) -> None:
        self.gain_quorum()
        for version in range(3):
            update = Update("b", record("b", 5, version, claims_hash=b"%d" % version))
            self.roster.merge((update,), "b")
            self.anti_entropy.fetch(self.roster["b"], "b")
        assert_that(self.begun, equal_to(["b", "b", "b"]))

    def test_claims_of_an_unreachable_member_are_fetched_from_another_peer(self) -> None:
        self.gain_quorum()
        self.quorum_tracker.missed("b", self.clock.seconds())
        self.roster.merge((Update("b", record("b", claims_hash=b"whatever")),), "c")
        self.anti_entropy.start_due()
        assert_that(self.begun, has_length(1))
        assert_that(self.begun[0], is_in("cde"))

    def test_other_peers_are_asked_in_turn_if_tcp_does_not_reach_the_members(self) -> None:
        self.gain_quorum()
        self.exchanges.errors.update("bc")
        for id in "bc":
            self.roster.merge((Update(id, record(id, claims_hash=b"whatever")),), id)
        for _ in range(4):
            for id in "bc":
                self.anti_entropy.fetch(self.roster[id], id)
            self.clock.advance(INTERVAL)
        assert_that(self.begun, equal_to([*"bc", *"cbc", *"dbc", *"ebc"]))

    def test_own_claims_are_never_fetched(self) -> None:
        self.gain_quorum()
        self.roster.merge((Update("a", record("a", claims_hash=b"whatever")),), "c")
        self.anti_entropy.start_due()
        assert_that(self.begun, empty())


class TcpTestTests(AntiEntropyTestCase):
    """The exchanges with which a ready node tests TCP."""

    def become_ready(self):
        self.gain_quorum()
        for peer in self.roster.others:
            self.quorum_tracker.synced(peer)
        self.quorum_tracker.judge()

    def hear(self, peer, **fields):
        self.roster.merge([with_claims(peer, {}, **fields)], peer)

    def exchanges_after(self, seconds):
        self.begun.clear()
        self.clock.advance(seconds)
        self.anti_entropy.start_due()
        return self.begun

    def test_each_run_of_a_peer_is_tested_once(self):
        self.become_ready()
        self.hear("b")
        assert_that(self.exchanges_after(0), equal_to(["b"]))
        self.hear("b", incarnation=6)
        assert_that(self.exchanges_after(INTERVAL), empty())
        self.hear("b", incarnation=7, boot=2)
        assert_that(self.exchanges_after(INTERVAL), equal_to(["b"]))

    def test_exchange_of_the_initial_sync_counts_as_the_test(self):
        self.hear("b")
        self.hear("c")
        self.gain_quorum()
        self.anti_entropy.acked("b")
        assert_that(self.exchanges_after(INTERVAL), empty())
        self.become_ready()
        assert_that(self.exchanges_after(INTERVAL), equal_to(["c"]))

    def test_all_peers_are_tested_periodically(self):
        self.become_ready()
        for _ in range(2):
            assert_that(self.exchanges_after(RETEST - 1), empty())
            assert_that(self.exchanges_after(1), equal_to(list("bcde")))

    def test_unreachable_peer_is_tested_on_its_return(self):
        self.become_ready()
        self.quorum_tracker.missed("b", self.clock.seconds())
        assert_that(self.exchanges_after(RETEST), equal_to(list("cde")))
        self.quorum_tracker.acked("b", self.clock.seconds())
        assert_that(self.exchanges_after(INTERVAL), equal_to(["b"]))

    def test_large_cluster_tests_only_one_peer_per_period(self):
        self.anti_entropy = self.build(roster(servers=LargeClusterTests.servers))
        self.become_ready()
        self.hear("b")
        assert_that(self.exchanges_after(0), empty())
        assert_that(self.exchanges_after(RETEST), has_length(1))
