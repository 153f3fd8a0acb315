"""The producer of the status document, which ``flip status`` and the HTTP API return.

`status` reads the components of a running node; `flip.monitoring.assessment.status_types` documents
each field.
"""

from __future__ import annotations

import flip
from flip.base.steps import Pace, Steps, at_once
from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import Status
from flip.monitoring.assessment.alarm_fields import add_health
from flip.monitoring.assessment.problems import Health
from flip.monitoring.assessment.status_types import (
    DeviceStatus,
    GuardStatus,
    NodeStatus,
    WitnessStatus,
)
from flip.monitoring.assessment.verdict_cache import VerdictCache
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports import address_status, lease_status
from flip.monitoring.reports.availability import availability
from flip.monitoring.reports.draining_status import draining_status
from flip.monitoring.reports.member_status import age, claimed_by_system, member_status
from flip.monitoring.reports.stepwise import in_one_configuration
from flip.monitoring.reports.system_status import system_status

EVENTS = 20  # recent events in the document


def status(node: NodeParts) -> NodeStatus:
    """Return the node's status document at once, which a large node must not do."""
    return at_once(status_steps(node))


def status_steps(node: NodeParts) -> Steps[NodeStatus]:
    """Return the node's status document; `NodeStatus` documents the fields."""
    document, assessed = yield from in_one_configuration(node, lambda: _assess(node, None))
    add_health(document, assessed)
    return document


def health(node: NodeParts) -> Health:
    """Return the result of `health_steps` at once."""
    return at_once(health_steps(node))


def health_steps(node: NodeParts, cache: VerdictCache | None = None) -> Steps[Health]:
    """Return the problems that `status` would list, as alarms."""
    _, assessed = yield from in_one_configuration(node, lambda: _assess(node, cache))
    return assessed


def _assess(node: NodeParts, cache: VerdictCache | None) -> Steps[tuple[NodeStatus, Health]]:
    """Return the status document, except the fields that `add_health` fills in, and its health.

    The verdict, the members and the alarms are all those of the first step, so they agree. Only the
    local details of each system, in `systems`, may be newer.
    """
    document = _facts(node)
    alarms = node.alarms.active()
    claimed = {member.id: claimed_by_system(node, member) for member in node.membership.roster}
    judged = yield from availability(node, cache)
    document["absent"] = judged.absent
    document["data"] = judged.verdict.data
    for id, systems in claimed.items():
        pace = Pace()
        for name, fields in systems.items():
            document["members"][id]["systems"][name] = fields
            yield from pace.after(len(fields["claims"]))
    pace = Pace()
    for name in list(node.reconciler.systems):
        reconciler = node.reconciler.systems[name]
        document["systems"][name] = yield from system_status(node, reconciler)
        yield from pace.after(len(reconciler.system.data))
    return document, Health.of(document, alarms, judged.verdict.risks)


def _facts(node: NodeParts) -> NodeStatus:
    """Return the status document, without the verdict and the fields of each system."""
    config = node.config
    membership = node.membership
    reconciler = node.reconciler
    record = membership.own.record
    quorum_tracker = membership.quorum_tracker
    now = node.clock.seconds()
    members = {member.id: member_status(node, member, now) for member in membership.roster}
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
        "absent": [],
        "data": {},
        "risks": [],
        "systems": {},
        "muted": address_status.muted(node),
        "voting": lease_status.voting(node),
        "guard": _guard(node),
        "alarms": [],
        "active_alarms": [],
        "journal": {"path": node.journal.path, "error": node.journal.error},
        "traffic": dict(membership.protocol.traffic),
        "events": [
            {"time": event.time, "kind": event.kind, "text": event.text}
            for event in node.journal.events(EVENTS)
        ],
        "time": node.journal.now(),
        "troubles": [],
        "headline": "",
    }
    if draining := draining_status(node):
        document["connection_draining"] = draining
    return document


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
        "answered": {address: age(witness.last.get(address), now) for address in witness.addresses},
        "trouble": witness.trouble,
    }
