"""Limits the releases of one system to the pace at which its next owners acquire.

This applies only to a system that runs no programs, because the provider releases faster than a
next owner acquires. A released data point counts against the limit until a peer holds it, or until
the `Handover` stops waiting for that.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from twisted.internet.interfaces import IReactorTime

from flip.cluster.wire.claims import Phase
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.hook_queue import Handover, PassScheduler
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.placement import SystemPlacement


class ReleasePacing(Handover):
    """A `Handover` that finds in the cluster view which releases are worth waiting for."""

    def __init__(
        self,
        resource_table: ResourceTable,
        clock: IReactorTime,
        scheduler: PassScheduler,
        cluster_view: ClusterView,
        placement: SystemPlacement,
    ) -> None:
        super().__init__(clock, scheduler, self._is_served)
        self._resource_table = resource_table
        self._cluster_view = cluster_view
        self._placement = placement

    def release_limit(self, count: int) -> float:
        """Return how many more data points may be released now, in a system of `count`."""
        return math.inf if self._resource_table.system.runs_programs else self.room(count)

    def released(self, data: Iterable[str]) -> None:
        """Wait for the next owners of released data points, if they are ready to acquire."""
        if not self._resource_table.system.runs_programs:
            self.begin(self._awaited(data))

    def _awaited(self, released: Iterable[str]) -> list[str]:
        """Return the unserved data points whose next owner is ready to acquire them."""
        data = [datum for datum in released if not self._is_served(datum)]
        next_owner = self._placement.next_owner
        name = self._resource_table.system.name
        # One data point per next owner is enough to tell whether that is ready.
        samples = {id: datum for datum in data if (id := next_owner(datum)) is not None}
        ready = {id for id, datum in samples.items() if self._cluster_view.ready(id, name, datum)}
        return [datum for datum in data if next_owner(datum) in ready]

    def _is_served(self, datum: str) -> bool:
        claimants = self._cluster_view.claimants(self._resource_table.system.name, datum)
        return Phase.HELD in claimants.values()
