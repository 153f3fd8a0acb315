"""The part of the membership service that the reconciler depends on.

The reconciler reads the roster and the quorum state through these protocols, and publishes its
claims and eligibility by amending `own`, this node's gossiped record.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from twisted.internet.defer import Deferred

from flip.membership.health import Health
from flip.membership.own_record import OwnRecord
from flip.membership.quorum import QuorumTracker
from flip.membership.roster import Roster


class PeerMonitor(Protocol):
    """The reconciler's view of the failure detector."""

    def monitors(self, id: str) -> bool: ...


class ClusterMembership(Protocol):
    """`flip.membership.service.Membership` implements and documents these members."""

    roster: Roster
    own: OwnRecord
    quorum_tracker: QuorumTracker
    health: Health

    @property
    def detector(self) -> PeerMonitor: ...

    @property
    def has_quorum(self) -> bool: ...

    @property
    def ready(self) -> bool: ...

    def backoff(self) -> float: ...

    def check_stall(self) -> None: ...

    def on_quorum_change(self, observer: Callable[[], None]) -> None: ...

    def on_voted_down(self, observer: Callable[[], None]) -> None: ...

    def push_soon(self, concerned: frozenset[str]) -> None: ...

    def push_to_all(self) -> None: ...

    def consult(self, member: str) -> Deferred[object]: ...
