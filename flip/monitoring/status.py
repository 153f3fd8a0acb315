"""What a node says of itself and of everybody else: the answer to ``flip status``."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any

import flip
from flip.config.declarations import ONE_OWNER
from flip.membership.roster import Claims, Member, State
from flip.membership.service import Membership
from flip.monitoring import address_status, lease_status
from flip.monitoring.parts import NodeParts
from flip.monitoring.problems import troubles
from flip.reconciler.resource_table import Holding
from flip.reconciler.system import SystemReconciler
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState, standing
from flip.wire.messages import Record, Status

EVENTS = 20


def status(node: NodeParts) -> dict[str, Any]:
    """The whole status as JSON-able values; docs/reference/status.md says what each is good for.

    Times are seconds, None for what never happened; only those of `events`, the last ones, oldest
    first, are of the wall clock. The functions below say what their parts hold.

    - `in_touch`: this node reaches a quorum; `settled`: and has heard everybody out, so that it
      acts on the plan.
    - `quorum`: how many votes make a member down; `needed`: how many members, itself included,
      this node has to reach to be in touch.
    - `health`: 0 is well, more stretches the deadlines of its probes.
    - `guard`: see `flip.guard.interface.GuardHealth`; None where there is none.
    - `troubles`: what is not well, judged by all the rest; see `flip.monitoring.problems.Trouble`.
    - `active_alarms`: see `flip.alarms.Alarm`; `alarms`: the same as text.
    - `traffic`: counters of datagrams.
    """
    config, membership, reconciler = node.config, node.membership, node.reconciler
    record, quorum_tracker = membership.own.record, membership.quorum_tracker
    now = node.clock.seconds()
    members = {member.id: _member(node, member, now) for member in membership.roster}
    answer = {
        "id": config.id,
        "incarnation": record.incarnation,
        "boot": f"{record.boot:016x}",
        "version": flip.__version__,
        "status": Status(record.status).name.lower(),
        "in_touch": membership.in_touch,
        "settled": membership.settled,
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
        "data": _data(node, members),
        "systems": {name: _system(node, held) for name, held in reconciler.systems.items()},
        "voting": lease_status.voting(node),
        "guard": node.guard.condition._asdict() if node.guard is not None else None,
        "alarms": alarms(node),
        "active_alarms": [alarm.plain() for alarm in node.alarms.active()],
        "journal": {"path": node.journal.path, "error": node.journal.error},
        "traffic": dict(membership.protocol.traffic),
        "events": [
            {"time": event.time, "kind": event.kind, "text": event.text}
            for event in node.journal.events(EVENTS)
        ],
    }
    return answer | {"troubles": [trouble.plain() for trouble in troubles(answer)]}


def _notes(node: NodeParts) -> list[str]:
    """Return remarks about the configuration that do not affect the node's health."""
    consensus = node.consensus
    notes = () if consensus is None else (consensus.file_note, consensus.discarded)
    return [note for note in notes if note is not None]


def _witness(membership: Membership, now: float) -> dict[str, Any] | None:
    """How long ago each address answered; None without a witness."""
    witness = membership.witness
    if witness is None:
        return None
    return {
        "reached": witness.reached(),
        "answered": {one: _ago(witness.last.get(one), now) for one in witness.addresses},
        "trouble": witness.trouble,
    }


def _member(node: NodeParts, member: Member, now: float) -> dict[str, Any]:
    """What a member says of itself, and how this node reaches it.

    - `state`: alive, probably_down, down or left, by the votes; `status`: its own word.
    - `votes`: the ids of who cannot reach it, and maybe `/witness`, one more vote of who
      reached a witness then, or `/operator`, that of who confirmed that it is off.
    - `reachable`: None until a probe of it has ended; `unreached`: for how long the member has
      not been, None while it is.
    - `last_ack`, `sync.last`: how long ago.
    - `config`: same, differs or unknown; `revision`: of what all servers have agreed on, that
      it goes by.
    """
    membership, server = node.membership, node.config.servers[member.id]
    record, quorum_tracker, sync = member.record, membership.quorum_tracker, membership.sync
    own = member.id == node.config.id
    host = f"[{server.ip}]" if ":" in server.ip else server.ip
    return {
        "state": membership.roster.state(member.id).value,
        "status": Status(record.status).name.lower() if record else None,
        "incarnation": member.incarnation,
        "votes": sorted(member.votes),
        "reachable": True if own else quorum_tracker.reachable.get(member.id),
        "unreached": None if own else _unreached(node, member.id, now),
        "last_ack": 0.0 if own else _ago(quorum_tracker.last_ack.get(member.id), now),
        "address": f"{host}:{server.port}",
        "sync": {
            "last": _ago(sync.last.get(member.id), now),
            "error": sync.errors.get(member.id),
        },
        "config": _compare(record, node.config.digest),
        "revision": max(record.revision - 1, 0) if record else None,
        # Its own record follows at the end of the turn; what it does is already true.
        "systems": _claims(
            node.reconciler.claims() if own else member.claims, server.systems, record
        ),
    }


def _unreached(node: NodeParts, id: str, now: float) -> float | None:
    quorum_tracker = node.membership.quorum_tracker
    if quorum_tracker.reachable.get(id) is not False:
        return None
    return _ago(quorum_tracker.last_word.get(id, node.started), now)


def _data(node: NodeParts, members: Mapping[str, Mapping[str, Any]]) -> dict[str, dict[str, Any]]:
    """By system: how many data points it has, which of them nobody serves, and which two do.

    What members say counts until a quorum calls them down. Without a quorum nobody does, so only
    those count that this node reaches. What somebody takes is as good as served, unless that
    member has said that it fails, or it fails here.
    """
    present = [
        member["systems"]
        for member in members.values()
        if State(member["state"]).present
        and (node.membership.in_touch or member["reachable"] is not False)
    ]
    found = {}
    for name, system in node.config.systems.items():
        claims = [systems[name] for systems in present if name in systems]
        held = Counter(datum for one in claims for datum in one["held"])
        served = {
            datum
            for one in claims
            if one["eligible"]
            for datum, phase in one["claims"].items()
            if phase == "taking"
        }
        if name in node.reconciler.systems:
            served -= node.reconciler.systems[name].failures().keys()
        served |= held.keys()
        doubled = system.type in ONE_OWNER and held.total() > len(held)
        found[name] = {
            "points": len(system.data),
            "unserved": [datum for datum in system.data if datum not in served],
            "twice": [datum for datum in system.data if held[datum] > 1] if doubled else [],
        }
    return found


def _ago(then: float | None, now: float) -> float | None:
    return None if then is None else round(now - then, 3)


def _compare(record: Record | None, digest: bytes) -> str:
    if record is None:
        return "unknown"
    return "same" if record.config_digest == digest else "differs"


def _claims(
    claims: Claims | None, listed: tuple[str, ...], record: Record | None
) -> dict[str, dict[str, Any]]:
    """By system: how well a member can serve it, and the phase of each data point it claims."""
    claims = claims or {}
    return {
        name: {
            "eligible": record is None or name not in record.ineligible,
            "standing": standing(record, name).name.lower(),
            "held": _held(claims.get(name, {})),
            "claims": {datum: phase.name.lower() for datum, phase in claims.get(name, {}).items()},
        }
        for name in sorted({*listed, *claims})
    }


def _held(phases: Mapping[str, Phase]) -> list[str]:
    """Where `alive` ran and `down` has not ended since, in the claims' order."""
    return [datum for datum, phase in phases.items() if phase in (Phase.HELD, Phase.RELEASING)]


def _system(node: NodeParts, reconciler: SystemReconciler) -> dict[str, Any]:
    """What this node should hold of a system, what it holds, and by data point why they differ.

    `groups` are the members of the data points that are more than a text; `ineligible` says why
    this node must not be given any of it; None: it may.
    """
    name = reconciler.system.name
    held = frozenset(_held(reconciler.claims()))
    points = reconciler.system.data
    return {
        "type": reconciler.system.type,
        "groups": {
            point.id: list(point.members)
            for point in reconciler.system.special.values()
            if point.members != (point.id,)
        },
        "wanted": [datum for datum in points if datum in reconciler.wanted],
        "held": [datum for datum in points if datum in held],
        "failed": reconciler.failures(),
        "waiting": {
            datum: why
            for datum in points
            if (why := why_waiting(node, reconciler, datum)) is not None
        },
        "ineligible": node.reconciler.eligibility.reasons(name),
        "standing": node.reconciler.eligibility.standing(name).name.lower(),
        "check": _check(node, name),
        "grants": lease_status.claimed(node, name),
        "addresses": address_status.kept(node, name),
    }


def _check(node: NodeParts, system: str) -> dict[str, Any] | None:
    """The health check; None without one.

    `fit` is None before the first result, `for` how long that has been so, `reason` that of the
    last failure, None after a success; `successes` and `failures` are those in a row.
    """
    found = node.health.conditions.get(system)
    if found is None:
        return None
    return {
        "fit": found.fit,
        "for": round(node.clock.seconds() - found.since, 3),
        "successes": found.successes,
        "failures": found.failures,
        "reason": found.reason or None,
    }


def why_waiting(node: NodeParts, reconciler: SystemReconciler, datum: str) -> str | None:
    """Why this node does not (yet) do what the plan says about a data point."""
    name = reconciler.system.name
    holding = reconciler.holdings.get(datum, Holding())
    wanted, held = datum in reconciler.wanted, holding.phase is Phase.HELD
    if wanted == held and holding.phase in (None, Phase.HELD):
        return None
    if holding.running is not None:
        return f"its {holding.running} hook runs"
    if holding.retry is not None:
        if holding.phase is Phase.RELEASING:
            return "its down hook failed: nobody else may take it until one ends well"
        return "a failed hook is tried again soon"
    if not node.reconciler.readiness.open:
        return "this node is not in touch, or not settled yet: it takes and releases nothing"
    if node.reconciler.eligibility.standing(name) is EligibilityState.UNKNOWN:
        return "its health check has not ended yet: nothing is taken or released"
    if not node.reconciler.cluster_view.planning():
        return "this node takes nothing over until all members run the same configuration"
    claims = node.reconciler.cluster_view.claims(name, datum) if reconciler.single_owner else {}
    if wanted and claims:
        return "claimed by " + ", ".join(
            f"{id} ({phase.name.lower() if phase else 'not heard from yet'})"
            for id, phase in sorted(claims.items())
        )
    obstacle = node.reconciler.cluster_view.obstacle(name, datum) if wanted else None
    if obstacle is not None:
        return obstacle
    if not wanted and holding.phase is not None:
        return f"{reconciler.owners.get(datum, 'its next owner')} is not ready to take it"
    if wanted and holding.phase is Phase.TAKING:
        return lease_status.why_waiting(node, name, datum)
    return "its turn comes"


def alarms(node: NodeParts) -> list[str]:
    """Return the active alarms as text."""
    return [str(alarm) for alarm in node.alarms.active()]
