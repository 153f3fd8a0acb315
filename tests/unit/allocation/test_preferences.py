"""Uneven placement: server weights and data point preferences."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from fractions import Fraction

from hamcrest import assert_that, empty, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.allocation.preferences import PlacementPreferences, weighted_shard
from flip.allocation.topology import Placement, shard
from tests.support.samples import examples

Cluster = tuple[list[str], list[str], frozenset[str], PlacementPreferences]


@st.composite
def clusters(draw: st.DrawFn, *, most: int = 60, prefer: bool = True) -> Cluster:
    """Draw data, ordered servers, the eligible ones, and preferences."""
    data = [f"d{item}" for item in range(draw(st.integers(0, most)))]
    servers = draw(st.permutations([f"s{place}" for place in range(draw(st.integers(1, 9)))]))
    eligible = draw(st.frozensets(st.sampled_from(servers)))
    weights = {server: draw(st.integers(1, 7)) for server in servers}
    preferred = (
        st.dictionaries(st.sampled_from(data), st.sampled_from(servers)) if data else st.just({})
    )
    return data, servers, eligible, PlacementPreferences(weights, draw(preferred) if prefer else {})


def deal(count: int, load: dict[str, int], weights: Mapping[str, int]) -> list[str]:
    """Return the servers that get the next items, computed with exact fractions."""
    load, given = dict(load), []
    for _ in range(count):
        least = min(load, key=lambda server: (load[server] + Fraction(1, 2)) / weights[server])
        load[least] += 1
        given.append(least)
    return given


def reference_placement(
    data: Sequence[str],
    servers: Sequence[str],
    eligible: Collection[str],
    preferences: PlacementPreferences,
) -> Placement:
    """Compute the placement naively: orphans step around the ring, and the nearest win."""
    ring = len(servers)
    live = [server for server in servers if server in eligible]
    held: Placement = {server: [] for server in servers}
    if not live:
        return held
    default_owners = dict(preferences.prefer)
    load = {server: [*default_owners.values()].count(server) for server in servers}
    others = [datum for datum in data if datum not in default_owners]
    default_owners.update(zip(others, deal(len(others), load, preferences.weights), strict=True))
    rank = dict.fromkeys(servers, 0)
    pending = []
    for item, datum in enumerate(data):
        default_owner = default_owners[datum]
        if default_owner in live:
            held[default_owner].append(datum)
            continue
        start = (servers.index(default_owner) + 1 + rank[default_owner] % (ring - 1)) % ring
        rank[default_owner] += 1
        pending.append((0, item, start))
    own = {server: len(held[server]) for server in live}
    found = deal(len(pending), own, preferences.weights)
    kept: dict[int, list[tuple[int, int, int]]] = {place: [] for place in range(ring)}
    while pending:
        distance, item, start = pending.pop()
        place = (start + distance) % ring
        candidates = sorted([*kept[place], (distance, item, start)])
        room = found.count(servers[place])
        kept[place] = candidates[:room]
        pending += [(d + 1, i, s) for d, i, s in candidates[room:]]
    for place, candidates in kept.items():
        held[servers[place]] += [data[item] for item in sorted(item for _, item, _ in candidates)]
    return held


class WeightTests(SynchronousTestCase):
    """Shares are proportional to weights."""

    def test_double_weight_gets_twice_the_data_points(self) -> None:
        held = shard("123456", "ABC", "ABC", PlacementPreferences({"A": 2, "B": 1, "C": 3}))
        assert_that(held, equal_to({"A": list("25"), "B": list("3"), "C": list("146")}))

    def test_remaining_servers_share_by_weight(self) -> None:
        held = shard("123456789", "ABC", "AB", PlacementPreferences({"A": 2, "B": 1, "C": 3}))
        assert_that([len(held[server]) for server in "ABC"], equal_to([6, 3, 0]))

    @examples(200)
    @given(clusters(prefer=False))
    def test_shares_follow_sainte_lague_among_eligible_servers(self, cluster: Cluster) -> None:
        data, servers, eligible, preferences = cluster
        held = weighted_shard(data, servers, eligible, preferences)
        live = [server for server in servers if server in eligible]
        fair = deal(len(data), dict.fromkeys(live, 0), preferences.weights) if live else []
        for server in servers:
            assert_that(len(held[server]), equal_to(fair.count(server)))

    @examples(200)
    @given(clusters(), st.integers(1, 10_000))
    def test_equal_weights_give_the_even_placement(self, cluster: Cluster, weight: int) -> None:
        data, servers, eligible, _ = cluster
        even = shard(data, servers, eligible)
        for weights in ({}, dict.fromkeys(servers, weight)):
            assert_that(
                weighted_shard(data, servers, eligible, PlacementPreferences(weights)),
                equal_to(even),
            )


class PreferenceTests(SynchronousTestCase):
    """A preferred server is the default owner."""

    def test_preferred_server_gets_fewer_other_data_points(self) -> None:
        held = shard("123456", "ABC", "ABC", PlacementPreferences({}, {"5": "A", "6": "A"}))
        assert_that(held, equal_to({"A": list("56"), "B": list("13"), "C": list("24")}))

    def test_preferences_may_exceed_a_fair_share(self) -> None:
        held = shard("1234", "AB", "AB", PlacementPreferences({}, dict.fromkeys("123", "B")))
        assert_that(held, equal_to({"A": ["4"], "B": list("123")}))

    def test_data_of_a_down_preferred_server_is_spread_evenly(self) -> None:
        held = shard("1234", "ABC", "AC", PlacementPreferences({}, dict.fromkeys("123", "B")))
        assert_that([len(held[server]) for server in "ABC"], equal_to([2, 0, 2]))

    def test_preference_for_an_unknown_server_is_ignored(self) -> None:
        assert_that(
            shard("12", "AB", "AB", PlacementPreferences({}, {"1": "X"})),
            equal_to(shard("12", "AB", "AB")),
        )


class PropertyTests(SynchronousTestCase):
    """Properties that hold for any weights and preferences."""

    @examples(200)
    @given(clusters(most=30))
    def test_placement_matches_the_reference_implementation(self, cluster: Cluster) -> None:
        assert_that(weighted_shard(*cluster), equal_to(reference_placement(*cluster)))

    @examples(200)
    @given(clusters())
    def test_every_data_point_has_exactly_one_eligible_owner(self, cluster: Cluster) -> None:
        data, servers, eligible, _ = cluster
        held = weighted_shard(*cluster)
        assert_that(list(held), equal_to(servers))
        owned = [datum for points in held.values() for datum in points]
        assert_that(sorted(owned), equal_to(sorted(data) if eligible else []))
        assert_that({server for server, points in held.items() if points} - eligible, empty())

    @examples(200)
    @given(clusters())
    def test_eligible_servers_keep_their_default_and_preferred_data(self, cluster: Cluster) -> None:
        data, servers, eligible, preferences = cluster
        default_owners = weighted_shard(data, servers, servers, preferences)
        for datum, server in preferences.prefer.items():
            assert_that(datum in default_owners[server], equal_to(True))
        held = weighted_shard(*cluster)
        for server in eligible:
            assert_that(
                held[server][: len(default_owners[server])], equal_to(default_owners[server])
            )

    @examples(200)
    @given(clusters(), st.data())
    def test_first_failure_moves_only_the_data_of_the_failed_server(
        self, cluster: Cluster, choice: st.DataObject
    ) -> None:
        data, servers, _, preferences = cluster
        dead = choice.draw(st.sampled_from(servers))
        before = weighted_shard(data, servers, servers, preferences)
        after = weighted_shard(data, servers, set(servers) - {dead}, preferences)
        for server in set(servers) - {dead}:
            assert_that(set(before[server]) - set(after[server]), empty())

    @examples(200)
    @given(clusters())
    def test_placement_is_independent_of_set_and_mapping_order(self, cluster: Cluster) -> None:
        data, servers, eligible, preferences = cluster
        reordered = PlacementPreferences(
            dict([*preferences.weights.items()][::-1]), dict([*preferences.prefer.items()][::-1])
        )
        again = weighted_shard(
            tuple(data), tuple(servers), sorted(eligible, reverse=True), reordered
        )
        assert_that(again, equal_to(weighted_shard(*cluster)))
