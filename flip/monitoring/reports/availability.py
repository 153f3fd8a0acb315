"""Applies the health verdict to a running node.

The status document and the commands that wait for a handover share these functions, so they agree.
Labels such as R12 refer to docs/internals/design.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.computed import Computed
from flip.base.steps import Steps
from flip.cluster.membership.member import Member, State
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.impairments import reported
from flip.cluster.wire.messages import RestartState, Status
from flip.config.build import Layout, layout
from flip.monitoring.assessment.cluster_model import ClusterModel, ServerView
from flip.monitoring.assessment.data_service import service
from flip.monitoring.assessment.status_types import (
    DataStatus,
)
from flip.monitoring.assessment.transitions import Transitions
from flip.monitoring.assessment.verdict import Assessment, verdict
from flip.monitoring.assessment.verdict_cache import VerdictCache
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports import address_status
from flip.monitoring.reports.impairments import impairments


class Availability(NamedTuple):
    """The verdict, and the configured servers that are not members."""

    verdict: Assessment
    absent: list[str]


def availability(node: NodeParts, cache: VerdictCache | None = None) -> Steps[Availability]:
    """Judge the cluster as this node sees it in the first step."""
    if is_removed_node(node):
        return Availability(Assessment(data={}, risks=[]), absent=[])
    configured, hosts = _servers(node)
    absent = [id for id in hosts if id not in node.membership.roster]
    judge = verdict if cache is None else cache.verdict
    assessment = yield from judge(node.config, configured, hosts, _transitions(node))
    for name, system in assessment.data.items():
        _omit_removed(node, name, system)
    return Availability(assessment, absent)


def data_status(node: NodeParts) -> Mapping[str, DataStatus]:
    """Return what is served now, without the cost of judging the loss of each host.

    A system is judged only when it is read, so read only those that matter.
    """
    if is_removed_node(node):
        return {}
    configured, hosts = _servers(node)
    data = service(node.config, configured, hosts, _transitions(node))

    def judge(name: str) -> DataStatus:
        _omit_removed(node, name, data[name])
        return data[name]

    return Computed(data, judge)


def cluster_without(node: NodeParts, lost: str | None) -> ClusterModel:
    """Return the cluster as it would be after the loss of a host, or as it is."""
    configured, hosts = _servers(node)
    return ClusterModel(node.config, configured, hosts, lost, ignore_outdated=True)


def is_removed_node(node: NodeParts) -> bool:
    """Return whether this node was removed, so that its former peers tell it nothing."""
    alarm = None if node.consensus is None else node.consensus.alarm
    return alarm is not None and alarm.code is AlarmCode.NODE_REMOVED


def _servers(node: NodeParts) -> tuple[Layout, dict[str, ServerView]]:
    """Return the configuration as written, and what is known of each of its servers."""
    config = node.config
    hosts = {member.id: server_view(node, member) for member in node.membership.roster}
    configured = Layout(dict(config.servers), dict(config.systems))
    revision = None if node.consensus is None else node.consensus.revision
    if revision is not None and revision.number == config.revision:
        # The file may list servers that are not members, which the active configuration omits.
        absent = sorted(revision.wanted.keys() - hosts.keys())
        hosts |= dict.fromkeys(absent, ServerView(absence="is absent"))
        if absent:
            configured = layout(revision.file)
    return configured, hosts


def _transitions(node: NodeParts) -> dict[str, Transitions]:
    return {name: node.moves.handovers.of(system) for name, system in node.config.systems.items()}


def _omit_removed(node: NodeParts, name: str, system: DataStatus) -> None:
    """Omit the data points that a later revision has removed, which are not meant to be served."""
    is_removed = node.reconciler.cluster_view.newest.is_removed
    system["unserved"] = [datum for datum in system["unserved"] if not is_removed(name, datum)]


def server_view(node: NodeParts, member: Member) -> ServerView:
    """Return what this node knows of a member, which may be itself."""
    if member.id == node.config.id:
        return _own_view(node, member)
    state = node.membership.roster.state(member.id)
    if not state.present:
        return _absent_peer_view(node, member, state)
    return _present_peer_view(node, member, state)


def _own_view(node: NodeParts, member: Member) -> ServerView:
    # The record lags until the reconciliation pass ends. A release counts only once it is
    # published, because that is when it becomes known as a handover.
    live = node.reconciler.claims()
    published = node.membership.own.claims
    claims = {
        name: {**published.get(name, {}), **live.get(name, {})} for name in node.config.systems
    }
    return ServerView(_absence(member), member.record, claims, impairments=impairments(node))


def _absent_peer_view(node: NodeParts, member: Member, state: State) -> ServerView:
    """Describe a peer that is down or has left. It holds only what it proves on the link (R12)."""
    absence = "is stopped" if state is State.LEFT else "is down"
    yielded = address_status.yielded(node)
    proven = {name: dict.fromkeys(data, Phase.HELD) for name, data in yielded.items()}
    confirmed = member.id in node.membership.roster.confirmed
    return ServerView(absence, claims=proven, confirmed=confirmed)


def _present_peer_view(node: NodeParts, member: Member, state: State) -> ServerView:
    config = node.config
    membership = node.membership
    record = member.record
    claims = member.claims
    if claims is None:
        # They cannot be read until a sync, for example just after either node's configuration
        # has changed. A new run inherits nothing from the previous one.
        is_new_run = record is None or record.status == Status.JOINING
        claims = {} if is_new_run else node.moves.last_claims.get(member.id, {})
    if membership.quorum_tracker.reachable.get(member.id) is False:
        # Without quorum, nothing is known about it. With quorum, it is alive if no node suspects it
        # any more, although this node has yet to probe it again.
        credible = claims if membership.has_quorum else {}
        return ServerView("is unreachable", record, credible, responds=state is State.ALIVE)
    points = ((name, datum) for name, system in config.systems.items() for datum in system.data)
    same_config = record is not None and record.config_digest == config.digest
    # The record refers to peers by their place among the servers, which needs the same digest.
    impaired = reported(record, config.servers if same_config else (), points)
    return ServerView(_absence(member), record, claims, impairments=impaired)


def pause_caveat(node: NodeParts, owners: Iterable[str]) -> str:
    """Return a suffix for the statement that `owners` serve; empty unless one is paused.

    A record does not say which system is paused, so any pause counts.
    """
    roster = node.membership.roster
    paused = [id for id in owners if server_view(node, roster[id]).impairments.paused]
    return f"; not verified, because of a pause on {few(paused)}" if paused else ""


def _absence(member: Member) -> str | None:
    """Return why a member that is present cannot be relied on in a failover, or None."""
    record = member.record
    if record is None:
        return "has not responded yet"
    if record.restart == RestartState.RESTARTING:
        return "is restarting"
    if record.status == Status.JOINING:
        return "is not ready"
    return None if record.status == Status.ACTIVE else "is shutting down"
