"""The base class of tests that reload a cluster."""

from typing import Any

from flip.allocation import plan
from flip.config import Config
from flip.simulation.world import World
from tests.simulated.scenarios.case import ClusterTestCase


def planned(config: Config) -> dict[str, set[str]]:
    """Return the data points that each server should serve."""
    return {id: set(data) for id, data in plan(config)["ip"].items()}


class ReloadTestCase(ClusterTestCase):
    """Base class for tests that reload a converged cluster."""

    def running(self, description: dict[str, Any]) -> World:
        """Start a cluster, and wait until it serves the planned placement."""
        world = self.cluster(description)
        world.start()
        self.await_holdings(world, planned(world.base))
        world.run(3)
        return world

    def reload(self, world: World, description: dict[str, Any], pause: float = 0.1) -> Config:
        """Reload each running node in turn with a new file."""
        base = world.configure(description)
        for machine in world.machines.values():
            if machine.id in base.servers and machine.node is not None:
                world.reload(machine.id, base)
                world.run(pause)
        return base

    def hooks(self, world: World) -> list[tuple[str, str, str]]:
        """Return the node, event and data point of each hook run, in order."""
        runs = [
            (at, id, event, datum)
            for id in world.machines
            for at, event, datum in world[id].hooks.runs
        ]
        return [(id, event, datum) for _, id, event, datum in sorted(runs)]
