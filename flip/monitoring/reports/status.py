"""The producer of the status document, which ``flip status`` and the HTTP API return.

`status` reads the components of a running node; `flip.monitoring.assessment.status_types` documents
each field. The commands that wait for a handover use `server_view` and `availability` too, so they
agree with the document.

A member's *record* is the state that it gossips, and its *claims* are the data points that it is
acquiring, holds or is releasing. Labels such as R12 refer to docs/internals/design.md.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from typing import NamedTuple

import flip
from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.cluster.membership.member import Claims, Member, State
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    EligibilityState,
    ExclusionCause,
    check_penalty,
    displayed_standing,
    eligibility_state,
    has_failing_check,
    is_silent,
    penalties,
    refined,
)
from flip.cluster.wire.impairments import reported
from flip.cluster.wire.messages import Record, RestartState, Status, active_revision
from flip.cluster.wire.roles import role_report
from flip.config import values
from flip.config.build import Layout, layout
from flip.monitoring.assessment.outlook import ClusterOutlook, ServerView
from flip.monitoring.assessment.problems import find_problems, headline
from flip.monitoring.assessment.status_types import (
    Check,
    Claimed,
    DataStatus,
    DeviceStatus,
    GuardStatus,
    MemberStatus,
    NodeStatus,
    SystemStatus,
    WitnessStatus,
)
from flip.monitoring.assessment.verdict import Assessment, Transitions, service, verdict
from flip.monitoring.assessment.verdict_cache import VerdictCache
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports import address_status, lease_status
from flip.monitoring.reports.draining_status import draining_status
from flip.monitoring.reports.impairments import impairments
from flip.reconciler.checks.results import CheckResults
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_state import Activity
from flip.reconciler.per_system.system import SystemReconciler

EVENTS = 20  # recent events in the document
# What systemd does in place of each hook.
UNIT_JOBS = {Activity.ALIVE: "starting", Activity.DOWN: "stopping"}


class Availability(NamedTuple):
    """The verdict, and the configured servers that are not members."""

    verdict: Assessment
    absent: list[str]


def status(node: NodeParts, cache: VerdictCache | None = None) -> NodeStatus:
    """Return the node's status document; `NodeStatus` documents the fields."""
    config = node.config
    membership = node.membership
    reconciler = node.reconciler
    record = membership.own.record
    quorum_tracker = membership.quorum_tracker
    now = node.clock.seconds()
    members = {member.id: _member(node, member, now) for member in membership.roster}
    assessment, absent = availability(node, cache)
    active = node.alarms.active()
    document: NodeStatus = {
        "id": config.id,
        "incarnation": record.incarnation,
        "boot": f"{record.boot:016x}",
        "adopted": node.adopted,
        "drained": reconciler.failback.drains.node,
        "version": flip.__version__,
        "status": Status(record.status).name.lower(),
        "awaited": node.shutdown.awaited,
        "in_touch": membership.has_quorum,
        "settled": membership.ready,
        "quorum": config.quorum,
        "needed": quorum_tracker.needed(witnessed=quorum_tracker.witnessed(quorum_tracker.epoch)),
        "health": membership.health.score,
        "config": {
            "path": str(config.path),
            "digest": config.digest.hex(),
            "version": 0 if config.revision else config.config_version,
            "revision": config.revision,
            "notes": _notes(node),
        },
        "uptime": round(now - node.started, 3),
        "witness": _witness(membership, now),
        "members": members,
        "absent": absent,
        "data": assessment.data,
        "risks": [alarm.plain() for alarm in assessment.risks],
        "systems": {name: _system(node, system) for name, system in reconciler.systems.items()},
        "muted": address_status.muted(node),
        "voting": lease_status.voting(node),
        "guard": _guard(node),
        "alarms": [str(alarm) for alarm in active],
        "active_alarms": [alarm.plain() for alarm in active],
        "journal": {"path": node.journal.path, "error": node.journal.error},
        "traffic": dict(membership.protocol.traffic),
        "events": [
            {"time": event.time, "kind": event.kind, "text": event.text}
            for event in node.journal.events(EVENTS)
        ],
        "time": node.journal.now(),
        # These two are derived from the other fields below.
        "troubles": [],
        "headline": "",
    }
    if draining := draining_status(node):
        document["connection_draining"] = draining
    problems = find_problems(document)
    document["troubles"] = [problem.plain() for problem in problems]
    document["headline"] = headline(document, problems)
    return document


def availability(node: NodeParts, cache: VerdictCache | None = None) -> Availability:
    """Judge the cluster as this node sees it."""
    if is_removed_node(node):
        return Availability(Assessment(data={}, risks=[]), absent=[])
    configured, hosts = _servers(node)
    judge = verdict if cache is None else cache.verdict
    assessment = judge(node.config, configured, hosts, _transitions(node))
    _omit_removed(node, assessment.data)
    absent = [id for id in hosts if id not in node.membership.roster]
    return Availability(assessment, absent)


def data_status(node: NodeParts) -> dict[str, DataStatus]:
    """Return what is served, without the cost of judging the loss of each host."""
    if is_removed_node(node):
        return {}
    configured, hosts = _servers(node)
    data = service(node.config, configured, hosts, _transitions(node))
    _omit_removed(node, data)
    return data


def outlook_without(node: NodeParts, lost: str | None) -> ClusterOutlook:
    """Return the cluster as it would be after the loss of a host, or as it is."""
    configured, hosts = _servers(node)
    return ClusterOutlook(node.config, configured, hosts, lost, ignore_outdated=True)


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


def _omit_removed(node: NodeParts, data: Mapping[str, DataStatus]) -> None:
    """Omit the data points that a later revision has removed, which are not meant to be served."""
    is_removed = node.reconciler.cluster_view.newest.is_removed
    for name, system in data.items():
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


def _notes(node: NodeParts) -> list[str]:
    """Return remarks about the configuration that do not affect the node's health."""
    consensus = node.consensus
    notes = []
    if consensus is not None:
        notes = [consensus.file_note, consensus.key_note, consensus.discarded]
    return [note for note in notes if note is not None]


def _guard(node: NodeParts) -> GuardStatus | None:
    """Return the state of the guard, or None if there is no guard."""
    if node.guard is None:
        return None
    health = node.guard.condition
    vips = {} if node.addresses is None else node.addresses.guard.armed_by_system()
    # `health` already counts the data points of guarded systems.
    unguarded = (name for name, system in node.config.systems.items() if not system.guarded)
    return {
        "pid": health.pid,
        "ready": health.ready,
        "armed": health.armed + sum(vips.get(name, 0) for name in unguarded),
        "restarts": health.restarts,
        "trouble": health.trouble,
        "device": _device(node),
    }


def _device(node: NodeParts) -> DeviceStatus | None:
    fencing = None if node.guard is None else node.guard.fencing
    if fencing is None or not (fencing.path or fencing.armed):
        return None
    problems = fencing.problems()
    return {
        "path": fencing.path,
        "armed": fencing.armed,
        "timeout": fencing.state.timeout or None,
        "systems": {name: problems.get(name) for name in node.config.fenced_leases},
    }


def _witness(membership: Membership, now: float) -> WitnessStatus | None:
    """Return the reachability of the witness, or None if none is configured."""
    witness = membership.witness
    if witness is None:
        return None
    return {
        "reached": witness.reached(),
        "answered": {
            address: _ago(witness.last.get(address), now) for address in witness.addresses
        },
        "trouble": witness.trouble,
    }


def _member(node: NodeParts, member: Member, now: float) -> MemberStatus:
    """Return a member's self-reported state and its reachability from this node."""
    membership = node.membership
    server = node.config.servers[member.id]
    record = member.record
    quorum_tracker = membership.quorum_tracker
    sync = membership.sync
    is_me = member.id == node.config.id
    host = f"[{server.ip}]" if ":" in server.ip else server.ip
    return {
        "state": membership.roster.state(member.id).value,
        "status": Status(record.status).name.lower() if record else None,
        "incarnation": member.incarnation,
        "votes": sorted(member.votes),
        "reachable": True if is_me else quorum_tracker.reachable.get(member.id),
        "unreached": None if is_me else _unreached(node, member.id, now),
        "last_ack": 0.0 if is_me else _ago(quorum_tracker.last_direct_ack.get(member.id), now),
        "address": f"{host}:{server.port}",
        "sync": {
            "last": _ago(sync.last.get(member.id), now),
            "error": _sync_error(node, member.id),
        },
        "config": _compare(record, node.config.digest),
        "revision": (active_revision(record) or 0) if record else None,
        "claims_known": is_me or member.claims is not None,
        "paused": bool(node.reconciler.pauses) if is_me else reported(record).paused,
        # The local record lags until the reconciliation pass ends, so use the live claims.
        "systems": _claimed_by_system(
            node.reconciler.claims() if is_me else member.claims,
            listed=server.systems,
            record=record,
            roles=node.reconciler.roles.states.keys() & server.systems,
            failing=_failing_checks(node, member),
        ),
    }


def _failing_checks(node: NodeParts, member: Member) -> set[str]:
    """Return the enabled systems in which a member that is present reports a failing check."""
    record = member.record
    if record is None or not node.membership.roster.present(member.id):
        return set()
    failing = {name for name in penalties(record) if check_penalty(record, name)}
    failing.update(
        name
        for name in record.ineligible
        if has_failing_check(record, name) or is_silent(record, name)
    )
    return {name for name in failing if not node.config.is_disabled(name)}


def _sync_error(node: NodeParts, id: str) -> str | None:
    """Return why the last transfer of a revision, or else the last state sync, failed."""
    transfer_error = None if node.consensus is None else node.consensus.transfers.error(id)
    return transfer_error or node.membership.sync.reported_error(id)


def _unreached(node: NodeParts, id: str, now: float) -> float | None:
    """Return the seconds since the last contact with a peer, or None unless it is unreachable."""
    quorum_tracker = node.membership.quorum_tracker
    if quorum_tracker.reachable.get(id) is not False:
        return None
    return _ago(quorum_tracker.last_any_ack.get(id, node.started), now)


def _ago(then: float | None, now: float) -> float | None:
    return None if then is None else round(now - then, 3)


def _compare(record: Record | None, digest: bytes) -> str:
    if record is None:
        return "unknown"
    return "same" if record.config_digest == digest else "differs"


def _claimed_by_system(
    claims: Claims | None,
    listed: tuple[str, ...],
    record: Record | None,
    roles: Container[str],
    failing: Container[str],
) -> dict[str, Claimed]:
    """Return a member's eligibility and claims for each system.

    :param listed: the systems that the configuration gives to the member.
    :param roles: those of them that have a role check.
    :param failing: those in which a check fails.
    """
    claims = claims or {}
    return {
        name: {
            "eligible": eligibility_state(record, name) is EligibilityState.FIT,
            "standing": displayed_standing(record, name),
            "penalty": check_penalty(record, name),
            "check_failing": name in failing,
            "role": role_report(record, name).role.name.lower() if name in roles else None,
            "held": _held(claims.get(name, {})),
            "claims": {datum: phase.name.lower() for datum, phase in claims.get(name, {}).items()},
        }
        for name in sorted({*listed, *claims})
    }


def _held(phases: Mapping[str, Phase]) -> list[str]:
    """Return the data points that are held or still being released, in claim order."""
    return [datum for datum, phase in phases.items() if phase in (Phase.HELD, Phase.RELEASING)]


def _relapses(reconciler: SystemReconciler) -> dict[str, str]:
    """Describe the data points that a repair has failed to restore."""
    return {
        datum: f"still missing after a repair: {holding.verification.relapse}"
        for datum, holding in reconciler.holdings.items()
        if holding.verification.relapse is not None
    }


def _system(node: NodeParts, reconciler: SystemReconciler) -> SystemStatus:
    """Return the desired and the actual state of one system on this node."""
    name = reconciler.system.name
    held = frozenset(_held(reconciler.claims()))
    record = node.membership.roster[node.config.id].record
    points = reconciler.system.data
    wanted = () if reconciler.system.disabled else reconciler.wanted
    worst_check = node.health.condition(name)
    return {
        "type": reconciler.system.type,
        "disabled": reconciler.system.disabled,
        "groups": {
            point.id: list(point.members)
            for point in reconciler.system.special.values()
            if point.members != (point.id,)
        },
        "units": list(reconciler.system.units),
        "stopped_units": node.units.stopped(name),
        "wanted": [datum for datum in points if datum in wanted],
        "held": [datum for datum in points if datum in held],
        "failed": _relapses(reconciler) | reconciler.failures(),
        "waiting": {
            datum: reason
            for datum in points
            if (reason := why_waiting(node, reconciler, datum)) is not None
        },
        "ineligible": node.reconciler.eligibility.reasons(name),
        "restarting": node.reconciler.eligibility.has(ExclusionCause.RESTARTING, name),
        "standing": refined(node.reconciler.eligibility.state_name(name), record, name),
        "penalty": node.reconciler.eligibility.penalty(name),
        "paused": node.reconciler.pauses.left(name),
        "check": None if worst_check is None else _check(node, worst_check),
        "checks": [
            {
                **_check(node, results),
                "name": check.name,
                "kind": check.kind,
                "penalty": check.penalty,
                "timeout_penalty": _timeout_penalty(node, name, check, results),
                "role": check.role,
                "silent": results.silent,
                "changes_in": _time_until(node, results.changes_at(check)),
            }
            for check, results in node.health.results(name)
        ],
        "grants": lease_status.claimed(node, name),
        "addresses": address_status.address_states(node, name),
    }


def _timeout_penalty(
    node: NodeParts, system: str, check: values.Check, results: CheckResults
) -> int | None:
    """Return the penalty that applies now because a check times out, or None."""
    if results.hung:
        return node.health.silence_penalty(system)
    return check.timeout_penalty if results.timed_out else None


def _time_until(node: NodeParts, due: float | None) -> float | None:
    return None if due is None else round(max(0.0, due - node.clock.seconds()), 3)


def _check(node: NodeParts, results: CheckResults) -> Check:
    """Return the state of a health check."""
    return {
        "fit": results.fit,
        "for": round(node.clock.seconds() - results.since, 3),
        "successes": results.successes,
        "failures": results.failures,
        "reason": results.reason or None,
    }


def why_waiting(node: NodeParts, reconciler: SystemReconciler, datum: str) -> str | None:
    """Return why a data point has not reached its desired state here.

    If it has, return why this node refuses a peer the lease on it, or else None.
    """
    name = reconciler.system.name
    holding = reconciler.holdings.get(datum) or Holding()
    if reconciler.system.disabled:
        if holding.phase is None:
            return None
        return _waits_for_hook(reconciler, holding) or "queued for processing"
    wanted = datum in reconciler.wanted
    held = holding.phase is Phase.HELD
    in_desired_state = wanted == held and holding.phase in (None, Phase.HELD)
    if in_desired_state:
        return lease_status.why_withheld(node, name, datum)
    return (
        _waits_for_hook(reconciler, holding)
        or _waits_for_this_node(node, name, datum)
        or _waits_for_peers(node, reconciler, datum, holding)
    )


def _waits_for_hook(reconciler: SystemReconciler, holding: Holding) -> str | None:
    """Describe the hook or systemd job that is running or will be retried, if any."""
    if holding.hook.activity in UNIT_JOBS and reconciler.system.units:
        return f"systemd is {UNIT_JOBS[holding.hook.activity]} its units"
    if holding.hook.is_running:
        return f"its {holding.hook.activity.value} hook is running"
    if holding.hook.retry is not None:
        blocks_peers = holding.phase is Phase.RELEASING and not reconciler.system.disabled
        if blocks_peers and reconciler.system.units:
            return "its stop failed: no other node can acquire it until its units have stopped"
        if blocks_peers:
            return "its down hook failed: no other node can acquire it until the hook succeeds"
        return "a hook failed and will be retried shortly"
    return None


def _waits_for_this_node(node: NodeParts, name: str, datum: str) -> str | None:
    """Return why this node may not act on a data point yet, or None if it may."""
    if not node.reconciler.readiness.open:
        return "this node has no quorum or is not ready yet: it acquires nothing"
    if node.reconciler.eligibility.is_silent(name):
        return "the role check gets no answer: nothing is acquired"
    if node.reconciler.eligibility.state(name) is EligibilityState.UNKNOWN:
        return "waiting for the first health check result: nothing is acquired or released"
    if not node.reconciler.cluster_view.caretaking.may_acquire(name, datum):
        return "this node leaves it to others until all nodes run the same configuration"
    return None


def _waits_for_peers(
    node: NodeParts, reconciler: SystemReconciler, datum: str, holding: Holding
) -> str:
    """Describe the rival, next owner or lease that is awaited; without one, the work is queued."""
    name = reconciler.system.name
    wanted = datum in reconciler.wanted
    claims = node.reconciler.cluster_view.claims(name, datum) if reconciler.single_owner else {}
    if wanted and claims:
        return "claimed by " + ", ".join(
            f"{id} ({phase.name.lower() if phase else 'claims not yet known'})"
            for id, phase in sorted(claims.items())
        )
    obstacle = node.reconciler.cluster_view.obstacle(name, datum) if wanted else None
    if obstacle is not None:
        return obstacle
    if not wanted and holding.phase is not None:
        if node.reconciler.cluster_view.awaits_record(name):
            return "a peer's current state has not arrived; if this persists, check TCP to it"
        next_owner = reconciler.owners.get(datum, "its next owner")
        return lease_status.why_kept(node, name) or f"{next_owner} is not ready to acquire it"
    if wanted and holding.phase is Phase.TAKING:
        return lease_status.why_waiting(node, name, datum)
    return "queued for processing"


def alarms(node: NodeParts) -> list[str]:
    """Return the active alarms as text."""
    return [str(alarm) for alarm in node.alarms.active()]
