"""Health checks, failback and drain in whole clusters on virtual time."""

from __future__ import annotations

import itertools
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, less_than

from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    CHECK,
    FLIP1_DOWN,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    holdings,
    kinds,
    larger,
    system,
)
from tests.support.marks import first_tier, quick
from tests.support.matchers import has_item, is_not

MARKS = [first_tier]

FALL_TIME = 3 * 0.5 + 0.4 + 0.1  # seconds until three consecutive checks have failed
RISE_TIME = 2 * 0.5 + 0.1
HANDOVER = 0.3  # seconds: `delay`, two hooks, a message


def counts(world: World) -> dict[str, int]:
    """Return the number of data points that each machine serves."""
    return {id: len(held) for id, held in holdings(world).items()}


class ChecksCase(ClusterTestCase):
    """The example cluster with a health check."""

    def checked(self, **settings: Any) -> World:
        return self.example_cluster(**{"check": CHECK, **settings})

    def three(self, **settings: Any) -> World:
        """Start three servers with six data points and a health check."""
        description = larger(3, 6)
        description["cluster"]["system"]["ip"] |= {"check": CHECK, **settings}
        world = self.cluster(description)
        world.start()
        world.run_until(lambda: all(len(held) == 2 for held in holdings(world).values()), SETTLING)
        world.run(2)
        return world

    def fail_checks(self, world: World, *ids: str) -> None:
        """Make the health checks fail on these nodes."""
        for id in ids:
            world[id].faults.checks.fails.add("ip")
        world.fault(f"checks fail on {', '.join(ids)}")

    def heal(self, world: World, *ids: str) -> None:
        """Make the health checks pass again on these nodes."""
        for id in ids:
            world[id].faults.checks.fails.clear()
        world.fault(f"checks fail on {', '.join(ids)}", began=False)

    def hook_count(self, world: World, id: str) -> int:
        """Return the number of hooks that have run on a machine."""
        return len(world[id].hooks.runs)

    def eligibility_state(self, world: World, id: str) -> str:
        return world[id].running_node.parts.reconciler.eligibility.state("ip").name


@quick
class UnhealthyNodeTests(ChecksCase):
    """A service fails and recovers."""

    def test_resources_leave_an_unhealthy_node_and_return_on_recovery(self) -> None:
        world = self.checked()
        self.fail_checks(world, "flip1")
        assert_that(self.await_holdings(world, FLIP1_DOWN, 5), less_than(FALL_TIME + HANDOVER))
        assert_that(kinds(world["flip1"]), has_item("unfit"))
        self.heal(world, "flip1")
        assert_that(self.await_holdings(world, ALL_ACTIVE, 5), less_than(RISE_TIME + HANDOVER))
        assert_that(kinds(world["flip1"])[-1], equal_to("fit"))

    def test_hanging_check_fails_at_its_timeout(self) -> None:
        world = self.checked()
        world["flip1"].faults.checks.hangs.add("ip")
        world.fault("checks hang on flip1")
        self.await_holdings(world, FLIP1_DOWN, FALL_TIME + HANDOVER)

    def test_fewer_failures_than_fall_move_nothing(self) -> None:
        world = self.checked()
        before = self.hook_count(world, "flip"), self.hook_count(world, "flip1")
        for _ in range(5):
            self.fail_checks(world, "flip1")
            world.run(0.6)
            self.heal(world, "flip1")
            world.run(1.5)
        assert_that(
            (self.hook_count(world, "flip"), self.hook_count(world, "flip1")), equal_to(before)
        )

    def test_node_that_starts_unhealthy_acquires_nothing(self) -> None:
        world = self.cluster(self.description())
        self.fail_checks(world, "flip1")
        world.start()
        self.await_holdings(world, FLIP1_DOWN)
        world.run(10)
        taken = [event for _, event, _ in world["flip1"].hooks.runs if event == "alive"]
        assert_that(taken, empty())

    def description(self, **settings: Any) -> dict[str, Any]:
        return system(**{"check": CHECK, **settings})

    def test_stall_of_the_node_does_not_count_as_a_failed_check(self) -> None:
        world = self.checked()
        world["flip1"].freeze()
        world.run(1.2)  # not long enough to be voted down
        world["flip1"].thaw()
        world.run(3)
        assert_that(kinds(world["flip1"]), is_not(has_item("unfit")))
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_exclusive_resources_move_without_waiting_for_the_lease(self) -> None:
        world = self.checked(exclusive=True)
        self.fail_checks(world, "flip1")
        assert_that(self.await_holdings(world, FLIP1_DOWN, 5), less_than(FALL_TIME + 2 * HANDOVER))
        self.heal(world, "flip1")
        assert_that(self.await_holdings(world, ALL_ACTIVE, 5), less_than(RISE_TIME + 2 * HANDOVER))

    def test_unhealthy_node_releases_only_its_own_replicas(self) -> None:
        both = {"flip": {ONE, TWO}, "flip1": {ONE, TWO}, "flip2": set[str]()}
        world = self.cluster(self.description(type="replicate"))
        world.start()
        self.await_holdings(world, both)
        self.fail_checks(world, "flip1")
        self.await_holdings(world, {**both, "flip1": set()}, FALL_TIME + HANDOVER)
        self.heal(world, "flip1")
        self.await_holdings(world, both, RISE_TIME + HANDOVER)

    def test_failover_system_moves_as_a_whole_and_back(self) -> None:
        world = self.cluster(self.description(type="failover"))
        world.start()
        first = {"flip": set[str](), "flip1": {ONE, TWO}, "flip2": set[str]()}
        self.await_holdings(world, first)
        self.fail_checks(world, "flip1")
        self.await_holdings(world, FLIP1_DOWN, FALL_TIME + HANDOVER)
        self.heal(world, "flip1")
        self.await_holdings(world, first, RISE_TIME + HANDOVER)


@quick
class NoHealthyNodeTests(ChecksCase):
    """All servers are unhealthy."""

    def test_placement_stays_when_all_nodes_fail_together(self) -> None:
        world = self.checked()
        before = self.hook_count(world, "flip"), self.hook_count(world, "flip1")
        self.fail_checks(world, "flip", "flip1")
        world.run(10)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))
        assert_that(kinds(world["flip"]), has_item("nobody-fit"))
        started = (
            self.hook_count(world, "flip") - before[0] + self.hook_count(world, "flip1") - before[1]
        )
        # The node whose checks fail first may release before its peer's checks have failed.
        assert_that(started, less_than(5))

    def test_resources_stay_on_the_last_node_to_fail(self) -> None:
        world = self.checked()
        self.fail_checks(world, "flip1")
        self.await_holdings(world, FLIP1_DOWN, 5)
        self.fail_checks(world, "flip")
        world.run(10)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        self.heal(world, "flip1")
        everything = {"flip": set[str](), "flip1": {ONE, TWO}, "flip2": set[str]()}
        self.await_holdings(world, everything, 5)

    def test_unhealthy_node_takes_over_from_a_dead_owner(self) -> None:
        """A degraded service may be better than none."""
        world = self.checked()
        self.fail_checks(world, "flip", "flip1")
        world.run(5)
        world["flip1"].reboot()
        self.await_holdings(world, FLIP1_DOWN, 5)

    def test_cluster_that_starts_unhealthy_still_serves(self) -> None:
        description = larger(3, 6)
        description["cluster"]["system"]["ip"] |= {"check": CHECK}
        world = self.cluster(description)
        self.fail_checks(world, "n0", "n1", "n2")
        world.start()
        world.run_until(lambda: sum(counts(world).values()) == 6, SETTLING)
        world.run(5)
        assert_that(sum(counts(world).values()), equal_to(6))

    def test_release_policy_leaves_everything_unserved(self) -> None:
        world = self.checked(all_unfit="release")
        self.fail_checks(world, "flip", "flip1")
        self.await_holdings(world, {"flip": set(), "flip1": set(), "flip2": set()}, 5)
        self.heal(world, "flip", "flip1")
        self.await_holdings(world, ALL_ACTIVE, 5)


class FailbackTests(ChecksCase):
    """Manual and delayed failback."""

    def test_recovered_node_waits_for_undrain(self) -> None:
        world = self.checked(failback="manual")
        self.fail_checks(world, "flip1")
        self.await_holdings(world, FLIP1_DOWN, 5)
        self.heal(world, "flip1")
        world.run(10)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        assert_that(self.eligibility_state(world, "flip1"), equal_to("RETURNED"))
        world["flip1"].running_node.parts.reconciler.failback.undrain(("ip",))
        world.fault("drain of flip1", began=False)
        self.await_holdings(world, ALL_ACTIVE, HANDOVER)

    def test_failback_wait_follows_a_crash_and_survives_reboots(self) -> None:
        world = self.checked(failback="manual")
        world["flip1"].reboot()
        self.await_holdings(world, FLIP1_DOWN, 5)
        for _ in range(2):
            world["flip1"].start()
            world.run(15)
            assert_that(holdings(world), equal_to(FLIP1_DOWN))
            assert_that(self.eligibility_state(world, "flip1"), equal_to("RETURNED"))
            world["flip1"].reboot()
            world.run(5)

    def test_cold_start_in_any_order_needs_no_manual_failback(self) -> None:
        for order in itertools.permutations(("n0", "n1", "n2")):
            description = larger(3, 6)
            description["cluster"]["system"]["ip"] |= {"check": CHECK, "failback": "manual"}
            world = self.cluster(description)
            for id in order:
                world[id].start()
                world.run(0.05)
            world.run(SETTLING)
            assert_that(
                counts(world),
                equal_to(dict.fromkeys(order, 2)),
            )

    def test_reboot_of_all_nodes_needs_no_manual_failback(self) -> None:
        world = self.three(failback="manual")
        for id in ("n0", "n1", "n2"):
            world[id].reboot()
        world.run(10)
        world.start()
        world.run(SETTLING)
        assert_that([*counts(world).values()], equal_to([2, 2, 2]))

    def test_node_voted_down_in_a_partition_waits_for_failback(self) -> None:
        world = self.three(failback="manual")
        world.cut(["n0"], ["n1", "n2"])
        world.run(8)
        world.heal()
        world.run(8)
        assert_that(counts(world)["n0"], equal_to(0))
        assert_that(self.eligibility_state(world, "n0"), equal_to("RETURNED"))
        assert_that(sum(counts(world).values()), equal_to(6))

    def test_failure_of_a_third_node_moves_nothing_to_a_waiting_one(self) -> None:
        world = self.three(failback="manual")
        self.fail_checks(world, "n0")
        world.run(5)
        self.heal(world, "n0")
        world.run(5)
        self.fail_checks(world, "n1")
        world.run(5)
        assert_that(
            counts(world),
            equal_to({"n0": 0, "n1": 0, "n2": 6}),
        )
        self.heal(world, "n1")
        world.run(5)
        assert_that(
            counts(world),
            equal_to({"n0": 0, "n1": 0, "n2": 6}),
        )

    def test_waiting_nodes_share_the_resources_when_the_owner_dies(self) -> None:
        world = self.three(failback="manual")
        for id in ("n0", "n1"):
            self.fail_checks(world, id)
            world.run(5)
            self.heal(world, id)
            world.run(5)
        assert_that(len(holdings(world)["n2"]), equal_to(6))
        world["n2"].reboot()
        world.run(8)
        assert_that(
            counts(world),
            equal_to({"n0": 3, "n1": 3, "n2": 0}),
        )
        world["n2"].start()
        world.run(15)
        assert_that(
            counts(world),
            equal_to({"n0": 3, "n1": 3, "n2": 0}),
        )

    def test_delayed_failback_happens_after_the_configured_time(self) -> None:
        world = self.checked(failback={"after": 5000})
        self.fail_checks(world, "flip1")
        self.await_holdings(world, FLIP1_DOWN, 5)
        self.heal(world, "flip1")
        world.run(RISE_TIME + 4)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        self.await_holdings(world, ALL_ACTIVE, 1 + HANDOVER)

    def test_waiting_node_names_the_undrain_command(self) -> None:
        world = self.checked(failback="manual")
        self.fail_checks(world, "flip1")
        self.await_holdings(world, FLIP1_DOWN, 5)
        self.heal(world, "flip1")
        world.run(3)
        eligibility = world["flip1"].running_node.parts.reconciler.eligibility
        assert_that(eligibility.reasons("ip") or "", contains_string("flip undrain"))
