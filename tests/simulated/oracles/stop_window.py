"""Measures whether a run reaches the *stop window*, from the state of its machines.

The window is open while a machine still serves a data point that it acquired with a fence, although
its configuration has ended that claim (E13). A run reaches the window if something else happens
meanwhile. A fault that comes too early or too late does not count, whatever the schedule intended.
"""

from __future__ import annotations

from collections.abc import Hashable

from flip.base.points import Point
from flip.config import Config
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World

# The kinds of event in the window.
CHANGE = "further change"
REFUSAL = "refused change"
OWNER_EXIT = "exit of the owner"
PEER_EXIT = "exit of a peer"
PARTITION = "partition"


class StopWindow(WorldObserver):
    """Observes one world from its start.

    :ivar events: the kinds of event that have happened while the window was open.
    """

    def __init__(self, world: World) -> None:
        self.events: set[str] = set()
        self._world = world
        self._fenced: set[tuple[Machine, Point]] = set()  # served, and acquired with a fence
        self._stopping: set[tuple[Machine, Point]] = set()  # those that a change has ended
        self._revision = 0  # the newest one that any machine has run
        self._layout = _layout(world.base)  # of that revision
        world.observe(self)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Record a fenced acquisition, or the end of a stop."""
        if not serves:
            self._fenced.discard((machine, point))
            self._stopping.discard((machine, point))
        elif _allows_fenced(machine.config, point):
            self._fenced.add((machine, point))

    def reconfigured(self, machine: Machine) -> None:
        """Record a further change, and then the claims that this one ends."""
        config = machine.config
        if config.revision > self._revision:
            layout = _layout(config)
            if self._stopping and layout != self._layout:
                self.events.add(CHANGE)
            self._revision = config.revision
            self._layout = layout
        for owner, point in self._fenced:
            if owner is machine and not _allows_fenced(config, point):
                self._stopping.add((owner, point))

    def refused(self, machine: Machine, why: str) -> None:
        """Record a refusal."""
        if self._stopping:
            self.events.add(REFUSAL)

    def process_changed(self, machine: Machine) -> None:
        """Record the exit of a daemon, which may be part of a restart."""
        if machine.node is None:
            for owner, _ in self._stopping:
                self.events.add(OWNER_EXIT if owner is machine else PEER_EXIT)

    def stepped(self, now: float) -> None:
        """Record that a stopping owner is cut off from a peer."""
        world = self._world
        if world.network.whole or PARTITION in self.events:
            return
        for owner, _ in self._stopping:
            peers = world.addresses(*world.others(owner.id))
            if not all(world.network.mutual(owner.address, peer) for peer in peers):
                self.events.add(PARTITION)


def _allows_fenced(config: Config, point: Point) -> bool:
    """Return whether a node may claim a data point, and its system has a fence."""
    name, datum = point
    if name not in config.me.systems:
        return False
    system = config.systems[name]
    return system.fence is not None and datum in system.points and datum not in system.fenced


def _layout(config: Config) -> Hashable:
    """Return the settings that concern leases, without the barriers that flip adds and lifts."""
    return tuple(
        (name, system.voters, system.fence, tuple(system.data), config.servers_of(name))
        for name, system in config.systems.items()
    )
