"""Tests for `flip.reconciler.cluster.cluster_view`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to, is_in, none
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.candidates import (
    Candidates,
    PlacementMode,
    candidates,
    keeps_replica,
    retaining_node,
)
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState

FIT, RETURNED, DRAINED, FAILING, UNFIT, UNKNOWN, EXCLUDED = EligibilityState
SERVERS = ("a", "b", "c")
standings = st.dictionaries(st.sampled_from(SERVERS), st.sampled_from(EligibilityState))


def among(*states: EligibilityState, all_unfit: str = "stay") -> Candidates:
    """Return the candidates among the servers a, b and c in these states."""
    return candidates(dict(zip(SERVERS, states, strict=False)), all_unfit)


class CandidatesTests(SynchronousTestCase):
    """Selection of the servers that may be assigned data points."""

    def test_healthy_servers_outrank_returned_then_drained_ones(self) -> None:
        for states, expected in (
            ((FIT, FIT, RETURNED), "ab"),
            ((RETURNED, DRAINED, FIT), "c"),
            ((RETURNED, DRAINED, UNFIT), "a"),
            ((FAILING, DRAINED, UNKNOWN), "b"),
        ):
            assert_that(among(*states), equal_to(Candidates(frozenset(expected))))

    def test_pending_health_check_defers_the_all_unfit_policy(self) -> None:
        assert_that(among(UNFIT, FAILING, UNKNOWN), equal_to(Candidates(frozenset())))

    @given(standings, st.sampled_from(("stay", "divide", "release")))
    def test_excluded_server_is_not_even_the_last_resort(self, states, all_unfit) -> None:
        chosen = candidates(states | {"a": EXCLUDED}, all_unfit)
        assert_that("a" in chosen.servers, equal_to(False))
        assert_that(keeps_replica(EXCLUDED, chosen, {}, claimed=True), equal_to(False))
        assert_that(retaining_node({"a": Phase.HELD}, {"a": EXCLUDED}, SERVERS), none())

    def test_owners_release_if_all_servers_are_excluded(self) -> None:
        expected = Candidates(frozenset(), PlacementMode.RELEASE, nobody_fit=True)
        assert_that(among(EXCLUDED, EXCLUDED), equal_to(expected))

    def test_no_servers_means_no_candidates_and_no_alarm(self) -> None:
        assert_that(among(), equal_to(Candidates(frozenset())))

    def test_all_retry_if_hooks_fail_everywhere(self) -> None:
        """The `all_unfit` setting applies only to failed health checks."""
        for all_unfit in ("stay", "divide", "release"):
            expected = Candidates(frozenset("abc"), PlacementMode.DIVIDE, nobody_fit=True)
            assert_that(among(FAILING, FAILING, FAILING, all_unfit=all_unfit), equal_to(expected))

    def test_all_unfit_setting_applies_if_no_server_is_healthy(self) -> None:
        for all_unfit, servers in (("stay", "abc"), ("divide", "abc"), ("release", "")):
            expected = Candidates(frozenset(servers), PlacementMode(all_unfit), nobody_fit=True)
            assert_that(among(UNFIT, FAILING, UNFIT, all_unfit=all_unfit), equal_to(expected))

    @given(standings, st.sampled_from(("stay", "divide", "release")))
    def test_only_servers_in_the_best_usable_state_are_chosen(
        self, states: dict[str, EligibilityState], all_unfit: str
    ) -> None:
        chosen = candidates(states, all_unfit)
        best = min(states.values(), default=UNKNOWN)
        if best < FAILING:
            assert_that({states[id] for id in chosen.servers}, equal_to({best}))
            assert_that(chosen.way, equal_to(PlacementMode.DIVIDE))
        if UNKNOWN in states.values() or best < FAILING:
            assert_that(chosen.nobody_fit, equal_to(False))


class StaysWithTests(SynchronousTestCase):
    """Selection of a data point's owner while no server is healthy."""

    def owner(self, claims: dict[str, Phase], **states: EligibilityState) -> str | None:
        return retaining_node(claims, dict.fromkeys(SERVERS, UNFIT) | states, SERVERS)

    def test_holder_outranks_acquirer_which_outranks_former_owner(self) -> None:
        claims = {"a": Phase.RELEASING, "b": Phase.TAKING, "c": Phase.HELD}
        assert_that(self.owner(claims), equal_to("c"))
        del claims["c"]
        assert_that(self.owner(claims), equal_to("b"))
        claims["b"] = Phase.UNSURE
        assert_that(self.owner(claims), equal_to("a"))

    def test_tie_goes_to_the_first_server(self) -> None:
        assert_that(self.owner({"c": Phase.TAKING, "b": Phase.TAKING}), equal_to("b"))

    def test_no_owner_without_a_claim_by_a_present_server(self) -> None:
        assert_that(self.owner({}), none())
        assert_that(retaining_node({"c": Phase.HELD}, {"a": UNFIT}, SERVERS), none())

    def test_failing_server_keeps_only_what_it_already_holds(self) -> None:
        assert_that(self.owner({"a": Phase.TAKING}, a=FAILING), none())
        assert_that(self.owner({"a": Phase.HELD}, a=FAILING), equal_to("a"))

    @given(st.dictionaries(st.sampled_from(SERVERS), st.sampled_from(Phase)), standings)
    def test_owner_is_always_a_present_claimant(
        self, claims: dict[str, Phase], states: dict[str, EligibilityState]
    ) -> None:
        owner = retaining_node(claims, states, SERVERS)
        assert_that(owner, is_in([None, *(claims.keys() & states.keys())]))
