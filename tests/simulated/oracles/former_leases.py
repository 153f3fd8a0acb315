"""The longer leases that voters may still have to honour after a lease was lowered."""

from __future__ import annotations

from collections.abc import Callable

from flip.cluster.leases.lease import DRIFT, kept
from flip.config.values import System
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World

STORING = 6.0  # seconds for a renewal, and for the deferred write of its lease


class FormerLeases(WorldObserver):
    """The lease that the time bounds of each exclusive system must allow for.

    A longer lease counts until every machine has run a lower one, undisturbed, for as long as a
    voter keeps a grant of the former one (`kept`), plus `STORING`. A voter that was away or
    restarts sooner promises it again (E4).

    :param calm: returns the seconds since a fault, process or configuration last changed.
    """

    def __init__(self, world: World, calm: Callable[[], float]) -> None:
        self._world = world
        self._calm = calm
        # By system: the lease that was last seen, and the longer one that still counts.
        self._leases = {name: system.lease for name, system in world.base.systems.items()}
        self._former: dict[str, float] = {}

    def lease(self, system: System) -> float:
        """Return the longest lease that may be in force, in seconds."""
        return max(system.lease, self._former.get(system.name, 0.0))

    def reconfigured(self, machine: Machine) -> None:
        """Record the longer lease of each system whose lease has changed."""
        for name, system in machine.config.systems.items():
            before = self._leases.get(name, 0.0)  # 0 for a new system
            has_changed = before not in (0.0, system.lease)
            if system.exclusive and has_changed:
                self._former[name] = max(before, self.lease(system))
            self._leases[name] = system.lease

    def stepped(self, now: float) -> None:
        """Forget the leases that have ended."""
        if not self._former:
            return
        for name, lease in list(self._former.items()):
            if self._calm() > kept(lease) / (1 - DRIFT) + STORING and self._is_renewed(name):
                del self._former[name]

    def _is_renewed(self, name: str) -> bool:
        """Return whether every voter receives and stores renewals of the present lease."""
        network = self._world.network
        if not network.whole or network.loss:
            return False
        machines = [machine for machine in self._world.machines.values() if not machine.retired]
        systems = [machine.config.systems.get(name) for machine in machines]
        is_agreed = len({system.lease for system in systems if system is not None}) <= 1
        return is_agreed and all(machine.running and machine.disk.working for machine in machines)
