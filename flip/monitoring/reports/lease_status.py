"""The status and the alarms of exclusive systems: leases held and leases granted."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Mapping

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.plurals import portion
from flip.base.raised_alarm import Alarm
from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.consensus.barriers import blocking_voters
from flip.cluster.consensus.revision import Revision
from flip.cluster.leases.lease_permit import LeasePermit
from flip.cluster.wire.claims import Phase
from flip.monitoring.assessment.status_types import Granted, GrantsStatus, PointStatus, Voting
from flip.monitoring.parts import NodeParts


def claimed(node: NodeParts, system: str) -> GrantsStatus | None:
    """Return this node's leases in a system, or None if the system needs no leases."""
    permit = node.lease_client.permits.get(system)
    if permit is None:
        return None
    terms = permit.claimant.terms
    return {
        "voters": list(terms.voters),
        "quorum": terms.quorum,
        "lease": terms.lease,
        "points": {
            datum: point
            for datum in node.reconciler.systems[system].system.data
            if (point := _point(permit, datum, node.clock.seconds())) is not None
        },
    }


def _point(permit: LeasePermit, datum: str, now: float) -> PointStatus | None:
    claimant = permit.claimant
    number = claimant.number(datum)
    deadline = claimant.deadline(datum)
    if number is None:
        return None
    return {
        "number": list(number),
        "granted": {
            id: round(now - asked, 3) for id, asked in sorted(claimant.grants(datum).items())
        },
        "permitted": claimant.permitted(datum, now),
        # The deadline is when the release starts, a safety margin before the lease expires.
        "left": None if deadline is None else round(deadline + claimant.terms.margin - now, 3),
        "lets_go": None if deadline is None else round(deadline - now, 3),
    }


def why_waiting(node: NodeParts, system: str, datum: str) -> str:
    """Return why this node does not yet serve a data point that only it claims."""
    permit = node.lease_client.permits.get(system)
    if permit is None or permit.permitted(datum):
        return "queued for processing"
    terms = permit.claimant.terms
    granted = permit.claimant.grants(datum)
    missing = [id for id in terms.voters if id not in granted]
    return (
        f"waiting for a lease: {portion(len(granted), terms.quorum, 'required grant')} received;"
        f" requested from {', '.join(missing)}"
    )


def why_kept(node: NodeParts, system: str) -> str | None:
    """Return why the lease voters keep this node from handing a system over, or None."""
    poll = node.reconciler.voter_poll
    voters = poll.overdue_voters(system) if poll else []
    if not voters:
        return None
    return f"{', '.join(voters)} cannot grant a lease to a next owner (see 'flip status' there)"


def why_withheld(node: NodeParts, system: str, datum: str) -> str | None:
    """Return why this voter refuses a peer the lease on a data point that has become exclusive."""
    obstacle = node.reconciler.former_holders.obstacle(system, datum)
    if obstacle is None or system not in node.lease_server.voter.systems:
        return None
    claims = node.reconciler.cluster_view.present_claimants(system, datum)
    # That is worth saying only while a peer is trying to acquire the data point.
    return f"this node grants no lease: {obstacle}" if Phase.TAKING in claims.values() else None


def voting(node: NodeParts) -> Voting:
    """Return this node's state as a lease voter."""
    now = node.clock.seconds()
    voter = node.lease_server.voter
    granted: dict[str, dict[str, Granted]] = {name: {} for name in voter.systems}
    for (system, datum), (grant, answered) in sorted(voter.granted().items()):
        granted[system][datum] = {
            "to": grant.node,
            "number": list(grant.number),
            "answered": round(now - answered, 3),
            "kept": max(0.0, round(voter.expiry((system, datum)) - now, 3)),
        }
    return {"silent": max(0.0, round(node.hold_down.until - now, 3)), "granted": granted}


def unreachable_voters(node: NodeParts, system: str) -> dict[str, float]:
    """Return the voters that have ignored requests or polls for a lease, each with the seconds."""
    return node.voter_watch.unreachable(system) | node.lease_client.unreachable(system)


def alarms(node: NodeParts) -> Iterator[Alarm]:
    """Yield the alarms about lease voters."""
    if node.hold_down.alarm:
        yield Alarm(AlarmCode.VOTER_HOLD_DOWN, node.hold_down.alarm)
    for name, permit in node.lease_client.permits.items():
        silent = unreachable_voters(node, name)
        terms = permit.claimant.terms
        if silent:
            remaining = len(terms.voters) - len(silent)
            message = (
                f"{name}: no lease grants from {_describe(silent)};"
                f" at most {portion(remaining, len(terms.voters), 'voter')} remaining,"
                f" {terms.quorum} required"
            )
            yield Alarm(AlarmCode.VOTERS_UNREACHABLE, message, name, _remedy(node, silent))
    if node.consensus is not None and (revision := node.consensus.revision) is not None:
        yield from awaited_voters(revision, node.consensus.acceptor_set)


def awaited_voters(revision: Revision, acceptor_set: AcceptorSet) -> Iterator[Alarm]:
    """Yield an alarm for each system whose absent voters keep a change from being completed."""
    for name, ids in blocking_voters(revision, acceptor_set).items():
        message = (
            f"the change of {name} stays unfinished, because {few(ids)} may still be renewing its"
            " old lease behind a network partition"
        )
        action = (
            f"Reconnect or start {few(ids)}. Or power off the hosts that are lost, and run"
            f" 'flip confirm-down {shlex.join(ids)}'"
        )
        yield Alarm(AlarmCode.VOTERS_AWAITED, message, name, action, shows_system=False)


def _remedy(node: NodeParts, silent: Iterable[str]) -> str | None:
    """Return a remedy if a silent voter is running, but its configuration may not admit a lease."""
    ranks = node.reconciler.cluster_view.ranks
    outdated = [id for id in silent if id in ranks.differing() and ranks.is_outdated(id)]
    if not outdated:
        return None
    return f"Bring the configuration of {few(outdated)} up to date; see the other problems"


def _describe(silent: Mapping[str, float]) -> str:
    return ", ".join(f"{id} (no response for {seconds:.0f} s)" for id, seconds in silent.items())
