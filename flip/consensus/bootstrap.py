"""The first revision: the configuration that the nodes already run."""

from __future__ import annotations

import math
from collections.abc import Container, Mapping
from types import MappingProxyType

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.config.build import layout
from flip.consensus.acceptor_store import NO_BALLOT
from flip.consensus.paxos import Paxos
from flip.consensus.proposer import Members
from flip.consensus.revision import Revision, Values, encode, first
from flip.errors import NoFirstRevision, NoMajority
from flip.exclusive.lease import majority
from flip.membership.service import Membership
from flip.wire.messages import ConsensusRequest, RequestType

PING_CHECKS, PING_PAUSE = 20, 0.05  # the wait for an ack, in steps of so many seconds


async def first_revision(
    paxos: Paxos,
    membership: Membership,
    file: Values,
    founders: Mapping[str, str] = MappingProxyType({}),
    clock: IReactorTime | None = None,
) -> Revision | None:
    """Return a first revision that its acceptors would commit; None if a peer already has one.

    If the operator has confirmed so many nodes down that no majority is left, these stay members,
    so that the next change is a forced reconfiguration like any other. See also `first_acceptors`.

    :param clock: without it, no firewall is suspected.
    :raises NoFirstRevision: with the nodes that prevent it, and the reason.
    :raises NoMajority: the same, but the absent founders could commit one without this node.
    """
    roster = membership.roster
    records = (one.record for one in roster if roster.present(one.id))
    old = [record.member for record in records if record is not None and record.revision == 0]
    if old:
        raise NoFirstRevision(f"{', '.join(old)}: flip version too old; upgrade it first")
    servers = [member.id for member in roster]
    answers = await paxos.poll(filter(roster.present, servers))
    if paxos.committed:
        return None
    disks = {id: answer.disk for id, answer in answers.items()}
    asked = [id for id in disks if founders.get(id) == disks[id]]
    if len(asked) >= majority(len(servers)):
        revision = first(file, founders)
    else:
        # A node that has lost its state is refused where the founders that it reaches would be.
        reached = sum(answer.founded for answer in answers.values())
        founded = bool(founders) or 0 < reached < majority(len(servers))
        await _require_all(membership, file, disks, clock, founded=founded)
        asked, members = [*disks], disks
        if len(asked) < majority(len(servers)):
            members = {id: founders.get(id, "") for id in servers} | disks
        revision = first(file, members)
    question = ConsensusRequest(0, 0, RequestType.EXAMINE, 1, NO_BALLOT, encode(revision))
    answers = await paxos.ask_each(asked, question)
    if paxos.committed:
        return None
    complaints = [f"{id}: {one}" for id, answer in answers.items() for one in answer.complaints]
    if complaints:
        raise NoFirstRevision("; ".join(complaints))
    return revision


def first_acceptors(
    revision: Revision, founders: Mapping[str, str], confirmed: Container[str]
) -> Members:
    """Return who commits a first revision: a majority of the founders, or else all nodes."""
    members, needed = revision.members, majority(len(revision.members))
    left = {id: disk for id, disk in members.items() if id not in confirmed}
    if len(left) < needed:
        return Members(left, len(left), b"")
    return Members(members, needed if members == founders else len(members), b"")


async def _require_all(
    membership: Membership,
    file: Values,
    answered: Mapping[str, str],
    clock: IReactorTime | None,
    *,
    founded: bool,
) -> None:
    roster = membership.roster
    exclusive = any(system.exclusive for system in layout(file).systems.values())
    excused = frozenset() if exclusive else roster.confirmed
    missing = [one.id for one in roster if one.id not in answered and one.id not in excused]
    if not missing:
        return
    blocked = {} if clock is None else await diagnose(membership, clock, missing)
    reasons = [f"{id}: {reason}" for id, reason in blocked.items()]
    if absent := ", ".join(id for id in missing if id not in blocked):
        needed = "a majority" if founded else "every node"
        reasons.append(
            f"{absent}: unreachable, and the first revision needs {needed}. Remove a node that is"
            " permanently off from all files, and restart; without exclusive systems, 'flip"
            " confirm-down' is enough"
        )
    rivals = founded and len({*roster.others} - roster.confirmed) >= majority(len(roster))
    raise (NoMajority if rivals else NoFirstRevision)("; ".join(reasons))


async def diagnose(
    membership: Membership, clock: IReactorTime, silent: list[str]
) -> dict[str, str]:
    """Return the `firewalled` hints for the nodes that still answer a ping after TCP has failed.

    A node that has just died counts as reachable until a probe of it has timed out.
    """
    since, acks = clock.seconds(), membership.quorum_tracker.last_direct_ack

    def answering() -> list[str]:
        return [id for id in silent if acks.get(id, -math.inf) >= since]

    for _ in range(PING_CHECKS):
        if waiting := sorted(firewalled(membership, silent).keys() - answering()):
            membership.detector.probe_soon(waiting)
            await deferLater(clock, PING_PAUSE)
    return firewalled(membership, answering())


def firewalled(membership: Membership, silent: list[str]) -> dict[str, str]:
    """Return a firewall hint for each node in `silent` that responds over UDP but not TCP."""
    roster, reachable = membership.roster, membership.quorum_tracker.reachable
    return {
        id: "responds over UDP but not over TCP; allow TCP to its gossip port in the firewall"
        for id in silent
        if id in roster and roster.present(id) and reachable.get(id)
    }
