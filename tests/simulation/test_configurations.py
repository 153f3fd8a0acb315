"""The safety rules while a cluster goes from one configuration to the next."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to

import flip.reconciler.situations
from flip.reconciler.decision import Step
from flip.simulation.invariants.configurations import Configurations
from flip.simulation.schedules.play import play
from flip.simulation.schedules.schedule import Schedule
from flip.simulation.world import Violation, World
from tests.cluster.case import ClusterTestCase, holdings, larger


def of_type(**settings: Any) -> dict[str, Any]:
    """Three servers with three data points, and other settings of their system."""
    description = larger(3, 3)
    description["cluster"]["system"]["ip"] |= settings
    return description


class ConfigurationsTests(ClusterTestCase):
    """What the machines of one world have in common."""

    def changing(self, before: dict[str, Any], after: dict[str, Any]) -> tuple[World, list[Any]]:
        """A cluster of which one node has changed over, and what that comes to."""
        world = self.cluster(before)
        configurations = Configurations(world)
        world.start()
        base = world.configure(after)
        world.reload("n0", base)
        configurations.update()
        return world, [configurations, base]

    def test_times(self) -> None:
        """The longest timings count until the timers that used them have run out."""
        world, (found, base) = self.changing(
            larger(3, 3, ping_timeout=2000, gossip_interval=300),
            larger(3, 3, ping_timeout=500, gossip_interval=700),
        )
        for id in ("n1", "n2"):
            world.reload(id, base)
            found.update()
        assert_that((found.slowest.ping_timeout, found.slowest.gossip_interval), equal_to((2, 0.7)))
        assert_that(found.patience, equal_to(0.5))
        world.run(20)
        assert_that(self.invariants.truth.configs.slowest.ping_timeout, equal_to(0.5))

    def test_rules_of_a_system(self) -> None:
        """A data point has a single owner for exactly the machines whose own file says so."""
        world, _ = self.changing(of_type(type="replicate"), of_type(exclusive=True))
        single, point = self.invariants.truth.single, ("ip", "d0")
        found = single(point, world["n0"]), single(point, world["n1"]), single(point)
        assert_that(found, equal_to((True, False, False)))

    def test_servers(self) -> None:
        """Who is not listed is not heard."""
        _, (found, _) = self.changing(larger(3, 3), larger(2, 3))
        assert_that(found.apart["n0"], equal_to({"n2"}))
        assert_that(found.apart["n2"], equal_to({"n0"}))
        assert_that(found.apart["n1"], empty())


class FollowingTests(ClusterTestCase):
    """Rules that go by the new configuration."""

    def change(self, world: World, description: dict[str, Any]) -> None:
        base = world.configure(description)
        for id in world.machines:
            world.reload(id, base)

    def test_new_data(self) -> None:
        """A data point that was added has to be served like any other."""
        world = self.cluster(larger(3, 3))
        world.start()
        world.run(5)
        self.change(world, larger(3, 4, config_version=1))
        self.patch(flip.reconciler.situations, "decide", lambda now: Step.REST)
        with self.assertRaises(Violation) as caught:
            world.run(20)
        assert_that(str(caught.exception), contains_string("Served: d3 of ip has been unserved"))

    def test_taken_back(self) -> None:
        """A change is over that takes back one which nobody had got yet."""
        files = {"new": larger(3, 4), "old": larger(3, 3)}
        faults = ("rollout new@2", "rollout old@2.001")
        played = play(Schedule(larger(3, 3), 1, 4.0, faults, files=files))
        assert_that(played.recovery < 5, str(played))

    def test_left_from_before(self) -> None:
        """A holder that dies while its system becomes exclusive gets no second owner."""
        world = self.cluster(larger(3, 3))
        world.start()
        world.run(5)
        self.change(world, of_type(exclusive=True))
        world["n0"].kill()
        world.run(20)
        assert_that(holdings(world)["n0"], equal_to({"d0"}))
        assert_that("d0" in holdings(world)["n1"] | holdings(world)["n2"], equal_to(False))

    def test_left_by_an_earlier_life(self) -> None:
        """A node that starts with a file without a system lets go of what is left, unjudged."""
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
