"""The first revision: the configuration that every node already runs."""

from __future__ import annotations

from collections.abc import Mapping

from flip.config.build import layout
from flip.consensus.acceptor_store import NO_BALLOT
from flip.consensus.paxos import Paxos
from flip.consensus.revision import Revision, Values, encode, first
from flip.errors import NoFirstRevision
from flip.membership.service import Membership
from flip.wire.messages import ConsensusRequest, RequestType


async def first_revision(paxos: Paxos, membership: Membership, file: Values) -> Revision | None:
    """Return a first revision that every node would accept; None if a peer already has one.

    :raises NoFirstRevision: with the nodes that prevent it, and the reason.
    """
    roster = membership.roster
    records = (one.record for one in roster if roster.present(one.id))
    old = [record.member for record in records if record is not None and record.revision == 0]
    if old:
        raise NoFirstRevision(f"{', '.join(old)}: flip version too old; upgrade it first")
    servers = [member.id for member in roster]
    answers = await paxos.poll(filter(roster.present, servers))
    if paxos.in_force:
        return None
    exclusive = any(system.exclusive for system in layout(file).systems.values())
    excused = frozenset() if exclusive else roster.confirmed
    missing = [id for id in servers if id not in answers and id not in excused]
    if missing:
        raise NoFirstRevision(_absence(missing, firewalled(membership, missing)))
    revision = first(file, {id: answer.disk for id, answer in answers.items()})
    question = ConsensusRequest(0, 0, RequestType.EXAMINE, 1, NO_BALLOT, encode(revision))
    answers = await paxos.ask_each([*answers], question)
    if paxos.in_force:
        return None
    complaints = [f"{id}: {one}" for id, answer in answers.items() for one in answer.complaints]
    if complaints:
        raise NoFirstRevision("; ".join(complaints))
    return revision


def firewalled(membership: Membership, silent: list[str]) -> dict[str, str]:
    """Return a firewall hint for each node in `silent` that responds over UDP but not TCP."""
    roster, reachable = membership.roster, membership.quorum_tracker.reachable
    return {
        id: "responds over UDP but not over TCP; allow TCP to its gossip port in the firewall"
        for id in silent
        if id in roster and roster.present(id) and reachable.get(id)
    }


def _absence(missing: list[str], blocked: Mapping[str, str]) -> str:
    reasons = [f"{id}: {reason}" for id, reason in blocked.items()]
    absent = [id for id in missing if id not in blocked]
    if absent:
        reasons.append(
            f"{', '.join(absent)}: unreachable, and the first revision needs every node. Remove a"
            " node that is permanently off from all files; without exclusive systems, 'flip"
            " confirm-down' is enough"
        )
    return "; ".join(reasons)
