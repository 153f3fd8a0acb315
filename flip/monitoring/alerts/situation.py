"""What a report says besides the problems: who serves, and what has happened."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from flip.base.alarms import Severity
from flip.cluster.journal.store import Event
from flip.cluster.membership.member import NO_CLAIMS, State
from flip.cluster.membership.service import Membership
from flip.cluster.wire.impairments import reported
from flip.monitoring.assessment.status_types import DataStatus
from flip.monitoring.reports.member_status import held_data
from flip.reconciler.reconciler import Reconciler


@dataclass(frozen=True)
class ClusterState:
    """The cluster as the node `me` sees it.

    :ivar is_cut_off: whether it lacks quorum, and a peer that has not left may serve unseen.
    :ivar owners: the data points of each node that is known to hold some.
    :ivar paused: the nodes on which an operator has paused a system.
    :ivar data: the availability of each system.
    """

    me: str
    members: Sequence[str]
    has_quorum: bool
    is_cut_off: bool
    owners: Mapping[str, tuple[str, ...]]
    paused: frozenset[str]
    data: Mapping[str, DataStatus]


@dataclass(frozen=True)
class ClusterSituation:
    """The circumstances of one report.

    :ivar time: Unix time.
    :ivar incident: see `Report`.
    :ivar troubled: the peers that still have a problem that they have reported.
    """

    cluster: ClusterState
    time: float
    incident: str
    events: Sequence[Event]
    troubled: Mapping[str, Severity]


def cluster_state(
    membership: Membership, reconciler: Reconciler, data: Mapping[str, DataStatus]
) -> ClusterState:
    """Return the present state of the cluster."""
    roster = membership.roster
    reachable = membership.quorum_tracker.reachable
    hears_all = all(reachable.get(id) or roster.state(id) is State.LEFT for id in roster.others)
    paused = {id for id in roster.others if reported(roster[id].record).paused}
    if reconciler.pauses:
        paused.add(roster.me)
    return ClusterState(
        me=roster.me,
        members=[member.id for member in roster],
        has_quorum=membership.has_quorum,
        is_cut_off=not (membership.has_quorum or hears_all),
        owners=_owners(membership, reconciler),
        paused=frozenset(paused),
        data=data,
    )


def _owners(membership: Membership, reconciler: Reconciler) -> dict[str, tuple[str, ...]]:
    roster = membership.roster
    owners = {}
    for member in roster:
        id = member.id
        is_me = id == roster.me
        # The local record lags until the reconciliation pass ends, so use the live claims.
        claims = reconciler.claims() if is_me else member.claims or NO_CLAIMS
        held = tuple(datum for system in sorted(claims) for datum in held_data(claims[system]))
        is_known = membership.has_quorum or is_me or membership.quorum_tracker.reachable.get(id)
        if held and is_known and roster.state(id).present:
            owners[id] = held
    return owners
