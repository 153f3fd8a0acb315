"""The part of the membership service that the reconciler depends on.

The reconciler reads the roster and the quorum state through these protocols, and publishes its
claims and eligibility by amending `own`, this node's gossiped record.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from twisted.internet.defer import Deferred

from flip.cluster.membership.health import LocalHealth
from flip.cluster.membership.own_record import OwnRecord
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.roster import Roster


class PeerMonitor(Protocol):
    """The reconciler's view of the failure detector."""

    def monitors(self, id: str) -> bool:
        """Return whether a peer's pings arrive on time, and replace this node's probes of it."""


class ClusterMembership(Protocol):
    """`flip.cluster.membership.service.Membership` implements these members."""

    roster: Roster
    own: OwnRecord
    quorum_tracker: QuorumTracker
    health: LocalHealth

    @property
    def detector(self) -> PeerMonitor: ...

    @property
    def has_quorum(self) -> bool:
        """True if this node has quorum, counting itself (R1)."""

    @property
    def ready(self) -> bool:
        """True if this node has quorum and has finished the initial sync."""

    def backoff(self) -> float:
        """Return the seconds over which a node of a large cluster coalesces its work, or 0."""

    def check_stall(self) -> None:
        """Check whether the event loop has stalled, so that the caller acts on no stale state."""

    def on_quorum_change(self, observer: Callable[[], None]) -> None:
        """Call `observer` whenever `has_quorum` or `ready` changes."""

    def on_voted_down(self, observer: Callable[[], None]) -> None:
        """Call `observer` as soon as this node learns that it was voted down."""

    def push_soon(self, concerned: frozenset[str]) -> None:
        """Send queued updates to these peers and a few random ones, ahead of the next probe."""

    def push_to_all(self) -> None:
        """Send queued updates to every peer immediately."""

    def consult(self, member: str) -> Deferred[object]:
        """Wait until `member` has this node's current record."""
