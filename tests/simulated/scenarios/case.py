"""Shared fixtures for cluster tests: the README's example cluster and its expected placements."""

from __future__ import annotations

import copy
from collections.abc import Collection, Mapping
from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, equal_to
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.claims import Phase
from flip.control.commands import commands
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants

ONE, TWO = "192.168.0.1", "192.168.0.2"
EXAMPLE_CONFIG: dict[str, Any] = {
    "quorum": 2,
    "key": "secret",
    "servers": {
        "flip": {"ip": "10.0.0.1", "port": 2200, "systems": ["ip"]},
        "flip1": {"priority": 1, "ip": "10.0.0.2", "port": 2200, "systems": ["ip"]},
        "flip2": {"ip": "10.0.0.3", "port": 2200},
    },
    "cluster": {
        "system": {"ip": {"alive": "ip_up", "down": "ip_down", "type": "shard", "data": [TWO, ONE]}}
    },
}
ALL_ACTIVE = {"flip": {ONE}, "flip1": {TWO}, "flip2": set()}
FLIP1_DOWN = {"flip": {ONE, TWO}, "flip1": set(), "flip2": set()}

# With the example's settings, a probe starts within one interval and fails after its timeout.
DETECTION = 1.0 + 1.5
SETTLING = 12.0  # seconds for any of these clusters to converge after the last fault
ADDRESSES = {"type": "shard", "provider": "address", "config": {"interface": "eth0"}}
CHECK = {"tcp": "127.0.0.1:80", "interval": 500, "timeout": 400, "rise": 2, "fall": 3}


def larger(count: int, data: int, **settings: Any) -> dict[str, Any]:
    """Return a configuration in which `count` servers share one system of `data` data points."""
    description = copy.deepcopy(EXAMPLE_CONFIG)
    description.pop("quorum")
    description["servers"] = {
        f"n{n}": {"ip": f"10.0.{n // 250}.{n % 250 + 1}", "port": 2200, "systems": ["ip"]}
        for n in range(count)
    }
    description["cluster"]["system"]["ip"]["data"] = [f"d{n}" for n in range(data)]
    return description | settings


def system(**settings: Any) -> dict[str, Any]:
    """Return the example configuration with these settings for its system."""
    description = copy.deepcopy(EXAMPLE_CONFIG)
    description["cluster"]["system"]["ip"] |= settings
    return description


class ClusterTestCase(SynchronousTestCase):
    """Base class for tests that run a simulated cluster."""

    def cluster(self, description: Mapping[str, Any] = EXAMPLE_CONFIG, seed: int = 1) -> World:
        """Return a cluster with no running nodes; an invariant violation fails the test."""
        world = World(description, seed)
        self.invariants = Invariants(world)
        self.addCleanup(world.close)
        return world

    def example_cluster(self, seed: int = 1, **settings: Any) -> World:
        """Start the example cluster, and wait until it has converged with all nodes active."""
        world = self.cluster(system(**settings), seed)
        world.start()
        world.run_until(lambda: holdings(world) == ALL_ACTIVE and is_converged(world), SETTLING)
        return world

    def expect(self, world: World, expected: Mapping[str, Collection[str]]) -> None:
        """Assert that the cluster has converged on this placement."""
        assert_that(holdings(world), equal_to(expected), "\n".join(world.history))
        assert_that(is_converged(world), equal_to(True), "\n".join(world.history))

    def await_holdings(
        self, world: World, expected: Mapping[str, Collection[str]], limit: float = SETTLING
    ) -> float:
        """Run until the machines serve this placement, and return the elapsed seconds."""
        return world.run_until(lambda: holdings(world) == expected, limit)


def holdings(world: World) -> dict[str, set[str]]:
    """Return the data points that each machine actually serves."""
    return {machine.id: machine.held() for machine in world.machines.values()}


def is_converged(world: World) -> bool:
    """Return whether all rosters agree, and each node holds exactly its assigned data points."""
    nodes = [machine.node for machine in world.machines.values() if machine.node is not None]
    digest = nodes[0].parts.membership.roster.digest if nodes else None
    if not nodes or any(node.parts.membership.roster.digest != digest for node in nodes):
        return False  # exit early, because large clusters are checked after every step
    return all(
        claims.keys() == reconciler.wanted and all(phase is Phase.HELD for phase in claims.values())
        for node in nodes
        for reconciler in node.parts.reconciler.systems.values()
        for claims in (reconciler.claims(),)
    )


def confirm(world: World, at: str, *ids: object, force: object = True) -> None:
    """Send the request of `flip confirm-down` to the node `at`."""
    parts = world[at].running_node.parts
    request = {"ids": [*ids], "force": force, "by": "alice (as root)"}
    commands(SimpleNamespace(parts=parts), Deferred)["confirm-down"](request)


def kinds(machine: Machine) -> list[str]:
    """Return the kinds of the events in a node's state database."""
    return [event.kind for event in machine.running_node.journal.events(10_000)]
