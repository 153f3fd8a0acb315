"""Detects the end of a node's startup: the moment from which the next node may be restarted.

Being ready is not enough. If the next node stops before its peers count on this one, or while
resources are moving here, it releases resources that no node acquires at once.
"""

from __future__ import annotations

import math

from flip.log import few
from flip.monitoring.parts import NodeParts
from flip.reconciler.cluster_view import ClusterView
from flip.reconciler.system import SystemReconciler
from flip.wire.claims import Phase
from flip.wire.messages import Record, Status

NAMED = 5  # nodes that a message lists


class StartupProgress:
    """Reports what a starting node is still waiting for."""

    def __init__(self, parts: NodeParts) -> None:
        self._parts = parts
        self._asking: set[str] = set()
        self._record: Record | None = None  # this node's, which the peers must acknowledge
        self._record_since = math.inf

    def check(self) -> str | None:
        """Return what this node is waiting for, or None if its startup is complete.

        As the last step, this pings the peers with this node's record, so call it repeatedly.
        """
        parts = self._parts
        membership, reconciler = parts.membership, parts.reconciler
        if not membership.has_quorum:
            return "a quorum"
        if not reconciler.readiness.open:
            return "the initial sync"
        if parts.hold_down.alarm:
            return "the end of the lease voter hold-down"
        for name, system in reconciler.systems.items():
            if not system.acting:
                return f"the health check and placement of {name}"
            if not _at_rest(system, reconciler.cluster_view, parts.config.id):
                return f"the resources of {name} to reach their owners"
        peers = online_peers(parts)
        # A peer that lost quorum while this node was away has to become ready again.
        if joining := [id for id in peers if self._is_joining(id)]:
            return f"{few(joining, NAMED)} to become ready"
        if uninformed := [id for id in peers if not self._inform(id)]:
            return f"an acknowledgement from {few(uninformed, NAMED)}"
        return None

    def _is_joining(self, peer: str) -> bool:
        record = self._parts.membership.roster[peer].record
        return record is None or record.status == Status.JOINING

    def _inform(self, peer: str) -> bool:
        """Ping a peer with this node's record, or return True if it has acknowledged that."""
        membership = self._parts.membership
        record = membership.roster[membership.roster.me].record
        if record != self._record:
            self._record, self._record_since = record, self._parts.clock.seconds()
        if membership.quorum_tracker.last_any_ack.get(peer, -math.inf) >= self._record_since:
            return True
        if peer not in self._asking:
            self._asking.add(peer)
            membership.consult(peer).addCallback(lambda _: self._asking.discard(peer))
        return False


def online_peers(parts: NodeParts) -> list[str]:
    """Return the peers that are neither down nor stopped, and that this node reaches."""
    roster, reachable = parts.membership.roster, parts.membership.quorum_tracker.reachable
    return [id for id in roster.others if roster.present(id) and reachable.get(id)]


def _at_rest(system: SystemReconciler, view: ClusterView, me: str) -> bool:
    """Return whether the placement is final, and every data point is held by its owner."""
    name = system.system.name
    return (
        not system.placement.waiting
        and system.claims() == dict.fromkeys(system.wanted, Phase.HELD)
        and all(
            owner == me or view.claimants(name, datum).get(owner) is Phase.HELD
            for datum, owner in system.owners.items()
        )
    )
