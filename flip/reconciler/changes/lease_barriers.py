"""Keeps this node from acquiring a data point whose resource may still have a lease.

A revision that moves an exclusive resource lists its new data point in `System.fenced`. That is a
lease barrier: the voters grant no lease for it until a later revision lifts the barrier. It is
unrelated to `System.fence`, the watchdog device.

The reconciler registers `LeaseBarriers.obstacle` with the cluster view.
"""

from __future__ import annotations

from collections.abc import Mapping

from flip.reconciler.outdated.newest_config import NewestConfig
from flip.reconciler.per_system.system import SystemReconciler


class LeaseBarriers:
    """Blocks the data points that wait for the end of a lease under a former name.

    :param systems: the reconcilers, by system.
    :param newest: tells an outdated node that a newer revision has lifted a barrier.
    """

    def __init__(self, systems: Mapping[str, SystemReconciler], newest: NewestConfig) -> None:
        self._systems = systems
        self._newest = newest

    def concerns(self, system: str) -> bool:
        """Return whether any data point of a system may be blocked."""
        return bool(self._barred(system))

    def obstacle(self, system: str, datum: str) -> str | None:
        """Return why a data point is blocked, or None if it is not."""
        if datum not in self._barred(system) or self._newest.is_fence_lifted(system, datum):
            return None
        return (
            "a lease from an earlier configuration may not have expired yet, too few of its voters"
            " have the change, or too few nodes answer over TCP to record its end"
        )

    def _barred(self, system: str) -> frozenset[str]:
        """Return the data points of a system that have a barrier in the active configuration."""
        return self._systems[system].system.fenced if system in self._systems else frozenset()
