"""The alarms that planned work explains.

Such an *expected alarm* counts for `flip health` like any other, but is logged as information, and
its events are routine. No explanation hides a problem permanently: either it ends, or a different
alarm takes over (`flip.monitoring.conditions.absences`).
"""

from __future__ import annotations

from functools import partial

from flip.base.alarm_traits import Expected
from flip.base.durations import PLANNED_WORK
from flip.base.raised_alarm import Alarm
from flip.cluster.wire.messages import Status
from flip.monitoring.conditions.disabled_systems import is_suspended
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.lease_status import unreachable_voters

JOINING = 30.0  # seconds for a starting node to fetch the cluster's configuration


def explain_alarms(node: NodeParts) -> None:
    """Tell a node's registry which alarms are expected, and which are suspended."""
    node.alarms.is_expected = partial(is_expected, node)
    node.alarms.is_suspended = lambda alarm: is_suspended(node.config, alarm)


def is_expected(node: NodeParts, alarm: Alarm) -> bool:
    """Return whether planned work explains an active alarm."""
    return any(_applies(node, alarm, circumstance) for circumstance in alarm.code.traits.expected)


def _applies(node: NodeParts, alarm: Alarm, circumstance: Expected) -> bool:
    system = alarm.system
    is_recent = node.alarms.expected_for(alarm) < PLANNED_WORK
    match circumstance:
        case Expected.ALWAYS:
            return True
        case Expected.AT_FIRST:
            return is_recent
        case Expected.AFTER_START:
            return _uptime(node) < JOINING
        case Expected.AFTER_INVITATION:
            return node.invited and _uptime(node) < PLANNED_WORK
        case Expected.AFTER_REMOVAL:
            return node.consensus is not None and node.consensus.is_removed
        case Expected.VOTERS_STOPPED:
            return system is not None and _awaits_voters(node, system)
        case Expected.PRIMARY_STOPPED:
            return system is not None and is_recent and _awaits_primary(node, system)


def _awaits_voters(node: NodeParts, name: str) -> bool:
    """Return whether all unreachable voters of a system are excused."""
    return all(_is_excused(node, id) for id in unreachable_voters(node, name))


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
        return True
    if record.status == Status.LEFT:
        return True
    return record.status != Status.ACTIVE and roster.present(id)


def _uptime(node: NodeParts) -> float:
    return node.clock.seconds() - node.started
