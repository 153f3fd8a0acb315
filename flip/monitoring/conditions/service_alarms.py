"""The alarm for data points whose service works on no node, although no move is due."""

from __future__ import annotations

from collections.abc import Iterator, Set

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.base.raised_alarm import Alarm
from flip.cluster.membership.member import Member
from flip.cluster.wire.eligibility import EligibilityState, eligibility_state, has_failing_check
from flip.config import Config
from flip.config.declarations import ONE_OWNER
from flip.monitoring.assessment.cluster_model import ServerView
from flip.monitoring.assessment.data_problems import with_shortages
from flip.monitoring.assessment.status_queries import failing_data
from flip.monitoring.assessment.status_types import DataStatus
from flip.monitoring.conditions.paused_outages import paused_outages
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.availability import data_status, server_view

FAILOVER = 0.9  # seconds that a healthy standby gets to take over before the alarm is raised


class ServiceAlarms:
    """Derives `service-down` from the verdict, and from this node's pauses."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._due_to_pause: frozenset[str] = frozenset()  # systems, until their alarm ends
        self._failovers: dict[str, float] = {}  # by system: since when a standby is awaited

    def alarms(self) -> Iterator[Alarm]:
        """Yield `service-down` for each affected system; only a working owner ends it."""
        node = self._node
        now = node.clock.seconds()
        raised = {alarm.system for alarm in node.alarms.published(AlarmCode.SERVICE_DOWN)}
        paused = paused_outages(node.config.id, now, node.reconciler, node.health, node.units)
        self._due_to_pause = self._due_to_pause.intersection(raised).union(paused)
        yield from paused.values()
        found = _from_verdict(node, raised, self._due_to_pause)
        outages = {name: alarm for name, alarm in found.items() if name not in paused}
        self._failovers = {
            name: self._failovers.get(name, now)
            for name in outages
            if name not in raised and _is_failing_over(node, name)
        }
        for name, alarm in outages.items():
            if name not in self._failovers or now >= self._failovers[name] + FAILOVER:
                yield alarm


def _is_failing_over(node: NodeParts, system: str) -> bool:
    """Return whether a check fails on one of a system's servers, and another can take over."""
    roster = node.membership.roster
    records = [roster[id].record for id in node.config.servers_of(system) if roster.present(id)]
    return any(has_failing_check(record, system) for record in records) and any(
        eligibility_state(record, system) is EligibilityState.FIT for record in records
    )


def _from_verdict(
    node: NodeParts, raised: Set[str | None], due_to_pause: Set[str]
) -> dict[str, Alarm]:
    """Return the outages that the records show, by system.

    :param raised: the systems that have the alarm.
    :param due_to_pause: those that have it because of a pause on this node.
    """
    views = [server_view(node, member) for member in _troubled_members(node)]
    impaired = {point for view in views for point in _impaired(view)}
    impaired.update(_stopped_replicas(node))
    if not (raised or impaired):
        return {}
    unverified = {point for view in views for point in _unverified(node.config, view, due_to_pause)}
    outages = {}
    suspects = {*raised, *(name for name, _ in impaired)}
    data = data_status(node)
    for name in filter(suspects.__contains__, data):
        system = data[name]
        # No move event reports these, because the node keeps its claim or they are replicas.
        dead = [datum for datum in system["unserved"] if (name, datum) in impaired]
        if name in raised:
            started = sorted(datum for system_name, datum in unverified if system_name == name)
            dead = list(dict.fromkeys(system["unserved"] + system["moving"] + started))
        if system["failing"]:
            text = _describe(system, has_quorum=node.membership.has_quorum)
        elif dead and (node.membership.knows_all_owners or name in raised):
            text = with_shortages(f"no working owner is known for {few(dead, NAMED)}", system)
        else:
            continue
        outages[name] = Alarm(AlarmCode.SERVICE_DOWN, f"{name}: {text}", name)
    return outages


def _stopped_replicas(node: NodeParts) -> Iterator[Point]:
    """Yield the data points of the replicated systems that a graceful stop left without servers."""
    roster = node.membership.roster
    stopped = roster.left - {roster.me}
    if not stopped:
        return
    for name, system in node.config.systems.items():
        servers = node.config.servers_of(name)
        is_deserted = not stopped.isdisjoint(servers) and not any(map(roster.present, servers))
        if is_deserted and system.type not in ONE_OWNER:
            yield from ((name, datum) for datum in system.data)


def _troubled_members(node: NodeParts) -> Iterator[Member]:
    """Yield the members that report anything unusual, so that a healthy cluster costs little."""
    for member in node.membership.roster:
        if member.record is not None and (member.record.ineligible or member.record.impairments):
            yield member


def _impaired(view: ServerView) -> Iterator[Point]:
    """Yield the data points that a member claims although they do not work there."""
    defects = view.impairments.defects
    yield from defects.missing | defects.failing | defects.overdue
    for name, claims in view.claims.items():
        if has_failing_check(view.record, name):
            yield from ((name, datum) for datum in claims)


def _unverified(config: Config, view: ServerView, due_to_pause: Set[str]) -> Iterator[Point]:
    """Yield the data points that a member holds without evidence from `verify` that they work."""
    yield from view.impairments.defects.unconfirmed
    if view.impairments.paused:
        for name, system in config.systems.items():
            # The check or unit that has shown an outage during the pause also shows its end.
            if system.has_verify and name not in due_to_pause:
                yield from ((name, datum) for datum in view.claims.get(name, ()))


def _describe(system: DataStatus, *, has_quorum: bool) -> str:
    data = few(failing_data(system), NAMED)
    owners = few(list(system["failing"]), NAMED)
    nodes = "no node" if has_quorum else "no reachable node"
    text = f"the service of {data} works on {nodes}: it fails its check on {owners}"
    return with_shortages(text, system)
