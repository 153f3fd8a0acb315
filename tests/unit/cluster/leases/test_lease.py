"""Tests for `flip.cluster.leases.lease`."""

from __future__ import annotations

from hamcrest import assert_that, close_to, equal_to, greater_than, greater_than_or_equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.leases.lease import DRIFT, NOTICE, LeaseTerms, kept, majority, voters_hash
from flip.config import declarations
from flip.config.sections.exclusive import shortest_lease
from flip.guard.interface import RESOLUTION
from tests.support.configuration import system
from tests.support.matchers import is_not


class LeaseTests(SynchronousTestCase):
    """Lease durations and quorums."""

    @given(
        st.floats(0.02, 3600),
        st.floats(1 - DRIFT, 1 + DRIFT),
        st.floats(1 - DRIFT, 1 + DRIFT),
    )
    def test_voter_outlasts_the_claimants_lease_under_any_allowed_drift(
        self, lease: float, claimant: float, voter: float
    ) -> None:
        really_over = lease / claimant
        really_free = kept(lease) / voter
        assert_that(really_free, greater_than_or_equal_to(really_over * (1 - 1e-12)))

    def test_both_end_together_at_the_worst_drift(self) -> None:
        assert_that(kept(5.0) / (1 + DRIFT), close_to(5.0 / (1 - DRIFT), 1e-9))

    @given(st.integers(1, 15))
    def test_majority_is_the_smallest_intersecting_quorum(self, voters: int) -> None:
        assert_that(2 * majority(voters), greater_than(voters))
        assert_that(2 * (majority(voters) - 1), is_not(greater_than(voters)))

    def test_voters_hash_depends_on_names_but_not_their_order(self) -> None:
        assert_that(voters_hash(["a", "b"]), equal_to(voters_hash(["b", "a"])))
        assert_that(voters_hash(["a", "b"]), is_not(equal_to(voters_hash(["ab"]))))
        assert_that(len(voters_hash([])), equal_to(8))


class TermsTests(SynchronousTestCase):
    """The lease terms that derive from a system's settings."""

    def test_terms_derive_from_the_lease_and_hook_timeout(self) -> None:
        """The margin covers the hook and the watchdog; a quarter of the rest is the renewal."""
        terms = LeaseTerms.of(
            system(exclusive=True, lease=5.0, hook_timeout=1.0, voters=("a", "b"))
        )
        assert_that(terms, equal_to(LeaseTerms(("a", "b"), 5.0, 1.0 + RESOLUTION)))
        assert_that(terms.permit, close_to(3.7, 1e-9))
        assert_that(terms.renewal, close_to(0.925, 1e-9))
        assert_that(terms.quorum, equal_to(2))

    @given(st.floats(0.01, 86_400))
    def test_requested_milliseconds_are_never_less_than_the_lease(self, lease: float) -> None:
        terms = LeaseTerms(("a",), lease, 0.01)
        assert_that(terms.asked_for() / 1000, greater_than_or_equal_to(lease * (1 - 1e-12)))

    def test_configured_watchdog_delay_matches_its_resolution(self) -> None:
        assert_that(declarations.GUARD_DELAY, close_to(RESOLUTION * 1000, 1e-9))

    @given(st.floats(10, 10_000), st.floats(10, 10_000))
    def test_shortest_lease_permits_for_at_least_ping_timeout(
        self, ping: float, hook: float
    ) -> None:
        described = {"hook_timeout": hook, "exclusive": True}
        lease = shortest_lease({"ping_timeout": ping}, described) / 1000
        terms = LeaseTerms(("a",), lease, hook / 1000 + RESOLUTION)
        assert_that(terms.permit, greater_than_or_equal_to(ping / 1000 - 1e-9))
        assert_that(terms.margin, greater_than(NOTICE))
