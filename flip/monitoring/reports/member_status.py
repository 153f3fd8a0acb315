"""The part of the status document that describes each member."""

from __future__ import annotations

from collections.abc import Mapping

from flip.base.computed import Computed
from flip.cluster.membership.member import Member
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    EligibilityState,
    check_penalty,
    displayed_standing,
    eligibility_state,
    has_failing_check,
    is_silent,
    penalties,
)
from flip.cluster.wire.impairments import has_acquire_penalty, reported
from flip.cluster.wire.messages import Record, Status, active_revision
from flip.cluster.wire.roles import role_report
from flip.monitoring.assessment.status_types import (
    Claimed,
    MemberStatus,
)
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.network_status import second_path


def member_status(node: NodeParts, member: Member, now: float) -> MemberStatus:
    """Return a member's self-reported state and its reachability from this node.

    The caller fills in `systems`, from `claimed_by_system`.
    """
    membership = node.membership
    server = node.config.servers[member.id]
    record = member.record
    quorum_tracker = membership.quorum_tracker
    sync = membership.sync
    is_me = member.id == node.config.id
    host = f"[{server.ip}]" if ":" in server.ip else server.ip
    status: MemberStatus = {
        "state": membership.roster.state(member.id).value,
        "status": Status(record.status).name.lower() if record else None,
        "incarnation": member.incarnation,
        "votes": sorted(member.votes),
        "reachable": True if is_me else quorum_tracker.reachable.get(member.id),
        "unreached": None if is_me else _unreached(node, member.id, now),
        "last_ack": 0.0 if is_me else age(quorum_tracker.last_direct_ack.get(member.id), now),
        "address": f"{host}:{server.port}",
        "sync": {
            "last": age(sync.last.get(member.id), now),
            "error": _sync_error(node, member.id),
        },
        "config": _compare(record, node.config.digest),
        "revision": (active_revision(record) or 0) if record else None,
        "claims_known": is_me or member.claims is not None,
        "paused": bool(node.reconciler.pauses) if is_me else reported(record).paused,
        "systems": {},
    }
    if not is_me and (path := second_path(node, member.id)) is not None:
        status["second_path"] = path
    return status


def claimed_by_system(node: NodeParts, member: Member) -> Mapping[str, Claimed]:
    """Return a member's present eligibility and claims, each described when it is read."""
    # The local record lags until the reconciliation pass ends, so use the live claims.
    is_me = member.id == node.config.id
    claims = (node.reconciler.claims() if is_me else member.claims) or {}
    record = member.record
    listed = node.config.servers[member.id].systems
    with_role = node.reconciler.roles.states.keys() & listed
    failing = _failing_checks(node, member)

    def describe(name: str) -> Claimed:
        phases = claims.get(name, {})
        return {
            "eligible": eligibility_state(record, name) is EligibilityState.FIT,
            "standing": displayed_standing(record, name),
            "penalty": check_penalty(record, name),
            "check_failing": name in failing,
            "role": role_report(record, name).role.name.lower() if name in with_role else None,
            "held": held_data(phases),
            "claims": {datum: phase.name.lower() for datum, phase in phases.items()},
        }

    return Computed(dict.fromkeys(sorted({*listed, *claims})), describe)


def _failing_checks(node: NodeParts, member: Member) -> set[str]:
    """Return the enabled systems in which a member that is present reports a failing check."""
    record = member.record
    if record is None or not node.membership.roster.present(member.id):
        return set()
    penalized = (name for name in penalties(record) if check_penalty(record, name))
    failing = {name for name in penalized if not has_acquire_penalty(record, name)}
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
    return age(quorum_tracker.last_any_ack.get(id, node.started), now)


def age(then: float | None, now: float) -> float | None:
    """Return the seconds since a time, as the document gives them; None if there is none."""
    return None if then is None else round(now - then, 3)


def _compare(record: Record | None, digest: bytes) -> str:
    if record is None:
        return "unknown"
    return "same" if record.config_digest == digest else "differs"


def held_data(phases: Mapping[str, Phase]) -> list[str]:
    """Return the data points that are held or still being released, in claim order."""
    return [datum for datum, phase in phases.items() if phase in (Phase.HELD, Phase.RELEASING)]
