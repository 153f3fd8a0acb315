"""The alarms that an ordinary start or a graceful stop explains.

Such an *expected* alarm counts for `flip health` like any other, but is logged as information.
"""

from __future__ import annotations

from flip.alarms import Alarm, AlarmCode
from flip.monitoring.lease_status import unreachable_voters
from flip.monitoring.membership_log import STARTUP
from flip.monitoring.parts import NodeParts
from flip.wire.messages import Status

JOINING = 30.0  # seconds for a new node to fetch the cluster's configuration


def is_expected(node: NodeParts, alarm: Alarm) -> bool:
    """Return whether the start or the graceful stop of a node explains an active alarm."""
    match alarm.code:
        case AlarmCode.VOTER_HOLD_DOWN:
            return True
        case AlarmCode.JOIN_INCOMPLETE:
            return _uptime(node) < JOINING
        case AlarmCode.VOTERS_UNREACHABLE if alarm.system is not None:
            return all(_is_excused(node, id) for id in unreachable_voters(node, alarm.system))
        case AlarmCode.NO_HEALTHY_NODE if alarm.system is not None:
            return _awaits_primary(node, alarm.system)
    return False


def _awaits_primary(node: NodeParts, name: str) -> bool:
    """Return whether the last primary of a system is excused or, without one, any server."""
    state = node.reconciler.roles.states.get(name)
    if state is None:
        return False
    if state.term.owner:
        return _is_excused(node, state.term.owner)
    servers = (id for id, server in node.config.servers.items() if name in server.systems)
    return any(_is_excused(node, id) for id in servers)


def _is_excused(node: NodeParts, id: str) -> bool:
    """Return whether a node was stopped gracefully, is starting, or may be yet to start."""
    roster = node.membership.roster
    if id not in roster:
        return False
    record = roster[id].record
    if record is None:
        return _uptime(node) < STARTUP
    if record.status == Status.LEFT:
        return True
    return record.status != Status.ACTIVE and roster.present(id)


def _uptime(node: NodeParts) -> float:
    return node.clock.seconds() - node.started
