"""The alarms of disabled systems, which are healthy if they run nowhere.

An alarm that says only that such a system could not be served is suspended: it is raised only when
the system is enabled, if its cause remains.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.membership.member import NO_CLAIMS, Member, State
from flip.cluster.wire.claims import Phase
from flip.config import Config, System
from flip.monitoring.assessment.cluster_model import ServerView, data_in
from flip.monitoring.assessment.failed_stops import stop_remedy
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.availability import server_view


def is_suspended(config: Config, alarm: Alarm) -> bool:
    """Return whether an alarm does not apply, because its system is disabled."""
    system = alarm.system
    return alarm.code.traits.is_suspendable and system is not None and config.is_disabled(system)


def alarms(node: NodeParts) -> Iterator[Alarm]:
    """Yield an alarm for each member on which a disabled system runs, or may run."""
    disabled = [system for system in node.config.systems.values() if system.disabled]
    if not disabled:
        return
    roster = node.membership.roster
    # An outdated node judges only itself, because its peers may have enabled the system.
    is_current = node.reconciler.cluster_view.ranks.planning()
    members = list(roster) if is_current else [roster[roster.me]]
    views = {member.id: server_view(node, member) for member in members}
    for system in disabled:
        for id, view in views.items():
            if id != roster.me and roster.state(id) is State.DOWN:
                alarm = _unconfirmed(node, system, roster[id])
            else:
                alarm = _still_active(node, system, id, view)
            if alarm is not None:
                yield alarm


def _still_active(node: NodeParts, system: System, id: str, view: ServerView) -> Alarm | None:
    """Return an alarm if a member has claims that no orderly stop explains."""
    name = system.name
    claims = view.claims.get(name)
    if not claims:
        return None
    data = few(list(claims), NAMED)
    ranks = node.reconciler.cluster_view.ranks
    is_outdated = ranks.mismatch_persists and id in ranks.differing()
    failing = data_in(system, view.impairments.defects.failing)
    # Neither a restart nor a further change gives a reported stop more time.
    raised = node.alarms.published(AlarmCode.DISABLED_ACTIVE)
    is_raised = any(alarm.system == name and id in alarm.nodes for alarm in raised)
    action = f"Do not work on its data yet. See 'flip status' on {id}"
    if is_outdated and Phase.HELD in claims.values():
        text = f"{id} runs an outdated configuration, and still serves {data}"
        action += ", or stop flip there"
    elif failed := sorted(datum for datum in failing if claims.get(datum) is Phase.RELEASING):
        text = f"{id} has failed to stop {few(failed, NAMED)}"
        if system.units:
            remedy = stop_remedy(system, id, failed[0], view.record)
            action = f"Do not work on its data yet. {remedy}"
    elif is_raised or node.moves.handovers.is_stop_overdue(system, id):
        text = f"{id} has not stopped {data} in time"
    else:
        return None
    message = f"{name} is disabled, but {text}"
    return Alarm(AlarmCode.DISABLED_ACTIVE, message, name, action, nodes=(id,))


def _unconfirmed(node: NodeParts, system: System, member: Member) -> Alarm | None:
    """Return an alarm if a member that is down had claims that may have outlasted the contact."""
    id = member.id
    name = system.name
    claims = (member.claims or NO_CLAIMS).get(name)
    ends_with_lease = system.exclusive and system.on_isolation == "release"
    if not claims or ends_with_lease or id in node.membership.roster.confirmed:
        return None
    text = f"{name} is disabled, but {id} is down, and may still serve {few(list(claims), NAMED)}"
    action = f"Reconnect or start {id}. Or power it off, and run 'flip confirm-down {id}'"
    return Alarm(AlarmCode.DISABLED_UNCONFIRMED, text, name, action, nodes=(id,))
