"""The problems of data points with too few or too many owners, with their causes and remedies."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.wire.overloads import RELIEF
from flip.monitoring.assessment.data_service import HOOK_DOUBT
from flip.monitoring.assessment.status_queries import (
    absent_members,
    doubtful_data,
    failing_data,
    is_ignored,
    is_starting,
    unknown_routes,
)
from flip.monitoring.assessment.status_types import (
    DataStatus,
    NodeStatus,
)


def data_problems(status: NodeStatus, alarms: Sequence[Alarm]) -> Iterator[Alarm]:
    """Yield the problems about data points that have too few or too many owners."""
    if is_starting(status) or is_ignored(status, alarms):
        return  # this node's view of the cluster is incomplete
    ahead = _ahead(status)
    for name, system in status["data"].items():
        if system["unserved"]:
            yield _explain_unserved(name, system, status, alarms, ahead)
        if system["twice"] and ahead:
            doubt = f"more than one node holds {few(system['twice'], NAMED)}"
            yield _cannot_tell(AlarmCode.SPLIT_BRAIN, name, doubt, ahead[0])
        elif system["twice"]:
            yield _split_brain(name, system["twice"], system["unreleased"])
        if set(doubtful_data(system)).difference(failing_data(system)):
            yield describe_doubt(name, system)
        if unknown := unknown_routes(system):
            text = f"{name}: the cloud has not said where it routes {few(unknown, NAMED)}"
            yield Alarm(AlarmCode.CLOUD_ROUTE_UNKNOWN, text, name)
        if incomplete := system["incomplete"]:
            data = list(
                dict.fromkeys(datum for lacking in incomplete.values() for datum in lacking)
            )
            text = f"{name}: {few(data, NAMED)} not served on {few(list(incomplete), NAMED)}"
            yield Alarm(AlarmCode.REPLICA_MISSING, text, name)


def describe_doubt(name: str, system: DataStatus) -> Alarm:
    """Return the alarm for the `doubtful_data` of a system."""
    data = tuple(doubtful_data(system))
    if overloaded := system.get("overloaded"):
        return _overload(name, overloaded)._replace(data=data)
    owners = few(list(system["doubtful"]), NAMED)
    text = f"{name}: {system['doubt']} on {owners}, which keeps {few(data, NAMED)}"
    is_hook = system["doubt"] == HOOK_DOUBT
    is_overdue = bool(system.get("unannounced"))
    remedy = (
        f"Repair the {'hook' if is_hook else 'service'}; 'flip status' on {owners} has the error"
    )
    return Alarm(AlarmCode.SERVICE_DOUBTFUL, text, name, remedy, data=data, is_escalated=is_overdue)


def _overload(name: str, by_owner: dict[str, list[str]]) -> Alarm:
    owners = few(list(by_owner), NAMED)
    data = few([datum for held in by_owner.values() for datum in held], NAMED)
    text = (
        f"{name}: the service fails wherever its clients are; its health check times out on each"
        f" owner, so flip leaves {data} on {owners} for up to {RELIEF / 60:.0f} minutes"
    )
    remedy = (
        "It is probably full, so raise its limits. If it hangs instead, restart it, or run"
        f" 'flip retry {name}' on {owners} to fail over"
    )
    return Alarm(AlarmCode.SERVICE_OVERLOADED, text, name, remedy)


def with_shortages(text: str, system: DataStatus) -> str:
    """Add the servers and voters that a system lacks to the report of its outage."""
    shortages = [shortage for shortage in system["shortages"] if shortage not in text]
    if len(shortages) > NAMED:
        shortages[NAMED:] = [f"and {len(shortages) - NAMED} more"]
    return "; ".join([text, *shortages])


def _explain_unserved(
    name: str, system: DataStatus, status: NodeStatus, alarms: Sequence[Alarm], ahead: list[str]
) -> Alarm:
    """Return the alarm for unserved data points that fits how much this node can know.

    :param ahead: the result of `_ahead`.
    """
    if not status["in_touch"]:
        text = f"{name}: no reachable node serves {few(system['unserved'], NAMED)}"
        return Alarm(AlarmCode.UNSERVED, text, name, "Restore quorum")
    if ahead:
        doubt = f"any node serves {few(system['unserved'], NAMED)}"
        return _cannot_tell(AlarmCode.UNSERVED, name, doubt, ahead[0])
    if _lacks_primary(status, name):
        action = "No node can serve as primary; 'flip status' on each node has the reason"
        return _unserved(name, system, status, alarms)._replace(action=action)
    return _unserved(name, system, status, alarms)


def _lacks_primary(status: NodeStatus, system: str) -> bool:
    """Return whether a system has a role check, and no online node is a usable primary."""
    absent = absent_members(status)
    roles = {
        member["systems"][system]["role"]
        for id, member in status["members"].items()
        if id not in absent and system in member["systems"]
    }
    return bool(roles) and roles <= {"standby", "unknown", "stale", "barred"}


def _ahead(status: NodeStatus) -> list[str]:
    """Return the online peers that run a later revision, and whose claims are unreadable here."""
    members = status["members"]
    revisions = {id: member["revision"] or 0 for id, member in members.items()}
    own_revision = revisions.get(status["id"], 0)
    unreadable = {id for id, member in members.items() if not member["claims_known"]}
    unreadable.difference_update(absent_members(status))
    return [
        id for id, revision in revisions.items() if revision > own_revision and id in unreadable
    ]


def _cannot_tell(code: AlarmCode, name: str, doubt: str, peer: str) -> Alarm:
    """Return an alarm about system `name` that only `peer`, with its later revision, can settle."""
    text = f"{name}: this node runs an outdated revision, and cannot tell whether {doubt}"
    return Alarm(code, text, name, f"Run 'flip health' on {peer}")


def _unserved(name: str, system: DataStatus, status: NodeStatus, alarms: Sequence[Alarm]) -> Alarm:
    """Return the alarm for unserved data points, with the causes that are known.

    Some of them may have an owner, but a host setting there may keep them from answering.
    """
    unserved = system["unserved"]
    hindered = system["hindered"]
    blocked = system["blocked"]
    starting = system["starting"]
    affected = {id: sorted(set(data) & set(unserved)) for id, data in hindered.items()}
    held = {id: data for id, data in affected.items() if data}
    elsewhere = _misrouted(system)
    held_anywhere = {datum for data in (*held.values(), *elsewhere.values()) for datum in data}
    vacant = [datum for datum in unserved if datum not in held_anywhere]
    parts = [f"no node serves {few(vacant, NAMED)}"] if vacant else []
    parts += (
        f"{id} holds {few(data, NAMED)}, but a missing route or a host setting there may keep them"
        " from answering"
        for id, data in held.items()
    )
    parts += (
        f"{id} holds {few(data, NAMED)}, but the cloud does not route that there"
        for id, data in elsewhere.items()
    )
    parts += (
        f"{id} waits because a different host answers for {few(data, NAMED)}"
        for id, data in blocked.items()
    )
    local = status["systems"].get(name)
    needs_lease = local is not None and local["grants"] is not None
    other_cause = ", or waits for a lease" if needs_lease else ""  # a claim does not show which
    parts += (
        f"{id} is still starting or restarting {few(data, NAMED)}{other_cause}"
        for id, data in starting.items()
    )
    text = with_shortages(f"{name}: {'; '.join(parts)}", system)
    alarm = Alarm(AlarmCode.UNSERVED, text, name)
    action = _stop_remedy(status, alarms, name, system)
    if elsewhere and not action:
        action = f"If this persists, 'flip status' on {few(list(elsewhere), NAMED)} has the cause"
    action = action or _unserved_remedy(
        blocked=list(blocked), hindered=list(held), starting=list(starting)
    )
    action = action or _barrier_remedy(alarms, system) or _unready_remedy(status, name)
    action = action or _stopped_voters_remedy(status, name)
    return alarm if action is None else alarm._replace(action=action)


def _misrouted(system: DataStatus) -> dict[str, list[str]]:
    """Return, by owner, the data points that are unserved because they are routed elsewhere."""
    found = {
        id: [datum for datum in data if datum in system["unserved"]]
        for id, data in system["unrouted"].items()
    }
    return {id: data for id, data in found.items() if data}


def _stop_remedy(
    status: NodeStatus, alarms: Sequence[Alarm], name: str, system: DataStatus
) -> str | None:
    """Return the remedy for a failed stop; this node's own alarm knows the error."""
    if not system["failed_stops"]:
        return None
    own = system["failed_stops"].get(status["id"], ())
    for alarm in alarms:
        if alarm.code is AlarmCode.RELEASE_FAILED and alarm.system == name and alarm.datum in own:
            return alarm.remedy
    return system["stop_remedy"]


def _stopped_voters_remedy(status: NodeStatus, system: str) -> str | None:
    """Return the remedy if graceful shutdowns leave a system too few lease voters."""
    grants = status["systems"][system]["grants"] if system in status["systems"] else None
    if grants is None:
        return None
    stopped = [
        id
        for id, member in status["members"].items()
        if id in grants["voters"] and member["status"] in ("leaving", "left")
    ]
    if len(grants["voters"]) - len(stopped) >= grants["quorum"]:
        return None
    return f"Start flip on {few(stopped, NAMED)} again, unless the whole cluster is to stop"


def _barrier_remedy(alarms: Sequence[Alarm], system: DataStatus) -> str | None:
    """Return the remedy for a lease barrier that waits for absent voters."""
    if not system["behind_barrier"]:
        return None
    code = AlarmCode.VOTERS_AWAITED
    awaited = [alarm for alarm in alarms if alarm.code is code]
    if len(awaited) > 1:  # they name the former systems, so any of them may be the cause
        return f"Follow the remedy of each '{code}' in 'flip status'"
    return awaited[0].remedy if awaited else None


def _unready_remedy(status: NodeStatus, system: str) -> str | None:
    """Return the remedy for peers that may lack quorum, and have not given way yet."""
    omitted = {status["id"], *absent_members(status)}
    unready = [
        id
        for id, member in status["members"].items()
        if member["status"] == "joining" and system in member["systems"] and id not in omitted
    ]
    if not unready:
        return None
    return f"If this persists, repair the network, and see 'flip status' on {few(unready, NAMED)}"


def _unserved_remedy(*, blocked: list[str], hindered: list[str], starting: list[str]) -> str | None:
    """Return the remedy for the first known cause; each argument lists the affected nodes."""
    if blocked:
        return f"'flip status' on {min(blocked)} has that host's MAC address"
    if hindered:
        return f"Fix the route, sysctl or flag that 'flip status' names on {few(hindered, NAMED)}"
    if starting:
        return f"See 'flip status' and the service's log on {few(starting, NAMED)}"
    return None


def _split_brain(name: str, twice: list[str], unreleased: dict[str, list[str]]) -> Alarm:
    """Return the alarm for second copies; only a pending `down` is no proof of one."""
    possible = {datum for data in unreleased.values() for datum in data}
    if certain := [datum for datum in twice if datum not in possible]:
        text = f"{name}: split brain: more than one node holds {few(certain, NAMED)}"
        return Alarm(AlarmCode.SPLIT_BRAIN, text, name)
    nodes = few(sorted(unreleased), NAMED)
    text = (
        f"{name}: possible split brain: {few(twice, NAMED)} may still be active on {nodes}, where"
        " the release has not succeeded yet"
    )
    return Alarm(AlarmCode.SPLIT_BRAIN, text, name, f"See 'flip status' on {nodes}")
