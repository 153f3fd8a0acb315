"""The alarm that records an outage while this node has no quorum.

Without quorum, no owner is voted down, so no move event reports the outage. The node cannot tell it
from its own isolation. One alarm covers all systems, so that the doubt costs one message.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import Status
from flip.monitoring.assessment.status_types import DataStatus
from flip.monitoring.history.alarm_registry import AlarmRegistry

PATIENCE = 10.0  # seconds for which a peer must have been silent


def alarms(
    now: float,
    membership: Membership,
    registry: AlarmRegistry,
    availability: Callable[[], Mapping[str, DataStatus]],
) -> Iterator[Alarm]:
    """Yield `unserved` if a failure has cost the quorum, and data points lack a reachable owner.

    :param availability: returns what is served, which is expensive.
    """
    if membership.knows_all_owners:
        return
    if not (registry.published(AlarmCode.UNSERVED) or _has_lost_peers(now, membership, registry)):
        return
    systems = availability().items()
    unserved = [f"{datum} ({name})" for name, system in systems for datum in system["unserved"]]
    if unserved:
        me = membership.roster.me
        text = (
            f"no reachable node serves {few(unserved, NAMED)}, and {me} has no quorum;"
            f" this is an outage unless {me} is cut off from the owner"
        )
        yield Alarm(AlarmCode.UNSERVED, text, action="Restore quorum")


def _has_lost_peers(now: float, membership: Membership, registry: AlarmRegistry) -> bool:
    """Return whether a peer stays silent, and no planned work explains that."""
    if membership.own.record.status in (Status.LEAVING, Status.LEFT):
        return False
    tracker = membership.quorum_tracker
    roster = membership.roster
    silent = [id for id in tracker.unreachable() if id not in roster.left]
    # A peer that this run has not seen is awaited; see `flip.monitoring.conditions.absences`.
    overdue = {id for alarm in registry.published(AlarmCode.NODE_DOWN) for id in alarm.nodes}
    lost = [id for id in silent if roster[id].record is not None or id in overdue]
    cutoff = now - PATIENCE
    return any(tracker.silent_since[id] <= cutoff for id in lost)
