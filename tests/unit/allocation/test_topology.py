"""Tests for `flip.allocation.topology`."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import chain, combinations

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, is_in
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.allocation.topology import TOPOLOGIES, Placement, failover, replicate, shard
from flip.config.declarations import ONE_OWNER, TYPES
from tests.support.samples import examples


@st.composite
def clusters(draw: st.DrawFn) -> tuple[list[str], list[str], frozenset[str]]:
    """Draw data, ordered servers, and the eligible ones."""
    data = [f"d{item}" for item in range(draw(st.integers(0, 120)))]
    servers = draw(st.permutations([f"s{place}" for place in range(draw(st.integers(1, 12)))]))
    eligible = draw(st.frozensets(st.sampled_from(servers)))
    return data, servers, eligible


def reference_placement(
    data: Sequence[str], servers: Sequence[str], eligible: Collection[str]
) -> Placement:
    """Compute "deal and pile" naively.

    Each orphan tries one server after another around the ring. A server keeps the orphans that came
    the shortest distance, as many as it has room for, and passes on the rest.
    """
    ring = len(servers)
    live = [server for server in servers if server in eligible]
    held: Placement = {server: [] for server in servers}
    if not live:
        return held
    orphans = []
    rank = dict.fromkeys(servers, 0)
    for item, datum in enumerate(data):
        default_owner = servers[item % ring]
        if default_owner in eligible:
            held[default_owner].append(datum)
        else:
            orphans.append((item, (item % ring + 1 + rank[default_owner] % (ring - 1)) % ring))
            rank[default_owner] += 1
    room = dict.fromkeys(servers, 0)
    for _ in orphans:
        room[min(live, key=lambda server: len(held[server]) + room[server])] += 1
    kept: dict[int, list[tuple[int, int, int]]] = {place: [] for place in range(ring)}
    pending = [(0, item, start) for item, start in orphans]
    while pending:
        distance, item, start = pending.pop()
        place = (start + distance) % ring
        candidates = sorted([*kept[place], (distance, item, start)])
        kept[place] = candidates[: room[servers[place]]]
        pending += [(d + 1, i, s) for d, i, s in candidates[room[servers[place]] :]]
    for place, candidates in kept.items():
        held[servers[place]] += [data[item] for item in sorted(item for _, item, _ in candidates)]
    return held


class ShardTests(SynchronousTestCase):
    """`shard` is the algorithm "deal and pile"."""

    def test_placement_matches_the_readme_example(self) -> None:
        data, servers = ["192.168.0.2", "192.168.0.1"], ["flip1", "flip"]
        at_first = {"flip1": ["192.168.0.2"], "flip": ["192.168.0.1"]}
        assert_that(shard(data, servers, {"flip", "flip1"}), equal_to(at_first))
        assert_that(
            shard(data, servers, {"flip"}),
            equal_to({"flip1": [], "flip": ["192.168.0.1", "192.168.0.2"]}),
        )

    def test_placement_matches_a_hand_computed_example(self) -> None:
        """Six data points on four servers, with none, one and two of them down."""
        expected = {
            "ABCD": ["15", "26", "3", "4"],
            "ACD": ["15", "", "32", "46"],
            "AD": ["152", "", "", "436"],
        }
        for eligible, held in expected.items():
            assert_that(
                shard("123456", "ABCD", set(eligible)),
                equal_to({s: list(h) for s, h in zip("ABCD", held, strict=True)}),
            )

    def test_orphans_start_at_successive_neighbours(self) -> None:
        held = shard("123456789", "ABC", {"B", "C"})
        assert_that(held, equal_to({"A": [], "B": list("25817"), "C": list("3694")}))

    def test_nothing_is_placed_without_an_eligible_server(self) -> None:
        assert_that(shard("123", "AB", ()), equal_to({"A": [], "B": []}))
        assert_that(shard("123", "A", ()), equal_to({"A": []}))

    def test_only_eligible_server_gets_everything_with_its_own_data_first(self) -> None:
        assert_that(shard("123456", "ABC", "B")["B"], equal_to(list("251346")))

    def test_server_outside_the_system_gets_nothing(self) -> None:
        assert_that(shard("12", "AB", "ABX"), equal_to({"A": ["1"], "B": ["2"]}))

    def test_all_small_clusters_match_the_reference_implementation(self) -> None:
        for ring in range(1, 6):
            servers = "ABCDE"[:ring]
            for count in range(7):
                data = "123456"[:count]
                subsets = (combinations(servers, size) for size in range(ring + 1))
                for eligible in chain.from_iterable(subsets):
                    assert_that(
                        shard(data, servers, eligible),
                        equal_to(reference_placement(data, servers, eligible)),
                    )

    @examples(200)
    @given(clusters())
    def test_large_clusters_match_the_reference_implementation(
        self, cluster: tuple[list[str], list[str], frozenset[str]]
    ) -> None:
        assert_that(shard(*cluster), equal_to(reference_placement(*cluster)))

    @examples(200)
    @given(clusters())
    def test_every_data_point_has_exactly_one_eligible_owner(
        self, cluster: tuple[list[str], list[str], frozenset[str]]
    ) -> None:
        data, servers, eligible = cluster
        held = shard(data, servers, eligible)
        assert_that(list(held), equal_to(servers))
        owned = [datum for points in held.values() for datum in points]
        assert_that(sorted(owned), equal_to(sorted(data) if eligible else []))
        owners = {server for server, points in held.items() if points}
        assert_that(owners - eligible, empty())

    @examples(200)
    @given(clusters())
    def test_loads_differ_by_at_most_one_with_larger_loads_first(
        self, cluster: tuple[list[str], list[str], frozenset[str]]
    ) -> None:
        data, servers, eligible = cluster
        held = shard(data, servers, eligible)
        loads = [len(held[server]) for server in servers if server in eligible]
        assert_that(loads, equal_to(sorted(loads, reverse=True)))
        if loads:
            assert_that(loads[0] - loads[-1], is_in([0, 1]))

    @examples(200)
    @given(clusters())
    def test_eligible_servers_keep_their_default_data_first_and_in_order(
        self, cluster: tuple[list[str], list[str], frozenset[str]]
    ) -> None:
        data, servers, eligible = cluster
        defaults, held = shard(data, servers, servers), shard(data, servers, eligible)
        for server in eligible:
            assert_that(held[server][: len(defaults[server])], equal_to(defaults[server]))
            taken = held[server][len(defaults[server]) :]
            assert_that(taken, equal_to(sorted(taken, key=data.index)))

    @examples(200)
    @given(clusters(), st.data())
    def test_first_failure_moves_only_the_data_of_the_failed_server(
        self, cluster: tuple[list[str], list[str], frozenset[str]], choice: st.DataObject
    ) -> None:
        data, servers, _ = cluster
        dead = choice.draw(st.sampled_from(servers))
        before = shard(data, servers, servers)
        after = shard(data, servers, set(servers) - {dead})
        for server in set(servers) - {dead}:
            assert_that(set(before[server]) - set(after[server]), empty())

    @examples(200)
    @given(clusters())
    def test_placement_is_deterministic_and_leaves_its_arguments_unchanged(
        self, cluster: tuple[list[str], list[str], frozenset[str]]
    ) -> None:
        data, servers, eligible = cluster
        first = shard(tuple(data), tuple(servers), sorted(eligible, reverse=True))
        shard(data, servers, servers)
        assert_that(shard(data, servers, eligible), equal_to(first))
        assert_that(cluster, equal_to((data, servers, eligible)))


class FailoverTests(SynchronousTestCase):
    """`failover` places all data on one server."""

    def test_first_eligible_server_gets_all_data_in_order(self) -> None:
        held = failover("21", "ABC", "ABC")
        assert_that(held, equal_to({"A": ["2", "1"], "B": [], "C": []}))
        held = failover("21", "ABC", {"C", "B"})
        assert_that(held, equal_to({"A": [], "B": ["2", "1"], "C": []}))

    def test_nothing_is_placed_without_an_eligible_server(self) -> None:
        assert_that(failover("21", "AB", "X"), equal_to({"A": [], "B": []}))


class ReplicateTests(SynchronousTestCase):
    """`replicate` places all data on every eligible server."""

    def test_only_eligible_servers_get_all_data_in_order(self) -> None:
        assert_that(
            replicate("21", "ABC", "AC"), equal_to({"A": ["2", "1"], "B": [], "C": ["2", "1"]})
        )

    def test_servers_do_not_share_a_list_object(self) -> None:
        held = replicate("21", "AB", "AB")
        held["A"].clear()
        assert_that(held["B"], contains_inanyorder("1", "2"))


class TopologiesTests(SynchronousTestCase):
    """The names that a configuration may use."""

    def test_configurable_types_match_the_topologies(self) -> None:
        assert_that(set(TYPES.values()), equal_to(set(TOPOLOGIES)))

    def test_configuration_agrees_on_the_single_owner_topologies(self) -> None:
        single = {name for name, topology in TOPOLOGIES.items() if topology.single_owner}
        assert_that(single, equal_to({"shard", "failover"}))
        assert_that(single, equal_to(set(ONE_OWNER)))
