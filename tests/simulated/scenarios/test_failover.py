"""Basic failover in the README's example cluster, and starts and stops of all kinds."""

from __future__ import annotations

from hamcrest import assert_that, equal_to, greater_than, less_than, not_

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
)
from tests.simulated.steps import await_end, await_fired, cut_all
from tests.support.marks import quick
from tests.support.samples import sampled


@quick
class FailoverTests(ClusterTestCase):
    """Normal operation, failover, failback and a total partition."""

    def test_new_cluster_serves_everything_within_1500_ms(self) -> None:
        world = self.cluster()
        world.start()
        assert_that(self.await_holdings(world, ALL_ACTIVE), less_than(1.5))
        world.run(20)
        self.expect(world, ALL_ACTIVE)

    @sampled(range(10))
    def test_failover_follows_a_crash_within_the_detection_time(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            world["flip1"].reboot()
            took = self.await_holdings(world, FLIP1_DOWN)
            assert_that(took, less_than(DETECTION + 0.5))
            world.run(1)
            assert_that(world["flip"].state("flip1"), equal_to(State.DOWN))
            assert_that(world["flip2"].state("flip1"), equal_to(State.DOWN))
            world.run(20)
            self.expect(world, FLIP1_DOWN)

    def test_returning_node_fails_back_without_overlap(self) -> None:
        world = self.example_cluster()
        world["flip1"].reboot()
        self.await_holdings(world, FLIP1_DOWN)
        world.run(5)
        self.invariants.overlaps.longest = 0.0
        world["flip1"].start()
        assert_that(self.await_holdings(world, ALL_ACTIVE), less_than(3.0))
        world.run(5)
        self.expect(world, ALL_ACTIVE)
        assert_that(self.invariants.overlaps.longest, equal_to(0.0))

    @sampled(range(5))
    def test_total_partition_moves_nothing_during_or_after(self, seeds) -> None:
        for seed in seeds:
            self.check_total_partition(self.example_cluster(seed))

    def check_total_partition(self, world: World) -> None:
        runs = {machine.id: len(machine.hooks.runs) for machine in world.machines.values()}
        cut_all(world)
        world.run(60)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))
        for machine in world.machines.values():
            assert_that(machine.running_node.parts.membership.has_quorum, equal_to(False))
            assert_that(len(machine.hooks.runs), equal_to(runs[machine.id]))
            # A node that reaches no peer must assume that it is the isolated one.
            accused = [e.text for e in machine.running_node.journal.events(100) if "down" in e.kind]
            assert_that(accused, equal_to([]))
        world.heal()
        world.run(SETTLING)
        self.expect(world, ALL_ACTIVE)
        for machine in world.machines.values():
            assert_that(
                [run for run in machine.hooks.runs if run[1] == "down" and run[0] > 60],
                equal_to([]),
            )


@quick
class StartTests(ClusterTestCase):
    """Machines and processes that start."""

    def test_node_that_starts_alone_acquires_nothing(self) -> None:
        world = self.cluster()
        world.start("flip1")
        world.run(60)
        assert_that(world["flip1"].held(), equal_to(set()))

    def test_two_of_three_acquire_everything_if_the_third_never_starts(self) -> None:
        world = self.cluster()
        world.start("flip", "flip2")
        self.await_holdings(world, FLIP1_DOWN, 10)

    @sampled(range(5))
    def test_mass_restart_releases_nothing(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            for machine in world.machines.values():
                machine.kill()
            world.run(3)
            for machine in world.machines.values():
                world.schedule(world.rng.uniform(0, 1), machine.start)
            world.run(SETTLING)
            self.expect(world, ALL_ACTIVE)
            for machine in world.machines.values():
                for other in world.others(machine.id):
                    assert_that(machine.state(other), equal_to(State.ALIVE))
            held = [
                run
                for machine in world.machines.values()
                for run in machine.hooks.runs
                if run[1] == "down" and run[2] in ALL_ACTIVE[machine.id]
            ]
            assert_that(held, equal_to([]))

    def test_placement_is_restored_after_a_total_power_failure(self) -> None:
        """Scenario K1."""
        world = self.example_cluster()
        for machine in world.machines.values():
            machine.reboot()
        world.run(3)
        world.start()
        self.await_holdings(world, ALL_ACTIVE)

    def test_node_serves_again_after_an_undetected_reboot(self) -> None:
        """Scenario K1."""
        world = self.example_cluster()
        world["flip1"].reboot()
        world.run(0.2)
        world["flip1"].start()
        assert_that(self.await_holdings(world, ALL_ACTIVE), less_than(5.0))

    def test_restarted_owner_keeps_the_resources_of_a_dead_member(self) -> None:
        """Scenario K7."""
        world = self.example_cluster()
        world["flip1"].reboot()
        self.await_holdings(world, FLIP1_DOWN)
        world.run(2)
        for id in ("flip", "flip2"):
            world[id].kill()
        world.run(0.5)
        world.start("flip", "flip2")
        for _ in range(200):
            world.run(0.1)
            assert_that(holdings(world), equal_to(FLIP1_DOWN))

    def test_placement_recovers_after_a_killed_node_left_resources(self) -> None:
        """Rule R4."""
        world = self.example_cluster()
        world["flip1"].kill()
        self.await_holdings(world, {"flip": {ONE, TWO}, "flip1": {TWO}, "flip2": set()})
        world.run(5)
        world["flip"].running_node.parts.membership.own.amend()
        world["flip1"].start()
        self.await_holdings(world, ALL_ACTIVE)
        world.run(5)
        self.expect(world, ALL_ACTIVE)

    def test_node_without_a_database_cleans_up_foreign_resources(self) -> None:
        """Rule R4."""
        world = self.example_cluster()
        world["flip1"].kill()
        world["flip1"].lose_disk()
        world["flip1"].resources.serve(("ip", ONE))
        world.start("flip1")
        self.await_holdings(world, ALL_ACTIVE)
        world.run(5)
        self.expect(world, ALL_ACTIVE)


@quick
class LeaveTests(ClusterTestCase):
    """A graceful stop (R5)."""

    @sampled(range(10))
    def test_stopping_node_hands_over_without_overlap_and_exits(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            world["flip1"].leave()
            took = self.await_holdings(world, FLIP1_DOWN)
            assert_that(took, less_than(0.5))
            world.run(10)
            assert_that(world["flip1"].node, equal_to(None))
            assert_that(world["flip"].state("flip1"), equal_to(State.LEFT))
            assert_that(self.invariants.overlaps.longest, equal_to(0.0))
            self.expect(world, FLIP1_DOWN)

    def test_handover_costs_only_two_hooks_and_a_message(self) -> None:
        world = self.example_cluster()
        world["flip"].hooks.duration = world["flip1"].hooks.duration = Uniform(0.01, 0.01)
        world["flip1"].leave()
        self.await_holdings(world, FLIP1_DOWN)
        down = max(at for at, event, _ in world["flip1"].hooks.runs if event == "down")
        up = max(at for at, event, _ in world["flip"].hooks.runs if event == "alive")
        assert_that(up - down, less_than(0.015))

    def test_node_that_cannot_release_exits_without_announcing_it_left(self) -> None:
        world = self.example_cluster()
        world["flip1"].faults.failing_hooks.add(("down", TWO))
        world["flip1"].leave()
        took = await_end(world, world["flip1"], 10)
        assert_that(took, greater_than(5))
        assert_that(world["flip"].state("flip1"), not_(equal_to(State.LEFT)))
        world.run(5)
        assert_that(world["flip"].state("flip1"), equal_to(State.DOWN))

    def test_last_nodes_to_stop_do_not_wait_for_a_next_owner(self) -> None:
        world = self.example_cluster()
        for id in ("flip1", "flip", "flip2"):
            done = world[id].leave()
            assert_that(await_fired(world, done, 5), less_than(3))
        assert_that(holdings(world), equal_to({id: set() for id in world.machines}))

    def test_stopped_node_gets_its_share_back_on_return(self) -> None:
        world = self.example_cluster()
        world["flip1"].leave()
        world.run(5)
        world["flip1"].start()
        assert_that(self.await_holdings(world, ALL_ACTIVE), less_than(5))
        world.run(5)
        self.expect(world, ALL_ACTIVE)


class LargerTests(ClusterTestCase):
    """Clusters of more than three nodes."""

    @sampled(10, small=2)
    def test_ten_nodes_stay_balanced_through_two_failures_and_fail_back(self, share) -> None:
        world = self.cluster(larger(10, 10 * share))
        world.start()
        world.run_until(
            lambda: is_converged(world) and all(len(h) == share for h in holdings(world).values()),
            20,
        )
        before = holdings(world)
        for id in ("n3", "n7"):
            world[id].reboot()
        world.run_until(lambda: sum(map(len, holdings(world).values())) == 10 * share, 20)
        world.run(10)
        counts = [len(held) for id, held in holdings(world).items() if id not in ("n3", "n7")]
        assert_that(max(counts) - min(counts), less_than(2))
        world.start("n3", "n7")
        world.run_until(lambda: holdings(world) == before and is_converged(world), 20)
