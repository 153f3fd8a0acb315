"""Decides whether a release is a planned stop, in which VIPs may wait for their service.

It is planned while this node is healthy, has quorum and its lease, and no peer may have the VIPs.

A peer that is only taking a data point usually waits for this node's release, as when it is the
first to activate a `flip move`. It can have begun only if it has taken this node for down, so such
a claim counts only after this node was separated from its peers: it had no quorum, or was voted
down.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from flip.cluster.leases.permit import Permit
from flip.cluster.wire.claims import Phase
from flip.config.declarations import ONE_OWNER
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.system_gates import SystemGates


@dataclass
class PlannedStops:
    """The rule above, for one system.

    :param is_healthy: returns whether no fault makes this node ineligible.
    :param _separated: whether a peer's claim may stem from a separation.
    """

    table: ResourceTable
    cluster_view: ClusterView
    gates: SystemGates
    permit: Permit
    is_healthy: Callable[[], bool]
    _separated: bool = True

    def voted_down(self) -> None:
        """Note that peers have taken this node for down."""
        self._separated = True

    def update(self) -> None:
        """Note a separation, or that no claim is left from one; call this in every pass."""
        if not self.gates.has_quorum:
            self._separated = True
        elif self._separated and self.gates.ready and self.table.system.vip_first:
            self._separated = any(map(self._peer_may_serve, self.table.claims()))

    def is_planned(self, datum: str) -> bool:
        """Return whether a release of a data point would be a planned stop now."""
        may_serve = self.gates.has_quorum and self.permit.permitted(datum)
        return may_serve and self.is_healthy() and not self._peer_may_serve(datum)

    def _peer_may_serve(self, datum: str) -> bool:
        system = self.table.system
        if system.exclusive or system.type not in ONE_OWNER:
            return False
        if (system.name, datum) in self.cluster_view.yielded:  # R12
            return True
        phases = self.cluster_view.claims(system.name, datum).values()
        may_have_begun = Phase.TAKING in phases or None in phases  # None: its claims are unknown
        return Phase.HELD in phases or (self._separated and may_have_begun)
