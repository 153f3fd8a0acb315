"""Network faults: packet loss, reordering, and partitions of every kind."""

from __future__ import annotations

from itertools import permutations

from hamcrest import assert_that, equal_to, greater_than, less_than

from flip.cluster.membership.member import State
from flip.simulation.distributions import Uniform
from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    DETECTION,
    FLIP1_DOWN,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    holdings,
    is_converged,
    larger,
    system,
)
from tests.simulated.steps import await_served, cut_all
from tests.support.marks import first_tier, quick
from tests.support.samples import sampled

PAIRS = (("flip", "flip1"), ("flip", "flip2"), ("flip1", "flip2"))


def downs(world: World) -> list[str]:
    """Return the `down` events that any running node has recorded."""
    return [
        f"{machine.id}: {event.text}"
        for machine in world.machines.values()
        if machine.node is not None
        for event in machine.node.journal.events(10_000)
        if event.kind == "down"
    ]


class LossTests(ClusterTestCase):
    """Datagrams that are lost, duplicated, delayed or reordered."""

    @first_tier  # rule S2
    @sampled(range(3, 6))
    def test_thirty_percent_loss_causes_no_false_verdict(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            world.network.loss = 0.3
            world.run(600)
            assert_that(downs(world), equal_to([]))
            self.expect(world, ALL_ACTIVE)

    def test_cluster_starts_at_twenty_percent_loss(self) -> None:
        for seed in range(5):
            world = self.cluster(seed=seed)
            world.network.loss = 0.2
            world.start()
            self.await_holdings(world, ALL_ACTIVE, 10)

    @sampled(range(3))
    def test_failover_tolerates_duplicated_and_reordered_datagrams(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            world.network.duplication = 0.5
            world.network.latency = Uniform(0.0005, 0.15)
            world["flip1"].reboot()
            self.await_holdings(world, FLIP1_DOWN)
            world["flip1"].start()
            self.await_holdings(world, ALL_ACTIVE)
            world.run(10)
            self.expect(world, ALL_ACTIVE)

    def test_dead_member_is_detected_at_twenty_percent_loss(self) -> None:
        world = self.example_cluster()
        world.network.loss = 0.2
        world["flip1"].reboot()
        assert_that(self.await_holdings(world, FLIP1_DOWN), less_than(2 * DETECTION))

    def test_small_cluster_fails_over_and_back_without_tcp(self) -> None:
        world = self.cluster()
        world.network.udp_only = True
        world.start()
        self.await_holdings(world, ALL_ACTIVE)
        world["flip1"].reboot()
        self.await_holdings(world, FLIP1_DOWN)
        world["flip1"].start()
        self.await_holdings(world, ALL_ACTIVE)


@first_tier  # guarantees
class OneWayTests(ClusterTestCase):
    """Members that can only receive, or only send."""

    def test_member_that_cannot_receive_is_voted_down(self) -> None:
        world = self.example_cluster()
        world.cut(world.others("flip1"), ["flip1"], one_way=True)
        await_served(world, "flip", {ONE, TWO}, SETTLING)
        world.run(30)
        for id in ("flip", "flip2"):
            assert_that(world[id].state("flip1"), equal_to(State.DOWN))
            other = "flip" if id == "flip2" else "flip2"
            assert_that(world[id].state(other), equal_to(State.ALIVE))
        assert_that(world["flip1"].running_node.parts.membership.has_quorum, equal_to(False))
        world.heal()
        self.await_holdings(world, ALL_ACTIVE)

    def test_member_that_cannot_send_is_voted_down(self) -> None:
        world = self.example_cluster()
        world.cut(["flip1"], world.others("flip1"), one_way=True)
        await_served(world, "flip", {ONE, TWO}, SETTLING)
        world.run(30)
        for id in ("flip", "flip2"):
            assert_that(world[id].state("flip1"), equal_to(State.DOWN))
        world.heal()
        self.await_holdings(world, ALL_ACTIVE)

    def test_broken_link_between_two_nodes_moves_nothing(self) -> None:
        """The third node relays their probes."""
        for pair in PAIRS:
            world = self.example_cluster()
            world.cut(pair[:1], pair[1:])
            world.run(60)
            assert_that(downs(world), equal_to([]))
            assert_that(holdings(world), equal_to(ALL_ACTIVE))
            world.heal()
            world.run(SETTLING)
            self.expect(world, ALL_ACTIVE)

    def test_one_way_link_between_two_nodes_moves_nothing(self) -> None:
        for pair in PAIRS:
            for here, there in (pair, pair[::-1]):
                world = self.example_cluster()
                world.cut([here], [there], one_way=True)
                world.run(60)
                assert_that(downs(world), equal_to([]))
                assert_that(holdings(world), equal_to(ALL_ACTIVE))


@quick
@first_tier  # guarantees
class PartitionTests(ClusterTestCase):
    """Partitions between groups of nodes."""

    def test_majority_takes_over_while_the_minority_keeps_its_own(self) -> None:
        world = self.example_cluster()
        world.cut(["flip1"], world.others("flip1"))
        await_served(world, "flip", {ONE, TWO}, SETTLING)
        world.run(30)
        assert_that(world["flip1"].held(), equal_to({TWO}))

    def test_minority_releases_if_on_isolation_is_release(self) -> None:
        world = self.example_cluster(on_isolation="release")
        world.cut(["flip1"], world.others("flip1"))
        self.await_holdings(world, FLIP1_DOWN, 10)
        world.run(30)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        world.heal()
        self.await_holdings(world, ALL_ACTIVE)
        world.run(5)
        self.expect(world, ALL_ACTIVE)

    @sampled(range(20))
    def test_remaining_owner_reannounces_after_the_other_releases(self, seeds) -> None:
        """Rule R6."""
        for seed in seeds:
            world = self.example_cluster(seed)
            world.cut(["flip1"], world.others("flip1"))
            await_served(world, "flip", {ONE, TWO}, SETTLING)
            world.run(world.rng.uniform(0, 20))
            for machine in world.machines.values():
                machine.hooks.runs.clear()
            self.invariants.overlaps.longest = 0.0
            healed = world.now
            world.heal()
            self.await_holdings(world, ALL_ACTIVE)
            world.run(5)
            self.expect(world, ALL_ACTIVE)
            releases = [
                at
                for at, event, datum in world["flip"].hooks.runs
                if (event, datum) == ("down", TWO)
            ]
            announcements = [
                at
                for at, event, datum in world["flip1"].hooks.runs
                if (event, datum) == ("alive", TWO)
            ]
            assert_that(len(releases), equal_to(1), f"seed {seed}")
            assert_that(max(announcements), greater_than(releases[0]), f"seed {seed}")
            # A regular or pending probe detects the healing within one interval.
            assert_that(max(announcements) - healed, less_than(2.0), f"seed {seed}")

    @sampled((0.0, 0.3, 1.0, 2.0), small=(1.0,))
    def test_total_partition_healing_in_any_order_moves_nothing(self, pauses) -> None:
        for order in permutations(PAIRS):
            for pause in pauses:
                world = self.example_cluster()
                cut_all(world)
                world.run(15)
                for here, there in order:
                    world.heal([here], [there])
                    world.run(pause)
                    assert_that(holdings(world), equal_to(ALL_ACTIVE), f"{order} {pause}")
                world.run(SETTLING)
                self.expect(world, ALL_ACTIVE)
                moved = [
                    r
                    for m in world.machines.values()
                    for r in m.hooks.runs
                    if r[1] == "down" and r[0] > 15
                ]
                assert_that(moved, equal_to([]), f"{order} {pause}")

    def test_even_split_of_four_nodes_moves_nothing(self) -> None:
        world = self.cluster(larger(4, 8))
        world.start()
        world.run_until(
            lambda: is_converged(world) and all(len(h) == 2 for h in holdings(world).values()), 20
        )
        before = holdings(world)
        world.cut(["n0", "n1"], ["n2", "n3"])
        world.run(30)
        assert_that(holdings(world), equal_to(before))
        world.heal()
        world.run(SETTLING)
        self.expect(world, before)

    def test_three_of_five_take_over_while_two_keep_their_own(self) -> None:
        world = self.cluster(larger(5, 10))
        world.start()
        world.run_until(
            lambda: is_converged(world) and all(len(h) == 2 for h in holdings(world).values()), 20
        )
        before = holdings(world)
        world.cut(["n0", "n1"], ["n2", "n3", "n4"])
        world.run_until(lambda: sum(len(world[id].held()) for id in ("n2", "n3", "n4")) == 10, 20)
        assert_that(
            {id: world[id].held() for id in ("n0", "n1")},
            equal_to({id: before[id] for id in ("n0", "n1")}),
        )
        world.heal()
        world.run(SETTLING)
        self.expect(world, before)


class IsolatedStartTests(ClusterTestCase):
    """Nodes that start during a partition."""

    def test_node_restarted_in_isolation_keeps_its_leftovers(self) -> None:
        world = self.cluster(system())
        world.start()
        self.await_holdings(world, ALL_ACTIVE)
        world.run(3)
        world.cut(["flip1"], world.others("flip1"))
        world["flip1"].kill()
        world.run(0.1)
        world["flip1"].start()
        world.run(30)
        assert_that(world["flip1"].held(), equal_to({TWO}))
        world.heal()
        self.await_holdings(world, ALL_ACTIVE)
        world.run(5)
        self.expect(world, ALL_ACTIVE)
