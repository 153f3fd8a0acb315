"""How long each machine's kernel may keep an address that flip does not renew."""

from __future__ import annotations

import math
from functools import partial

from flip.base.points import Point
from flip.config.values import System
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.invariants.configurations import Configurations
from flip.simulation.invariants.predicates import holds
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World


class PromisedLeases(WorldObserver):
    """The lease that bounds the lifetime of each address on each machine.

    This is the lease in the machine's configuration. An address that had a longer one before a
    change keeps that until a node has held it for a whole new lease, and so must have renewed it.
    """

    def __init__(self, world: World, configs: Configurations) -> None:
        self._world = world
        self._configs = configs
        self._former: dict[tuple[Machine, Point], float] = {}  # the longer leases that still count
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
        for point in sorted(machine.resources.addressed):
            former = lease_of(before[point[0]]) if point[0] in before else 0.0
            if former > self._configured(machine, point):
                self._former[machine, point] = max(former, self.lease(machine, point))
                self._disturbed[machine] = self._world.now
                self._schedule_end(machine, point)

    def addressed_changed(self, machine: Machine, point: Point, has: bool) -> None:
        """Forget the former lease of an address that is gone."""
        self._former.pop((machine, point), None)

    def process_changed(self, machine: Machine) -> None:
        """Record that a node may have missed a renewal."""
        self._disturbed[machine] = self._world.now

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        """Record that a node may have missed a renewal."""
        self._disturbed[machine] = self._world.now

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Record the kernels that have rejected renewals up to now."""
        refusing = (
            machine for machine in self._world.machines.values() if machine.faults.failing_hooks
        )
        self._disturbed |= dict.fromkeys(refusing, self._world.now)

    def _schedule_end(self, machine: Machine, point: Point) -> None:
        """Schedule `_end_former_lease` for one configured lease from now."""
        if (lease := self._configured(machine, point)) < math.inf:
            self._world.schedule(
                lease, partial(self._end_former_lease, machine, point, self._world.now)
            )

    def _end_former_lease(self, machine: Machine, point: Point, since: float) -> bool:
        """Forget a former lease if the node has renewed undisturbed, or else wait again.

        :returns: False, which tells the agenda that the world has not changed.
        """
        if (
            self._disturbed[machine] <= since
            and holds(machine, point)
            and not machine.faults.failing_hooks
        ):
            self._former.pop((machine, point), None)
        elif (machine, point) in self._former:
            self._schedule_end(machine, point)
        return False


def lease_of(system: System) -> float:
    """Return the seconds until the kernel removes an unrenewed address; infinite if never."""
    if system.addressing is None:
        return math.inf
    if system.exclusive:
        return system.lease
    return system.addressing.kernel_lease or math.inf
