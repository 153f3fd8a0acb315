"""Lets a node without quorum hold a VIP again that only its kernel lease has taken from it (R13).

`"on_isolation": "hold"` keeps what a node has. A VIP that expires during a stall, or between two
runs, would otherwise be lost until quorum returns. `flip.addresses.assignment.restoration` knows
which VIPs those are, and whether another host has them. This module decides on the claim.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from flip.cluster.wire.claims import Phase
from flip.config import System
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.resource_table import ResourceTable

_NO_OWNER = (None, Phase.UNSURE)  # a peer's claims are unknown, or it has only assumed one


def is_restorable(system: System) -> bool:
    """Return whether a system's VIPs can expire, and silence on their link permits their return.

    Lease voters, a role check or a cloud decide on the owner by other means than ARP. With
    `wait_for_lease`, the peers rely on the expiry.
    """
    addressing = system.addressing
    if addressing is None or not addressing.kernel_lease or addressing.wait_for_lease:
        return False
    has_other_authority = system.exclusive or system.role_check or system.cloud
    return system.on_isolation == "hold" and not has_other_authority


@dataclass
class ExpiredClaims:
    """The claims of one system that are unsure because their VIPs have expired.

    A node that must not serve the system releases such a claim, even without quorum.

    :param mark: queues data points for a decision.
    """

    table: ResourceTable
    cluster_view: ClusterView
    mark: Callable[[Iterable[str]], None]

    def is_open(self, datum: str) -> bool:
        """Return whether an expired data point has been neither released nor taken since."""
        system = self.table.system
        holding = self.table.holdings.get(datum)
        if holding is None or holding.phase is not Phase.UNSURE or not is_restorable(system):
            return False
        if holding.outdated is not None or holding.evidence.never_seen_live:
            return False
        claims = self.cluster_view.claims(system.name, datum)
        return all(phase in _NO_OWNER for phase in claims.values())

    def restore(self, datum: str) -> None:
        """Hold an open data point again, and have its VIPs added even without quorum."""
        self.table.hold_again(datum)
        self.mark((datum,))
