"""Tests for `flip.allocation.topology`."""

from __future__ import annotations

from collections import Counter

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.allocation.preferences import PlacementPreferences, weighted_shard
from flip.allocation.topology import assign_default_owners
from tests.support.samples import examples

NAMES = [f"s{n}" for n in range(6)]
DATA = [f"d{n}" for n in range(30)]


def shares(owners: dict[str, str], servers: list[str]) -> list[int]:
    found = Counter(owners.values())
    return [found[server] for server in servers]


class DefaultOwnerTests(SynchronousTestCase):
    """Reassignment of default owners when the configuration changes."""

    def test_first_assignment_equals_the_computed_placement(self) -> None:
        placement = weighted_shard(DATA, NAMES, NAMES, PlacementPreferences())
        expected = {datum: server for server, share in placement.items() for datum in share}
        assert_that(
            assign_default_owners(DATA, NAMES, PlacementPreferences(), {}), equal_to(expected)
        )

    def test_added_server_takes_its_share_and_nothing_else_moves(self) -> None:
        before = assign_default_owners(DATA, NAMES[:5], PlacementPreferences(), {})
        after = assign_default_owners(DATA, NAMES, PlacementPreferences(), before)
        moved = [datum for datum in DATA if before[datum] != after[datum]]
        assert_that({after[datum] for datum in moved}, equal_to({"s5"}))
        assert_that(len(moved), equal_to(5))

    @examples(100)
    @given(
        servers=st.lists(st.sampled_from(NAMES), min_size=1, unique=True),
        others=st.lists(st.sampled_from(NAMES), min_size=1, unique=True),
        data=st.lists(st.sampled_from(DATA), unique=True),
        rest=st.lists(st.sampled_from(DATA), unique=True),
        weights=st.lists(st.integers(1, 3), min_size=6, max_size=6),
        prefer=st.dictionaries(st.sampled_from(DATA), st.sampled_from(NAMES), max_size=3),
    )
    def test_reassignment_keeps_shares_and_preferences_with_minimal_moves(
        self,
        servers: list[str],
        others: list[str],
        data: list[str],
        rest: list[str],
        weights: list[int],
        prefer: dict[str, str],
    ) -> None:
        preferences = PlacementPreferences(dict(zip(NAMES, weights, strict=True)), prefer)
        before = assign_default_owners(data, servers, preferences, {})
        after = assign_default_owners(rest, others, preferences, before)
        placement = weighted_shard(rest, others, others, preferences)
        assert_that(shares(after, others), equal_to([len(placement[one]) for one in others]))
        for datum, server in prefer.items():
            if datum in after and server in others:
                assert_that(after[datum], equal_to(server))
        free = [one for one in rest if prefer.get(one) not in others]
        kept = sum(before.get(datum) == after[datum] for datum in free)
        had = Counter(before[datum] for datum in free if datum in before)
        quota = Counter(after[datum] for datum in free)
        assert_that(kept, equal_to(sum(min(had[one], quota[one]) for one in others)))
