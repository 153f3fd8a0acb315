"""The invariants during a configuration change."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, empty, equal_to

import flip.reconciler.per_system.situations
from flip.reconciler.per_system.decision import Step
from flip.simulation.invariants.configurations import Configurations
from flip.simulation.schedules.schedule import Schedule
from flip.simulation.world import Violation, World
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.case import ClusterTestCase, holdings, larger
from tests.unit.simulation.violations import violation_of


def of_type(**settings: Any) -> dict[str, Any]:
    """Return three servers with three data points, and these settings for their system."""
    description = larger(3, 3)
    description["cluster"]["system"]["ip"] |= settings
    return description


class ConfigurationsTests(ClusterTestCase):
    """The combined view of the configurations that the machines run."""

    def changing(self, before: dict[str, Any], after: dict[str, Any]) -> tuple[World, list[Any]]:
        """Reload one node; return the world, its `Configurations` and the new configuration."""
        world = self.cluster(before)
        configurations = Configurations(world)
        world.start()
        base = world.configure(after)
        world.reload("n0", base)
        configurations.update()
        return world, [configurations, base]

    def test_longest_timings_apply_until_their_timers_expire(self) -> None:
        world, (found, base) = self.changing(
            larger(3, 3, ping_timeout=2000, gossip_interval=300),
            larger(3, 3, ping_timeout=500, gossip_interval=700),
        )
        for id in ("n1", "n2"):
            world.reload(id, base)
            found.update()
        assert_that((found.slowest.ping_timeout, found.slowest.gossip_interval), equal_to((2, 0.7)))
        assert_that(found.shortest_timeout, equal_to(0.5))
        world.run(20)
        assert_that(self.invariants.truth.configs.slowest.ping_timeout, equal_to(0.5))

    def test_single_ownership_follows_each_machines_own_file(self) -> None:
        world, _ = self.changing(of_type(type="replicate"), of_type(exclusive=True))
        single, point = self.invariants.truth.single, ("ip", "d0")
        found = single(point, world["n0"]), single(point, world["n1"]), single(point)
        assert_that(found, equal_to((True, False, False)))

    def test_unlisted_server_counts_as_unreachable_in_both_directions(self) -> None:
        _, (found, _) = self.changing(larger(3, 3), larger(2, 3))
        assert_that(found.apart["n0"], equal_to({"n2"}))
        assert_that(found.apart["n2"], equal_to({"n0"}))
        assert_that(found.apart["n1"], empty())


class NewConfigurationTests(ClusterTestCase):
    """Invariants that apply the new configuration."""

    def change(self, world: World, description: dict[str, Any]) -> None:
        base = world.configure(description)
        for id in world.machines:
            world.reload(id, base)

    def test_added_data_point_must_be_served(self) -> None:
        world = self.cluster(larger(3, 3))
        world.start()
        world.run(5)
        self.change(world, larger(3, 4, config_version=1))
        self.patch(flip.reconciler.per_system.situations, "decide", lambda now: Step.REST)
        with self.assertRaises(Violation) as caught:
            world.run(20)
        assert_that(caught.exception, violation_of("Served", "d3 .* unserved"))

    def test_change_reverted_before_any_node_got_it_converges_quickly(self) -> None:
        files = {"new": larger(3, 4), "old": larger(3, 3)}
        faults = ("rollout new@2", "rollout old@2.001")
        played = play(Schedule(larger(3, 3), 1, 4.0, faults, files=files))
        assert_that(played.recovery < 5, str(played))

    def test_holder_killed_as_its_system_turns_exclusive_gets_no_successor(self) -> None:
        world = self.cluster(larger(3, 3))
        world.start()
        world.run(5)
        self.change(world, of_type(exclusive=True))
        world["n0"].kill()
        world.run(20)
        assert_that(holdings(world)["n0"], equal_to({"d0"}))
        assert_that("d0" in holdings(world)["n1"] | holdings(world)["n2"], equal_to(False))

    def test_restarted_node_may_release_resources_of_a_removed_system(self) -> None:
        for settings in ({}, {"failback": {"after": 5000}}):
            both = larger(3, 3)
            systems = both["cluster"]["system"]
            systems["job"] = systems["ip"] | {"data": ["x", "y", "z"]} | settings
            for server in both["servers"].values():
                server["systems"] = ["ip", "job"]
            world = self.cluster(both)
            world.start()
            world.run_until(lambda world=world: len(world["n0"].held("job")) == 1, 5)
            world["n0"].kill()
            world.offer("n0", world.configure(larger(3, 3, config_version=1)))
            world["n0"].start()
            world.run_until(lambda world=world: not world["n0"].held("job"), 5)
            assert_that([*world["n0"].running_node.parts.reconciler.systems], equal_to(["ip"]))
