"""Steps that many tests take in a simulated world.

Each `await_` function advances the simulation by at most `limit` seconds, and returns the elapsed
seconds.
"""

from __future__ import annotations

from collections.abc import Collection

from twisted.internet.defer import Deferred

from flip.guard.drivers import ITCO
from flip.simulation.machine import Machine
from flip.simulation.watchdog import Watchdog
from flip.simulation.world import World


def await_served(world: World, id: str, data: Collection[str], limit: float) -> float:
    """Wait until a machine serves exactly `data` in the system "ip"."""
    return world.run_until(lambda: world[id].held() == data, limit)


def await_fired(world: World, deferred: Deferred[None], limit: float) -> float:
    """Wait until a deferred fires."""
    return world.run_until(lambda: bool(deferred.called), limit)


def await_quorum(world: World, id: str, limit: float) -> float:
    """Wait until a node has quorum."""
    beliefs = world[id].beliefs
    return world.run_until(lambda: beliefs.has_quorum, limit)


def await_end(world: World, machine: Machine, limit: float) -> float:
    """Wait until a machine's daemon has exited."""
    return world.run_until(lambda: machine.node is None, limit)


def cut_all(world: World) -> None:
    """Isolate every machine from all others."""
    for id in world.machines:
        world.cut((id,), world.others(id))


def make_late(device: Watchdog, identity: str = ITCO) -> None:
    """Make a device behave like Intel's TCO timer, which resets at its second expiry."""
    device.identity = identity
    device.countdowns = 2
    device.hidden_shortest = 3
