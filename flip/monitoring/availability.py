"""Collects a running node's view of the cluster for the health verdict."""

from __future__ import annotations

from typing import NamedTuple

from flip.alarms import AlarmCode
from flip.config.build import Layout, layout
from flip.membership.roster import Member, State
from flip.monitoring.impairments import impairments
from flip.monitoring.parts import NodeParts
from flip.monitoring.verdict import Assessment, ServerView, verdict
from flip.wire.impairments import reported
from flip.wire.messages import RestartState, Status


class Availability(NamedTuple):
    """The verdict, and the configured servers that are not members."""

    verdict: Assessment
    absent: list[str]


def availability(node: NodeParts) -> Availability:
    """Judge the cluster as this node sees it."""
    config, absent = node.config, []
    alarm = None if node.consensus is None else node.consensus.alarm
    if alarm is not None and alarm.code is AlarmCode.NODE_REMOVED:
        return Availability(Assessment({}, []), [])  # its former peers tell it nothing
    hosts = {member.id: _host(node, member) for member in node.membership.roster}
    configured = Layout(dict(config.servers), dict(config.systems))
    revision = None if node.consensus is None else node.consensus.revision
    if revision is not None and revision.number == config.revision:
        absent = sorted(revision.wanted.keys() - hosts.keys())
        hosts |= dict.fromkeys(absent, ServerView("is absent"))
        configured = layout(revision.file) if absent else configured
    transitions = {name: node.moves.handovers.of(one) for name, one in config.systems.items()}
    return Availability(verdict(config, configured, hosts, transitions), absent)


def _host(node: NodeParts, member: Member) -> ServerView:
    config, membership, record = node.config, node.membership, member.record
    if member.id == config.id:
        # The record lags until the reconciliation pass ends. A release counts only once it is
        # published, because that is when it becomes known as a handover.
        live, published = node.reconciler.claims(), membership.own.claims
        own = {name: {**published.get(name, {}), **live.get(name, {})} for name in config.systems}
        return ServerView(_absence(member), record, own, impairments=impairments(node))
    state = membership.roster.state(member.id)
    if not state.present:
        absence = "is stopped" if state is State.LEFT else "is down"
        return ServerView(absence, confirmed=member.id in membership.roster.confirmed)
    claims = member.claims
    if claims is None:
        # They cannot be read until a sync, for example just after either node's configuration
        # has changed. A new run inherits nothing from the previous one.
        new = record is None or record.status == Status.JOINING
        claims = {} if new else node.moves.last_claims.get(member.id, {})
    if membership.quorum_tracker.reachable.get(member.id) is False:
        # Without quorum, nothing is known about it. With quorum, it is alive if no node suspects it
        # any more, although this node has yet to probe it again.
        known = claims if membership.has_quorum else {}
        return ServerView("is unreachable", record, known, responds=state is State.ALIVE)
    points = ((name, datum) for name, system in config.systems.items() for datum in system.data)
    same = record is not None and record.config_digest == config.digest
    impaired = reported(record, config.servers if same else (), points)
    return ServerView(_absence(member), record, claims, impairments=impaired)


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
