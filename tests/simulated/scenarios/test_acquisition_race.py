"""Only one of two nodes that race for a data point acquires it (R2)."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, equal_to, less_than, less_than_or_equal_to

from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.scenarios.case import ClusterTestCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety

LATENCIES = (0.1, 5, 25, 100)  # ms, from one node to another
HOOKS = Uniform(0.2, 0.21)  # seconds
WARM_UP = 6.0  # seconds until the cluster is stable


def three() -> dict[str, Any]:
    """Return three servers and one data point, whose default owner is the first."""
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


class AcquisitionRaceTests(ClusterTestCase):
    """An owner is undrained while the next owner takes over."""

    def warmed_up(self, latency: float, *faults: str, older: str = "") -> World:
        """Return a stable cluster with these faults scheduled.

        :param latency: in milliseconds.
        :param older: a node that behaves like an older version. That violates an invariant, so none
            is checked.
        """
        world = World(three(), seed=1)
        if not older:
            self.invariants = Invariants(world)
        self.addCleanup(world.close)
        for machine in world.machines.values():
            machine.hooks.duration = HOOKS
        schedule_faults(
            world, [read(f"latency {latency * 0.8:g}-{latency}ms@0.001"), *map(read, faults)]
        )
        world.start()
        if older:  # older versions consult only lease voters, if there are any
            world[older].running_node.parts.reconciler.systems["s"]._voted = True
        world.run(WARM_UP)
        return world

    def owners(self, world: World) -> list[str]:
        return [machine.id for machine in world.machines.values() if machine.resources.served]

    def test_undrain_at_the_end_of_a_release_causes_no_overlap(self) -> None:
        for latency in LATENCIES:
            for late in (-0.05, 0.0, 0.05):
                end = WARM_UP + 1 + 0.25 + latency / 1000 + late
                world = self.warmed_up(latency, f"drain a@{WARM_UP + 1}-{end:.4f}")
                world.run(4)
                assert_that(self.owners(world), equal_to(["a"]), f"{latency} ms, {late} s")
                assert_that(self.invariants.overlaps.longest, equal_to(0.0))

    def test_race_with_an_older_node_ends_with_one_stable_owner(self) -> None:
        """An older node does not check for rival claims, so a brief overlap remains."""
        for older in "ab":
            for latency in LATENCIES:
                end = WARM_UP + 1 + 0.25 + latency / 1000
                world = self.warmed_up(latency, f"drain a@{WARM_UP + 1}-{end:.4f}", older=older)
                for machine in world.machines.values():
                    machine.hooks.runs.clear()
                both = 0.0
                for _ in range(200):
                    world.run(0.02)
                    both += 0.02 * (len(self.owners(world)) > 1)
                assert_that(self.owners(world), equal_to(["a"]), f"{older}, {latency} ms")
                assert_that(both, less_than(0.7), f"{older}, {latency} ms")
                hooks = [event for one in world.machines.values() for _, event, _ in one.hooks.runs]
                assert_that(len(hooks), less_than_or_equal_to(6), f"{older}, {latency} ms")
