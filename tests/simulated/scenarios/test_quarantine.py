"""Quarantine of a node that cannot hold its assigned resources, in simulated clusters."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_string, equal_to, less_than

from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    FLIP1_DOWN,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    holdings,
    is_converged,
    system,
)
from tests.simulated.steps import await_served
from tests.support.marks import first_tier

RETRY = 5.0  # seconds, `retry_after` of these tests


class QuarantineCase(ClusterTestCase):
    """The example cluster with a short `retry_after`."""

    def broken(self, *data: str, **settings: Any) -> World:
        """Start with `alive` failing on flip1 for these data points, and wait for the failover."""
        world = self.cluster(system(retry_after=RETRY * 1000, **settings))
        for datum in data or (ONE, TWO):
            world["flip1"].faults.failing_hooks.add(("alive", datum))
        world.start()
        self.await_holdings(world, FLIP1_DOWN)
        world.run(1)
        return world

    def moves(self, world: World, seconds: float, id: str = "flip") -> int:
        """Run for some seconds, and return the number of releases on a machine."""
        before = len(world[id].hooks.runs)
        world.run(seconds)
        return sum(event == "down" for _, event, _ in world[id].hooks.runs[before:])


class HookTests(QuarantineCase):
    """An `alive` that fails."""

    @first_tier  # rule R3-out
    def test_permanently_broken_node_does_not_disturb_the_owner(self) -> None:
        world = self.broken()
        assert_that(self.moves(world, 20 * RETRY), equal_to(0))
        (alarm,) = world["flip1"].running_node.parts.alarms.active()
        assert_that((alarm.code, alarm.subject), equal_to(("quarantined", "ip")))
        assert_that(str(alarm), contains_string("flip retry ip"))

    def test_node_broken_for_one_data_point_stays_quarantined(self) -> None:
        assert_that(self.moves(self.broken(TWO), 20 * RETRY), equal_to(0))

    def test_node_whose_alive_hangs_stays_quarantined(self) -> None:
        for settings in ({}, {"exclusive": True}):
            world = self.cluster(system(retry_after=RETRY * 1000, hook_timeout=2000, **settings))
            world["flip1"].faults.hanging_hooks |= {("alive", ONE), ("alive", TWO)}
            world.start()
            self.await_holdings(world, FLIP1_DOWN, 30)
            world.run(1)
            assert_that(self.moves(world, 20 * RETRY), equal_to(0))

    def test_group_with_a_failing_member_moves_as_a_whole_and_stays(self) -> None:
        world = self.cluster(system(retry_after=RETRY * 1000, data=[[ONE, TWO], "x"]))
        world["flip1"].faults.failing_hooks.add(("alive", TWO))
        world.start()
        everything = {"flip": {ONE, "x"}, "flip1": set[str](), "flip2": set[str]()}
        self.await_holdings(world, everything)
        world.run(1)
        assert_that(self.moves(world, 20 * RETRY), equal_to(0))

    def test_flapping_check_ends_the_quarantine_only_once(self) -> None:
        check = {"tcp": "127.0.0.1:80", "interval": 500, "timeout": 400, "rise": 1, "fall": 1}
        world = self.broken(check=check)
        moves = []
        for _ in range(6):
            world["flip1"].faults.checks.fails.add("ip")
            world.run(5)
            world["flip1"].faults.checks.fails.clear()
            moves.append(self.moves(world, 20))
        assert_that(moves, equal_to([1, 0, 0, 0, 0, 0]))

    def test_repeated_restarts_end_the_quarantine_at_most_once(self) -> None:
        world = self.broken()
        moves = []
        for _ in range(6):
            world["flip1"].kill()
            world.run(0.2)
            world["flip1"].start()
            moves.append(self.moves(world, 20))
        assert_that(sum(moves[1:]), equal_to(0))

    def test_time_spent_in_a_failing_release_does_not_count_as_quarantine(self) -> None:
        world = self.cluster(system(retry_after=1000, type="failover"))
        world["flip1"].faults.failing_hooks |= {
            (event, one) for event in ("alive", "down") for one in (ONE, TWO)
        }
        world.start()
        world.run(30)
        world["flip1"].faults.failing_hooks -= {("down", ONE), ("down", TWO)}
        self.await_holdings(world, FLIP1_DOWN, 31)
        assert_that(self.moves(world, 60), equal_to(0))

    def test_retry_ends_the_quarantine(self) -> None:
        world = self.broken()
        world["flip1"].faults.failing_hooks.clear()
        world["flip1"].running_node.parts.reconciler.retry()
        self.await_holdings(world, ALL_ACTIVE, 2)

    def test_first_restart_ends_the_quarantine(self) -> None:
        world = self.broken()
        world["flip1"].kill()
        world["flip1"].faults.failing_hooks.clear()
        world["flip1"].start()
        self.await_holdings(world, ALL_ACTIVE)

    def test_becoming_exclusive_does_not_end_the_quarantine(self) -> None:
        """The change is no evidence of recovery, but `flip retry` still applies."""
        for fixed, expected in ((True, ALL_ACTIVE), (False, FLIP1_DOWN)):
            world = self.broken()
            if fixed:
                world["flip1"].faults.failing_hooks.clear()
            changed = system(retry_after=RETRY * 1000, exclusive=True) | {"config_version": 1}
            base = world.configure(changed)
            for id in world.machines:
                world.reload(id, base)
            world.run(30)
            assert_that(holdings(world), equal_to(FLIP1_DOWN))
            world["flip1"].running_node.parts.reconciler.retry()
            world.run(30)
            assert_that(holdings(world), equal_to(expected), "\n".join(world.history))
            assert_that(self.moves(world, 20 * RETRY), equal_to(0))

    def test_previously_stable_owner_gets_exactly_one_more_attempt(self) -> None:
        world = self.example_cluster(retry_after=RETRY * 1000)
        world.run(70)
        world["flip1"].faults.failing_hooks.add(("alive", TWO))
        world["flip1"].reboot()
        world.run(0.3)
        world["flip1"].start()
        await_served(world, "flip", {ONE, TWO}, 20)
        assert_that(self.moves(world, 20 * RETRY), equal_to(1))

    def test_quarantined_node_retries_when_no_peer_can_serve(self) -> None:
        world = self.broken()
        world["flip"].reboot()
        world.run(10)
        world["flip1"].faults.failing_hooks.clear()
        everything = {"flip": set[str](), "flip1": {ONE, TWO}, "flip2": set[str]()}
        world.run(31)
        assert_that(holdings(world), equal_to(everything))
        assert_that(world["flip1"].eligibility_state("ip").name, equal_to("FIT"))

    def test_first_node_to_recover_serves_when_all_are_broken(self) -> None:
        for first, other in (("flip", "flip1"), ("flip1", "flip")):
            world = self.cluster(system(retry_after=RETRY * 1000))
            for id in (first, other):
                world[id].faults.failing_hooks |= {("alive", ONE), ("alive", TWO)}
            world.start()
            world.run(100)
            world[first].faults.failing_hooks.clear()
            world.run_until(lambda first=first, world=world: len(world[first].held()) == 2, 60)
            assert_that(self.moves(world, 60, first), equal_to(0))

    def test_data_point_that_fails_everywhere_causes_no_endless_moves(self) -> None:
        world = self.cluster(system(retry_after=RETRY * 1000, data=["x", "y", "z"]))
        for id in ("flip", "flip1"):
            world[id].faults.failing_hooks.add(("alive", "x"))
        world.start()
        world.run(100)
        moves = self.moves(world, 150) + self.moves(world, 150, "flip1")
        assert_that(moves, less_than(8))


class VanishingTests(QuarantineCase):
    """Held resources that are removed repeatedly by an external program."""

    def provided(self) -> World:
        """Start the example cluster with the address provider."""
        described = system(provider="address", config={"interface": "eth0"})
        for event in ("alive", "down"):
            del described["cluster"]["system"]["ip"][event]
        world = self.cluster(described)
        world.start()
        world.run_until(lambda: holdings(world) == ALL_ACTIVE and is_converged(world), SETTLING)
        return world

    def remove(self, world: World, id: str, times: int, pause: float) -> None:
        """Remove everything that a machine serves, as an external program would."""
        for _ in range(times):
            for point in sorted(world[id].resources.served):
                world[id].resources.take_away(point)
            world.run(pause)

    def test_node_that_keeps_losing_addresses_is_quarantined(self) -> None:
        world = self.provided()
        self.remove(world, "flip1", 4, 3)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        assert_that(self.moves(world, 300), equal_to(0))

    def test_occasionally_removed_address_is_restored_in_place(self) -> None:
        world = self.provided()
        self.remove(world, "flip1", 4, 70)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_node_whose_verify_hook_keeps_failing_is_quarantined(self) -> None:
        world = self.example_cluster(verify="looks", check_interval=5000)
        self.remove(world, "flip1", 10, 7)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))

    def test_addresses_stop_moving_when_every_node_loses_them(self) -> None:
        world = self.provided()
        for _ in range(10):
            self.remove(world, "flip1", 1, 2)
            self.remove(world, "flip", 1, 2)
        before = holdings(world)
        moves = []
        for _ in range(60):
            for id in ("flip", "flip1"):
                before = holdings(world)[id]
                self.remove(world, id, 1, 2)
                moves.append(holdings(world)[id] != before)
        assert_that(sum(moves), less_than(3))

    def test_address_that_cannot_be_restored_fails_over(self) -> None:
        world = self.provided()
        world["flip1"].faults.failing_hooks.add(("alive", TWO))
        self.remove(world, "flip1", 1, 5)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
