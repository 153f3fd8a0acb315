"""Two that could take the same data point at the same moment: one of them does (R2)."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, equal_to, less_than, less_than_or_equal_to

from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from flip.simulation.invariants import Invariants
from flip.simulation.world import World
from tests.cluster.case import ClusterTestCase

LATENCIES = (0.1, 5, 25, 100)  # ms, from one node to another
HOOKS = Uniform(0.2, 0.21)  # seconds
CALM = 6.0  # seconds until all have reached one another for long


def three() -> dict[str, Any]:
    """Three servers and one data point, the first one's."""
    system = {"type": "shard", "alive": "x", "down": "x", "data": ["d"]}
    ids = ("a", "b", "c")
    return {
        "key": "secret",
        "servers": {
            id: {"ip": f"10.0.0.{place}", "port": 2200, "systems": ["s"]}
            for place, id in enumerate(ids, 1)
        },
        "cluster": {"system": {"s": system}},
    }


class CrossingTests(ClusterTestCase):
    """An owner that changes its mind while its heir takes over."""

    def calm(self, latency: float, *faults: str, older: str = "") -> World:
        """A cluster that has run for a while, and what will befall it.

        :param latency: ms.
        :param older: who does as older nodes do. That breaks a rule, so that none is checked.
        """
        world = World(three(), seed=1)
        if not older:
            self.invariants = Invariants(world)
        self.addCleanup(world.close)
        for machine in world.machines.values():
            machine.hook_time = HOOKS
        schedule_faults(
            world, [read(f"latency {latency * 0.8:g}-{latency}ms@0.001"), *map(read, faults)]
        )
        world.start()
        if older:  # they ask only voters, where there are some
            world[older].running_node.parts.reconciler.systems["s"]._voted = True
        world.run(CALM)
        return world

    def owners(self, world: World) -> list[str]:
        return [machine.id for machine in world.machines.values() if machine.served]

    def test_undrained_as_down_ends(self) -> None:
        """Whenever it is undrained, it comes back, and nobody else serves with it."""
        for latency in LATENCIES:
            for late in (-0.05, 0.0, 0.05):
                end = CALM + 1 + 0.25 + latency / 1000 + late
                world = self.calm(latency, f"drain a@{CALM + 1}-{end:.4f}")
                world.run(4)
                assert_that(self.owners(world), equal_to(["a"]), f"{latency} ms, {late} s")
                assert_that(self.invariants.overlaps.longest, equal_to(0.0))

    def test_older_nodes(self) -> None:
        """With a node that asks nobody it ends as it did before: one owner, and no to and fro."""
        for older in "ab":
            for latency in LATENCIES:
                end = CALM + 1 + 0.25 + latency / 1000
                world = self.calm(latency, f"drain a@{CALM + 1}-{end:.4f}", older=older)
                for machine in world.machines.values():
                    machine.runs.clear()
                both = 0.0
                for _ in range(200):
                    world.run(0.02)
                    both += 0.02 * (len(self.owners(world)) > 1)
                assert_that(self.owners(world), equal_to(["a"]), f"{older}, {latency} ms")
                assert_that(both, less_than(0.7), f"{older}, {latency} ms")
                hooks = [event for one in world.machines.values() for _, event, _ in one.runs]
                assert_that(len(hooks), less_than_or_equal_to(6), f"{older}, {latency} ms")
