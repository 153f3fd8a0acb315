"""Random sequences of live changes that move resources between data points, with slow hooks.

The resources are judged by name, as on a real host: any `down` stops what any `alive` has started.

python -m tests.simulated.scenarios.change_sequences --count 500
"""

import random

from flip.monitoring.reports.status import status
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from flip.simulation.method import Method
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.laws.campaign import main
from tests.simulated.scenarios.case import larger

RESOURCES = "uvwxy"
CHANGES = 3
SETTLING = 150  # seconds for all queued hooks


def configuration(rng, servers, exclusive):
    """Return a cluster whose two systems divide the resources in a random way."""
    description = larger(3, 0)
    names = rng.sample(["s", "t", "r"], 2)
    for id, server in description["servers"].items():
        server["systems"] = names if id in servers else []
    resources, boundary = rng.sample(RESOURCES, len(RESOURCES)), rng.randint(1, len(RESOURCES) - 1)
    description["cluster"]["system"] = {
        name: {
            "alive": "ip_up",
            "down": "ip_down",
            "type": rng.choice(["failover", "shard"]),
            "order": rng.sample(servers, len(servers)),
            "data": [part[:2], *part[2:]] if len(part) > 1 and rng.random() < 0.5 else part,
            "hook_timeout": 10000,
            "exclusive": exclusive,
        }
        for name, part in zip(names, (resources[:boundary], resources[boundary:]), strict=True)
    }
    return description


class Hosts(WorldObserver):
    """The hosts on which each resource runs, from the start of `alive` to the end of `down`."""

    def __init__(self, world):
        self.running = {name: set() for name in RESOURCES}
        self.faults = []
        self._world = world
        world.observe(self)

    def hook_started(self, machine, call):
        if call.event == "alive":
            hosts = self.running[call.members[0]]
            hosts.add(machine.id)
            if len(hosts) > 1:
                self.faults.append(f"{self._world.now:.2f}: {call.members[0]} is on {hosts}")

    def hook_ended(self, machine, call, good):
        if call.event == "down" and good:
            self.running[call.members[0]].discard(machine.id)

    def complete(self):
        return all(len(hosts) == 1 for hosts in self.running.values())


def play(seed):
    """Return the violations: a resource on two hosts, or no healthy state at the end."""
    rng = random.Random(seed)
    servers, exclusive = ["n0", "n1", "n2"][: rng.choice([2, 3])], rng.random() < 0.25
    first, *later = (configuration(rng, servers, exclusive) for _ in range(CHANGES + 1))
    files = {f"change{number}": file for number, file in enumerate(later)}
    world = World(first, seed, files)
    try:
        hosts = Hosts(world)
        world.agree(first)
        world.start()
        world.run_until(hosts.complete, 60)
        for machine in world.machines.values():
            machine.hooks.duration = Uniform(0.01, rng.choice([0.02, 2.0, 4.0]))
        for file in files:
            world.change(Method.APPLY, file)
            world.run(rng.choice([0.5, 1, 3]))
            if rng.random() < 0.5:
                operation = rng.choice(["drain", "upgrade", "leave"])
                span = f"{world.now + 0.01:.2f}-{world.now + 1:.2f}"
                schedule_faults(world, [read(f"{operation} {rng.choice(servers)}@{span}")])
                world.run(rng.choice([0.5, 1, 3]))
        for _ in range(SETTLING):
            world.run(1)
            if hosts.complete() and is_calm(world):
                return hosts.faults
        return [*hosts.faults, f"the cluster has not become healthy: {hosts.running}"]
    finally:
        world.close()


def is_calm(world):
    """Return whether every change is complete, no hook runs, and every node reports OK."""
    machines = world.machines.values()
    if world.changing or any(
        one.hooks.running or one.hooks.guarded or one.leaving or not one.running for one in machines
    ):
        return False
    answers = (status(one.running_node.parts) for one in machines)
    return not any(
        answer["troubles"] or any(one["moving"] for one in answer["data"].values())
        for answer in answers
    )


if __name__ == "__main__":
    raise SystemExit(main(play, __doc__, 500))
