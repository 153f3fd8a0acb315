"""The alarm that records an outage while this node has no quorum.

Without quorum, no owner is voted down, so no move event reports the outage. The node cannot tell it
from its own isolation. One alarm covers all systems, so that the doubt costs one message.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.wire.messages import Status
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.availability import data_status

PATIENCE = 10.0  # seconds for which a peer must have been silent


def alarms(node: NodeParts) -> Iterator[Alarm]:
    """Yield `unserved` if a failure has cost the quorum, and data points lack a reachable owner."""
    if node.membership.knows_all_owners:
        return
    if not (node.alarms.published(AlarmCode.UNSERVED) or _has_lost_peers(node)):
        return
    systems = data_status(node).items()
    unserved = [f"{datum} ({name})" for name, system in systems for datum in system["unserved"]]
    if unserved:
        text = (
            f"no reachable node serves {few(unserved, NAMED)}, and {node.config.id} has no quorum;"
            f" this is an outage unless {node.config.id} is cut off from the owner"
        )
        yield Alarm(AlarmCode.UNSERVED, text, action="Restore quorum")


def _has_lost_peers(node: NodeParts) -> bool:
    """Return whether a peer stays silent, and no planned work explains that."""
    if node.membership.own.record.status in (Status.LEAVING, Status.LEFT):
        return False
    tracker = node.membership.quorum_tracker
    roster = node.membership.roster
    silent = [id for id in tracker.unreachable() if id not in roster.left]
    # A peer that this run has not seen is awaited; see `flip.monitoring.conditions.absences`.
    overdue = {id for alarm in node.alarms.published(AlarmCode.NODE_DOWN) for id in alarm.nodes}
    lost = [id for id in silent if roster[id].record is not None or id in overdue]
    cutoff = node.clock.seconds() - PATIENCE
    return any(tracker.silent_since[id] <= cutoff for id in lost)
