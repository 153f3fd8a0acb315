"""The base class of tests of the health verdict."""

from flip.monitoring.reports.status import status
from flip.simulation.faults import read, schedule_faults
from flip.simulation.world import World
from tests.simulated.scenarios.case import ClusterTestCase


def troubles(world, id):
    return status(world[id].running_node.parts)["troubles"]


def codes(world, id, severity=None):
    return {one["code"] for one in troubles(world, id) if severity in (None, one["severity"])}


def report(world, id, code):
    """Wait for a problem on a node, and return its message and remedy."""
    world.run_until(lambda: code in codes(world, id), 30)
    found = next(one for one in troubles(world, id) if one["code"] == code)
    return f"{found['text']}. {found['cure']}"


class VerdictCase(ClusterTestCase):
    def healthy(self, description, seed=1, **files):
        """Return a cluster in which every node reports OK."""
        world = World(description, seed, files)
        self.addCleanup(world.close)
        if files:
            world.agree(description)
        world.start()
        for _ in range(120):
            world.run(1)
            if not any(codes(world, id) for id in world.machines):
                return world
        raise AssertionError({id: troubles(world, id) for id in world.machines})

    def inject(self, world, *faults):
        schedule_faults(world, [read(f"{fault}@{world.now + 0.01:.2f}") for fault in faults])

    def watch(self, world, seconds, severity=None):
        """Return every code that a running node reports during a period."""
        seen = set()
        for _ in range(int(seconds * 5)):
            world.run(0.2)
            for machine in world.machines.values():
                seen |= codes(world, machine.id, severity) if machine.running else set()
        return seen
