"""Tests for `flip.addresses.peers.resolution`."""

from collections import defaultdict

from hamcrest import assert_that, close_to, equal_to, is_, less_than, less_than_or_equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.peers.resolution import (
    MISSES,
    PATIENCE,
    Evidence,
    RoundOutcome,
    control_for,
    outcome,
    source_for,
)
from flip.kernel.interface import Address

ANSWERED, FOREIGN, SILENT, UNKNOWN = RoundOutcome
runs = st.lists(st.tuples(st.sampled_from(RoundOutcome), st.integers(1, 2 * MISSES)), max_size=8)


def alarm_probability(loss):
    """Return the probability that an answering VIP is found dead before its next answer."""
    arrives = (1 - loss) ** 2  # a request and its reply
    weights = defaultdict(float)
    for mac, vip in ((b"own", arrives), (b"", 1 - arrives)):
        for controlled, control in ((True, arrives), (False, 1 - arrives)):
            weights[outcome(mac, {b"own"}, controlled=controlled)] += vip * control
    evidence, probability = Evidence(), 1.0
    while not evidence.dead:  # rounds without an outcome only cause a delay
        evidence = evidence.after(SILENT)
        probability *= weights[SILENT] / (weights[SILENT] + weights[ANSWERED])
    return probability


class EvidenceTests(SynchronousTestCase):
    @given(runs)
    def test_vip_is_dead_after_enough_controlled_misses(self, runs):
        """A VIP is dead exactly if it has missed `MISSES` controlled rounds since any answer."""
        evidence, misses = Evidence(), 0
        for found in (found for found, count in runs for _ in range(count)):
            evidence = evidence.after(found)
            misses = 0 if found in (ANSWERED, FOREIGN) else misses + (found is SILENT)
            assert_that(evidence.dead, is_(misses >= MISSES))

    @given(runs)
    def test_turn_of_a_peer_that_cannot_judge_is_bounded(self, runs):
        """A peer that cannot judge is not asked forever, and the next turn is just as patient."""
        evidence = Evidence()
        for found in (found for found, count in runs for _ in range(count)):
            evidence = evidence.after(found)
        turns = []
        for _ in range(3):
            evidence, rounds = evidence.after(UNKNOWN), 1
            while evidence.open and rounds < 1000:
                evidence, rounds = evidence.after(UNKNOWN), rounds + 1
            turns.append(rounds)
        assert_that(max(turns), less_than_or_equal_to(PATIENCE + 2 * MISSES))
        assert_that(
            turns[1:], equal_to([1 if evidence.dead else PATIENCE + 2 * evidence.misses] * 2)
        )

    @given(st.floats(0.0, 0.99))
    def test_false_alarm_probability_is_below_one_in_a_million(self, loss):
        assert_that(alarm_probability(loss), less_than(1e-6))

    def test_false_alarm_probability_matches_the_documentation(self):
        assert_that(alarm_probability(0.2), close_to(3e-12, 0.5e-12))

    def test_foreign_responder_neither_verifies_nor_refutes_a_vip(self):
        assert_that(outcome(b"other", {b"own"}, controlled=True), is_(FOREIGN))
        assert_that(outcome(b"other", {b"own"}, controlled=False), is_(UNKNOWN))


def own(*texts):
    return [Address("eth0", text.split("/")[0], int(text.split("/")[1])) for text in texts]


class ChoiceTests(SynchronousTestCase):
    HOST = own("10.0.0.1/24", "10.1.0.1/24", "fd00::1/64", "fe80::1/64", "fe80::a:b:c:d/64")

    def test_probe_source_is_in_the_vip_subnet_or_link_local(self):
        for vips, expected in (
            (["10.1.0.9"], "10.1.0.1"),
            (["10.2.0.9"], None),
            (["10.0.0.9", "10.1.0.9"], None),
            (["fd99::9"], "fe80::a:b:c:d"),
        ):
            assert_that(source_for(vips, self.HOST), equal_to(expected))
        assert_that(source_for(["fd00::9"], own("10.0.0.1/0")), is_(None))

    def test_control_address_is_the_closest_host_address(self):
        for vip, host, expected in (
            ("10.1.0.9", self.HOST, "10.1.0.1"),
            ("10.2.0.9", self.HOST, "10.0.0.1"),
            ("fd00::9", self.HOST, "fe80::a:b:c:d"),
            ("10.0.0.9", own("fd00::1/64"), "fd00::1"),
            ("fd00::9", own("10.0.0.1/24"), None),
        ):
            assert_that(control_for(vip, host), equal_to(expected))
