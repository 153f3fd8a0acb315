"""The leases that bound the lifetimes of addresses, also across changes of the configuration."""

from __future__ import annotations

import math
from functools import partial

from flip.config.values import System
from flip.simulation.invariants.configurations import Configurations
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.placement import Point
from flip.simulation.world import World
from flip.wire.claims import Phase


def lease_of(system: System) -> float:
    """Return the seconds until the kernel removes an unrenewed address; infinite if never."""
    if system.addressing is None:
        return math.inf
    if system.exclusive:
        return system.lease
    return system.addressing.kernel_lease or math.inf


def holds(machine: Machine, point: Point) -> bool:
    """Return whether a running node claims to hold a data point, and runs no hook for it."""
    if not machine.running:
        return False
    return machine.beliefs.claim(point) is Phase.HELD and point not in machine.current_hooks


class PromisedLeases(WorldObserver):
    """The lease that bounds the lifetime of each address on each machine.

    This is the lease in the machine's configuration. An address that had a longer one before a
    change keeps that until a node has held it for a whole new lease, and so must have renewed it.
    """

    def __init__(self, world: World, configs: Configurations) -> None:
        self._world = world
        self._configs = configs
        self._former: dict[tuple[Machine, Point], float] = {}
        self._disturbed: dict[Machine, float] = {}  # when each last may have been unable to renew

    def lease(self, machine: Machine, point: Point) -> float:
        """Return the seconds for which the kernel may keep a data point without a renewal."""
        return max(self._configured(machine, point), self._former.get((machine, point), 0.0))

    def _configured(self, machine: Machine, point: Point) -> float:
        system = self._configs.system(machine, point[0])
        return math.inf if system is None else lease_of(system)

    def reconfigured(self, machine: Machine) -> None:
        """Record the addresses whose lease has become shorter."""
        before = self._configs.previous(machine).systems
        for point in sorted(machine.served):
            former = lease_of(before[point[0]]) if point[0] in before else 0.0
            if former > self._configured(machine, point):
                self._former[machine, point] = max(former, self.lease(machine, point))
                self._disturbed[machine] = self._world.now
                self._await(machine, point)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Forget the former lease of an address that is gone."""
        self._former.pop((machine, point), None)

    def process_changed(self, machine: Machine) -> None:
        """Record that a node may have missed a renewal."""
        self._disturbed[machine] = self._world.now

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        """Record that a node may have missed a renewal."""
        self._disturbed[machine] = self._world.now

    def fault(self, text: str, began: bool) -> None:
        """Record the kernels that have rejected renewals up to now."""
        refusing = (one for one in self._world.machines.values() if one.failing)
        self._disturbed |= dict.fromkeys(refusing, self._world.now)

    def _await(self, machine: Machine, point: Point) -> None:
        if (lease := self._configured(machine, point)) < math.inf:
            self._world.schedule(lease, partial(self._end, machine, point, self._world.now))

    def _end(self, machine: Machine, point: Point, since: float) -> bool:
        if self._disturbed[machine] <= since and holds(machine, point) and not machine.failing:
            self._former.pop((machine, point), None)
        elif (machine, point) in self._former:
            self._await(machine, point)
        return False
