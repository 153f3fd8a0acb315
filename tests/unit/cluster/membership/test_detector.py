"""Tests for `flip.cluster.membership.detector`: the probe schedule, and failure votes."""

from __future__ import annotations

import random
from collections import Counter
from types import SimpleNamespace

from hamcrest import (
    assert_that,
    contains_inanyorder,
    empty,
    equal_to,
    greater_than,
    has_length,
    is_,
    less_than,
    less_than_or_equal_to,
)

from flip.cluster.membership.detector import Detector
from flip.cluster.membership.health import WORST, LocalHealth
from flip.cluster.membership.member import State
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.wire.messages import Status, Update
from flip.config.quorum import WITNESS
from tests.support.matchers import is_not
from tests.unit.cluster.membership.detector_case import (
    INTERVAL,
    LATENCY,
    TIMEOUT,
    DetectorTestCase,
    Network,
)
from tests.unit.cluster.membership.samples import record, roster, votes


class OverdueTests(DetectorTestCase):
    def test_one_slow_ack_does_not_delay_later_alerts(self):
        """A peer that is starting may ack slowly."""
        self.prepare()
        self.quorum_tracker.acked("b", self.clock.seconds() - 0.5)
        self.detector.start()
        self.run_for(0.5)
        self.network.dead.add("b")
        self.seconds_until(lambda: "b" in self.detector._probes, 3)
        self.run_for(0.05)
        assert_that({target for _, target in self.network.requests}, equal_to({"b"}))


class RotationTests(DetectorTestCase):
    """Each member once per round, in a new order every round."""

    def rounds(self, count: int, members: int) -> list[list[str]]:
        self.run_for(count * members / 3 * INTERVAL + 2, 0.05)
        pings = self.network.pings
        return [pings[at * members : (at + 1) * members] for at in range(count)]

    def test_each_round_probes_every_member_once_in_a_new_order(self) -> None:
        others = tuple(f"n{n}" for n in range(10))
        self.start(("a", *others))
        rounds = self.rounds(12, 10)
        for members in rounds:
            assert_that(members, contains_inanyorder(*others))
        assert_that({tuple(members) for members in rounds}, has_length(greater_than(6)))

    def test_step_probes_distinct_members_across_round_boundaries(self) -> None:
        self.start(("a", "b", "c", "d", "e"))
        for _ in range(20):
            self.network.pings.clear()
            self.run_for(INTERVAL, 0.05)
            assert_that(self.network.pings, has_length(3))
            assert_that(set(self.network.pings), has_length(3))

    def test_member_is_probed_again_within_two_rounds(self) -> None:
        others = tuple(f"n{n}" for n in range(20))
        self.start(("a", *others), per_interval=1)
        self.run_for(200, 0.1)
        last: dict[str, int] = {}
        gaps = []
        for at, member in enumerate(self.network.pings):
            if member in last:
                gaps.append(at - last[member])
            last[member] = at
        assert_that(max(gaps), less_than_or_equal_to(2 * len(others) - 1))

    def test_small_cluster_probes_every_member_once_per_step(self) -> None:
        self.start(("a", "b", "c"))
        self.run_for(3 * INTERVAL, 0.05)
        assert_that(Counter(self.network.pings), equal_to({"b": 3, "c": 3}))

    def test_departed_member_is_not_probed_until_it_returns(self) -> None:
        self.start()
        self.roster.merge((Update("b", record("b", 5, 1, status=Status.LEFT)),), "b")
        self.run_for(5, 0.05)
        assert_that("b" in self.network.pings, is_(False))
        self.roster.merge((Update("b", record("b", 6)),), "b")
        self.run_for(5, 0.05)
        assert_that("b" in self.network.pings, is_(True))

    def test_last_remaining_node_sends_no_probes(self) -> None:
        self.start()
        gone = [Update(id, record(id, 5, 1, status=Status.LEFT)) for id in "bcde"]
        self.roster.merge(gone, "b")
        self.run_for(3, 0.05)
        assert_that(self.network.pings, empty())

    def test_down_member_is_still_probed(self) -> None:
        """Otherwise a partition would never heal."""
        self.start()
        self.network.dead.add("b")
        self.roster.accuse("b", 5, ("c", "d", "e"))
        self.run_for(10, 0.05)
        self.network.pings.clear()
        self.network.dead.clear()
        self.run_for(5, 0.05)
        assert_that(
            (self.quorum_tracker.reachable["b"], "b" in self.network.pings), equal_to((True, True))
        )

    def test_exception_in_a_step_does_not_stop_probing(self) -> None:
        detector = self.prepare()
        self.patch(detector, "_judged", lambda: 1 / 0)
        detector.start()
        self.run_for(3 * INTERVAL + 0.5, 0.05)
        assert_that(len(self.network.pings), greater_than(3 + 2 * 3))
        assert_that(self.errors(ZeroDivisionError), is_not(empty()))

    def test_all_members_are_probed_at_start(self) -> None:
        self.prepare().start()
        assert_that(self.network.pings, contains_inanyorder("b", "c", "d", "e"))

    def test_stopped_detector_sends_no_probes(self) -> None:
        detector = self.start()
        self.network.dead.add("b")
        self.run_for(2)
        detector.stop()
        self.network.pings.clear()
        self.roster.merge((votes("c", 5, "d"), Update("b", record("b", 6))), "d")
        detector.heard_from("b")
        detector.probe_soon("bc")
        self.run_for(3)
        assert_that(self.network.pings, empty())
        assert_that(self.clock.getDelayedCalls(), empty())


class VoteTests(DetectorTestCase):
    """A node votes only on its own recent evidence."""

    def test_missed_probe_causes_a_vote_after_the_timeout(self) -> None:
        self.start()
        self.network.dead.add("b")
        self.detector.probe_soon("b")
        self.run_for(TIMEOUT - 0.05)
        assert_that(self.voters("b"), empty())
        self.run_for(0.1)
        assert_that(self.voters("b"), equal_to({"a"}))

    def test_member_reachable_through_a_helper_gets_no_vote(self) -> None:
        self.start()
        self.network.indirect_only.add("b")
        self.run_for(10, 0.05)
        assert_that(
            (self.voters("b"), self.quorum_tracker.reachable["b"]), equal_to((frozenset(), True))
        )

    def test_isolated_node_casts_no_votes(self) -> None:
        self.start()
        self.network.dead.update("bcde")
        self.run_for(20, 0.05)
        for member in "bcde":
            assert_that(self.voters(member), empty())
        assert_that(self.quorum_tracker.has_quorum, is_(False))

    def test_no_vote_when_too_few_peers_respond(self) -> None:
        """One responding peer is not enough for a quorum of three."""
        self.start()
        self.network.dead.update("cde")
        self.detector.probe_soon("c")
        self.run_for(TIMEOUT + 0.1)
        assert_that(self.voters("c"), empty())

    def test_node_that_never_had_quorum_casts_no_votes(self) -> None:
        self.prepare()
        self.network.dead.update("cde")
        self.detector.start()
        self.run_for(20, 0.05)
        assert_that(self.quorum_tracker.has_quorum, is_(False))
        for member in "cde":
            assert_that(self.voters(member), empty())

    def test_probe_begun_without_quorum_is_repeated_before_voting(self) -> None:
        """Rule K7."""
        self.prepare()
        self.network.dead.add("b")
        began = self.clock.seconds()
        self.detector.start()
        self.run_for(2 * TIMEOUT - 0.1)
        assert_that(self.voters("b"), empty())
        self.run_for(0.3)
        assert_that(self.voters("b"), equal_to({"a"}))
        assert_that(self.clock.seconds() - began, less_than(2 * TIMEOUT + 0.3))

    def test_regaining_quorum_restarts_running_probes_immediately(self) -> None:
        """Waiting for them could take long, because poor local health stretches probes."""
        self.prepare()
        self.network.dead.update("bcde")
        self.detector.start()
        self.run_for(10, 0.05)
        self.health.score = WORST
        self.run_for(4 * TIMEOUT, 0.05)
        self.network.dead = {"b"}
        while not self.quorum_tracker.has_quorum:
            self.run_for(0.05)
        self.run_for(0.05)
        began = self.detector._probes["b"].began
        assert_that(began, greater_than(self.quorum_tracker.quorum_since - 0.01))
        self.run_for(4 * TIMEOUT)
        assert_that(self.voters("b"), equal_to({"a"}))

    def test_vote_targets_the_incarnation_that_was_probed(self) -> None:
        """A member that raised its incarnation during the probe stays alive (D4)."""
        self.start()
        self.network.dead.add("b")
        self.detector.probe_soon("b")
        self.run_for(1.0)
        self.roster.witness("b", 6)
        self.run_for(0.6)
        assert_that(
            (self.voters("b"), self.roster.state("b")), equal_to((frozenset(), State.ALIVE))
        )

    def test_no_vote_is_added_to_a_complete_quorum(self) -> None:
        """Further votes would only cost bandwidth."""
        self.start()
        self.network.dead.add("b")
        self.roster.accuse("b", 5, ("c", "d", "e"))
        self.run_for(10, 0.05)
        assert_that(self.voters("b"), equal_to({"c", "d", "e"}))

    def test_vote_by_a_peer_triggers_a_probe_but_no_vote(self) -> None:
        self.start()
        self.network.pings.clear()
        self.roster.merge((votes("b", 5, "c"),), "c")
        assert_that(self.network.pings, equal_to(["b"]))
        self.run_for(TIMEOUT + 0.1)
        assert_that(self.voters("b"), equal_to({"c"}))

    def test_local_stall_repeats_the_probe_instead_of_voting(self) -> None:
        self.start()
        self.detector.probe_soon("b")
        self.clock.advance(LATENCY / 2)
        self.clock.rightNow += 10
        self.network.pings.clear()
        for call in self.clock.calls[:]:
            if call.func == self.network.answer:
                call.cancel()  # the socket's buffer was too small
        self.clock.advance(0)
        for member in "bcde":
            assert_that(self.voters(member), empty())
        assert_that("b" in self.network.pings, is_(True))

    def test_three_nodes_vote_within_an_interval_and_a_timeout(self) -> None:
        for seed in range(5):
            self.start(("a", "b", "c"), seed=seed)
            self.run_for(0.37 * seed, 0.01)
            self.network.dead.add("b")
            self.seconds_until(lambda: self.voters("b"), INTERVAL + TIMEOUT + 0.1)
            self.finish()


class EarlyVoteTests(DetectorTestCase):
    """An old datagram must not bring a dead member back (M6, D10)."""

    def setUp(self) -> None:
        super().setUp()
        self.start()
        self.network.dead.add("b")
        self.roster.accuse("b", 5, ("c", "d"))
        self.detector.probe_soon("b")
        self.run_for(TIMEOUT + 0.1)
        assert_that(self.roster.state("b"), is_(State.DOWN))

    def test_relayed_refutation_of_a_missed_member_gets_a_vote_and_a_probe(self) -> None:
        self.network.pings.clear()
        self.roster.merge((Update("b", record("b", 6)),), "c")
        assert_that((self.voters("b"), self.network.pings), equal_to(({"a"}, ["b"])))

    def test_direct_refutation_gets_a_probe_but_no_vote(self) -> None:
        self.network.pings.clear()
        self.roster.merge((Update("b", record("b", 6)),), "b")
        assert_that((self.voters("b"), self.network.pings), equal_to((frozenset(), ["b"])))

    def test_relayed_restart_gets_a_probe_but_no_vote(self) -> None:
        self.network.pings.clear()
        self.roster.merge((Update("b", record("b", 9, birth=9, boot=2)),), "c")
        assert_that((self.voters("b"), self.network.pings), equal_to((frozenset(), ["b"])))

    def test_repeated_refutations_get_one_early_vote_per_timeout(self) -> None:
        early = 0
        for incarnation in range(6, 36):
            self.roster.merge((Update("b", record("b", incarnation)),), "c")
            early += bool(self.voters("b"))
            self.run_for(0.1, 0.05)
        assert_that(early, equal_to(2))

    def test_reachable_member_gets_no_early_vote(self) -> None:
        self.network.dead.clear()
        self.detector.probe_soon("b")
        self.run_for(TIMEOUT / 6 + 0.1)
        self.roster.merge((Update("b", record("b", 6)),), "c")
        assert_that(self.voters("b"), empty())

    def test_isolated_node_casts_no_early_vote(self) -> None:
        self.network.dead.update("cde")
        self.run_for(5, 0.05)
        self.roster.merge((Update("b", record("b", 6)),), "c")
        assert_that(self.voters("b"), empty())


class RaisedIncarnationTests(DetectorTestCase):
    """A silent member whose incarnation rises while it is being probed."""

    def setUp(self) -> None:
        super().setUp()
        self.start(("a", "b", "c"))
        self.network.dead.add("b")
        self.detector.probe_soon("b")
        self.run_for(TIMEOUT + 0.1)
        self.seconds_until(lambda: "b" in self.detector._probes, 2)

    def raise_incarnation(self, incarnation: int, boot: int = 2) -> None:
        self.roster.merge((Update("b", record("b", incarnation, boot=boot)),), "b")

    def test_new_incarnation_restarts_the_probe(self) -> None:
        """The running probe could only lead to a vote against the old incarnation."""
        self.run_for(1.0)
        self.raise_incarnation(9)
        assert_that(self.detector._probes["b"].accused, equal_to(9))
        self.run_for(TIMEOUT + 0.05)
        assert_that(self.voters("b"), equal_to({"a"}))

    def test_vote_against_a_new_incarnation_restarts_the_probe(self) -> None:
        """Votes against different incarnations would never add up to a quorum."""
        self.run_for(1.0)
        self.roster.merge((votes("b", 9, "c"),), "c")
        assert_that(self.detector._probes["b"].accused, equal_to(9))
        self.run_for(TIMEOUT + 0.05)
        assert_that(self.roster.state("b"), is_(State.DOWN))

    def test_constantly_raised_incarnation_does_not_prevent_a_verdict(self) -> None:
        verdicts: list[str] = []
        missed = self.quorum_tracker.missed

        def count(member: str, began: float) -> None:
            verdicts.append(member)
            missed(member, began)

        self.patch(self.quorum_tracker, "missed", count)
        for incarnation in range(9, 109):
            self.raise_incarnation(incarnation)
            self.run_for(0.1)
        assert_that(len(verdicts), greater_than(10 / (2 * TIMEOUT) - 1))


class SuspicionTests(DetectorTestCase):
    """A node probes other peers to tell a member's failure from its own isolation (D1, S1)."""

    def many(self, count: int) -> tuple[str, ...]:
        return ("a", *(f"n{n:03d}" for n in range(count)))

    def test_one_failure_among_a_hundred_costs_a_few_dozen_packets(self) -> None:
        self.start(self.many(100))
        self.run_for(40, 0.05)
        self.network.pings.clear()
        self.network.requests.clear()
        self.network.dead.add("n007")
        self.detector.probe_soon(("n007",))
        self.run_for(TIMEOUT + 0.1, 0.02)
        assert_that(self.voters("n007"), equal_to({"a"}))
        rotation = 2 * 3
        assert_that(len(self.network.pings), less_than(6 + 5 + rotation + 3))
        assert_that(self.network.requests, has_length(4 * 3))

    def test_suspect_is_never_chosen_as_a_helper(self) -> None:
        self.start(self.many(30))
        self.network.dead.add("n007")
        self.detector.probe_soon(("n007",))
        self.run_for(TIMEOUT + 0.1, 0.02)
        assert_that({target for _, target in self.network.requests}, equal_to({"n007"}))
        assert_that("n007" in {helper for helper, _ in self.network.requests}, is_(False))

    def test_long_dead_member_triggers_no_further_sweeps(self) -> None:
        self.start(self.many(50))
        self.network.dead.add("n007")
        self.roster.accuse("n007", 5, self.many(50)[10:40])
        self.run_for(60, 0.05)
        self.network.pings.clear()
        self.run_for(60, 0.05)
        rotation = 60 * 3
        retries = 5 * (60 * 3 / 50 + 2)
        assert_that(len(self.network.pings), less_than_or_equal_to(rotation + retries))

    def test_hundred_simultaneous_failures_cause_no_probe_storm(self) -> None:
        members = self.many(200)
        self.start(members)
        self.run_for(70, 0.05)
        self.network.pings.clear()
        self.network.dead.update(members[100:])
        self.detector.probe_soon(members[100:])
        busiest = 0
        for _ in range(40):
            before = len(self.network.pings)
            self.run_for(0.25, 0.01)
            busiest = max(busiest, len(self.network.pings) - before)
        # Six tries each, and 200 new probes a second.
        assert_that(busiest, less_than(0.25 * 200 * 6 + 100))

    def test_ping_req_triggers_a_probe_unless_the_target_is_unreachable(self) -> None:
        self.start()
        self.network.pings.clear()
        self.detector.asked_about("b")
        assert_that(self.network.pings, equal_to(["b"]))
        self.network.dead.add("c")
        self.detector.probe_soon("c")
        self.run_for(TIMEOUT + 0.1)
        self.network.pings.clear()
        self.detector.asked_about("c")
        assert_that(self.network.pings, empty())

    def test_members_that_leave_do_not_block_a_sweep(self) -> None:
        self.start(self.many(30))
        self.network.dead.update(self.many(30)[1:])
        self.detector.probe_soon(("n007",))
        self.run_for(0.6)
        gone = [Update(id, record(id, 5, 1, status=Status.LEFT)) for id in self.many(30)[1:]]
        self.roster.merge(gone, "n001")
        self.run_for(3)
        assert_that(self.detector._sweep._waiting, empty())


class SignOfLifeTests(DetectorTestCase):
    """A packet from a member triggers a probe, but does not prove that it is reachable."""

    def test_packet_from_an_unreachable_member_triggers_a_probe(self) -> None:
        self.start()
        self.network.dead.add("b")
        self.detector.probe_soon("b")
        self.run_for(TIMEOUT + 0.1)
        self.network.dead.clear()
        self.detector.heard_from("b")
        assert_that(self.quorum_tracker.reachable["b"], is_(False))
        self.run_for(0.1)
        assert_that(self.quorum_tracker.reachable["b"], is_(True))

    def test_packet_during_a_probe_triggers_an_immediate_ping(self) -> None:
        self.start()
        self.network.dead.add("b")
        self.detector.probe_soon("b")
        self.run_for(0.05)
        self.network.pings.clear()
        self.detector.heard_from("b")
        assert_that(self.network.pings, equal_to(["b"]))


class HealthTests(DetectorTestCase):
    """A node with poor local health waits longer."""

    def test_health_worsens_only_if_all_helpers_are_silent(self) -> None:
        self.start()
        self.network.dead.add("b")
        self.network.cannot_help.update("cd")
        self.detector.probe_soon("b")
        self.run_for(TIMEOUT + 0.1)
        assert_that(self.health.score, equal_to(0))
        self.network.cannot_help.update("cde")
        self.detector.probe_soon("b")
        self.run_for(0.9)
        score = self.health.score
        self.run_for(0.7)
        assert_that(self.health.score, equal_to(score + 1))

    def test_health_is_unaffected_when_there_are_no_helpers(self) -> None:
        self.start(("a", "b"))
        self.network.dead.add("b")
        self.run_for(10, 0.05)
        assert_that(self.health.score, equal_to(0))

    def test_successful_probes_restore_health(self) -> None:
        self.start()
        for _ in range(5):
            self.health.worsen("a test")
        self.run_for(2.5, 0.05)
        assert_that(self.health.score, equal_to(0))

    def test_worst_health_quadruples_the_timeout(self) -> None:
        self.start(("a", "b", "c"))
        self.network.dead.add("b")
        for _ in range(3):
            self.health.worsen("a test")
        self.detector.probe_soon("b")
        self.run_for(4 * TIMEOUT - 0.1)
        assert_that(self.voters("b"), empty())
        self.run_for(0.2)
        assert_that(self.voters("b"), equal_to({"a"}))

    def test_lagging_node_asks_fewer_helpers(self) -> None:
        """Indirect probes put load on other nodes."""
        for lag_events, helpers in ((0, 3), (1, 2), (3, 1)):
            self.start()
            self.network.dead.add("b")
            for _ in range(lag_events):
                self.health.late(1.0)
            self.network.requests.clear()
            self.detector.probe_soon("b")
            self.seconds_until(lambda: bool(self.network.requests), 4 * TIMEOUT)
            assert_that(len(self.network.requests), equal_to(helpers), f"score {lag_events}")
            self.finish()

    def test_lagging_node_searches_for_peers_less_often(self) -> None:
        self.prepare()
        self.detector.start()
        self.network.dead.update("bcde")
        self.run_for(0.1)
        for _ in range(10):
            self.detector.slow_down()
        self.network.pings.clear()
        for _ in range(20):
            self.detector.ping_unreachable()
        assert_that(len(self.network.pings), less_than(2))


class TurnTests(DetectorTestCase):
    """A member's turn that comes while it is being probed."""

    def test_turn_after_the_last_try_starts_a_new_probe(self) -> None:
        """Otherwise a member that returns at that moment would wait for another round."""
        self.start(("a", "b", "c"))
        self.network.dead.add("b")
        self.run_for(0.1)
        self.detector.probe_soon("b")  # until 0.1 s after the second step from here
        self.run_for(TIMEOUT * 5 / 6 + 0.05)
        back = self.clock.seconds()
        self.network.dead.clear()
        seconds = self.seconds_until(
            lambda: self.quorum_tracker.last_direct_ack["b"] >= back, 3 * INTERVAL
        )
        assert_that(seconds, less_than(0.4))


class WitnessTests(DetectorTestCase):
    """Votes of one of two nodes, with a witness."""

    def prepare_two(self) -> None:
        """Start node a with peer b and a witness that responds while `link` is true."""
        self.link = True
        self.newest = -1.0
        self.asked: list[float] = []
        self.roster = roster("a", ("a", "b"))
        self.quorum_tracker = QuorumTracker(
            self.roster, TIMEOUT, self.clock.seconds, lambda since: self.newest >= since
        )
        self.health = LocalHealth(self.clock.seconds)
        self.network = Network(self)
        self.detector = Detector(
            self.clock,
            random.Random(1),
            self.roster,
            self.quorum_tracker,
            self.health,
            self.network,
            config=SimpleNamespace(
                current=SimpleNamespace(
                    gossip_interval=INTERVAL, ping_per_interval=3, ping_timeout=TIMEOUT, servers={}
                )
            ),
            judged=self.judge,
            ask_witness=self.ask,
        )
        self.roster.merge((Update("b", record("b")),), "b")
        self.addCleanup(self.finish)
        self.detector.start()
        self.run_for(0.5)
        self.ask()

    def ask(self) -> None:
        self.asked.append(self.clock.seconds())
        if self.link:
            self.newest = self.clock.seconds()

    def test_survivor_and_witness_votes_form_a_quorum(self) -> None:
        self.prepare_two()
        self.network.dead.add("b")
        self.run_for(INTERVAL + TIMEOUT)
        assert_that(self.voters("b"), equal_to({"a", WITNESS}))
        assert_that(self.roster.state("b"), equal_to(State.DOWN))

    def test_witness_is_pinged_only_while_a_probe_is_failing(self) -> None:
        """Every try from the third on pings the witness, so that its reply is recent."""
        self.prepare_two()
        self.asked.clear()
        self.run_for(2 * INTERVAL)
        assert_that(self.asked, empty())
        self.network.dead.add("b")
        self.run_for(INTERVAL + TIMEOUT)
        assert_that(len(self.asked), greater_than(3))

    def test_node_whose_own_link_failed_does_not_vote(self) -> None:
        """Witness replies from before the link failure do not count."""
        self.prepare_two()
        self.network.dead.add("b")
        self.run_for(0.5 + 0.4 * TIMEOUT)  # the probe began 0.6 s ago
        self.ask()
        self.link = False
        self.run_for(5 * TIMEOUT)
        assert_that(self.voters("b"), empty())
