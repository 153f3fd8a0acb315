"""What a review or a plan needs to know about the members, from gossip and by asking them."""

from __future__ import annotations

from collections.abc import Iterable

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.cluster.consensus.revision import Revision
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.membership.roster import Roster
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import RESTART_GRACE, ConsensusResponse, Record, Status

ANSWER_LIMIT = RESTART_GRACE + 2.0  # seconds within which a silent peer returns or is voted down
ANSWER_PAUSE = 0.25  # seconds between requests to it


def is_awaited(roster: Roster, id: str) -> bool:
    """Return whether a member is present and should be able to answer a review."""
    if id not in roster or not roster.present(id):
        return False
    record = roster[id].record
    return record is None or record.status != Status.LEAVING


def responsive_peers(membership: Membership, ids: Iterable[str]) -> list[str]:
    """Return the peers that answer probes, and should therefore answer a review too."""
    detector = membership.detector
    roster = membership.roster
    return [id for id in ids if detector.expects_answer(id) and is_awaited(roster, id)]


def records_of(roster: Roster, ids: Iterable[str]) -> dict[str, Record]:
    """Return the known records of some members."""
    return {id: record for id in ids if (record := roster[id].record) is not None}


def claims_of(roster: Roster, ids: Iterable[str]) -> dict[tuple[str, str], dict[str, Phase]]:
    """Return the claims of some members, by system and data point."""
    claims: dict[tuple[str, str], dict[str, Phase]] = {}
    for id in ids:
        for name, phases in (roster[id].claims or {}).items():
            for datum, phase in phases.items():
                claims.setdefault((name, datum), {})[id] = phase
    return claims


async def examine_on_members(
    clock: IReactorTime, roster: Roster, consensus: ConsensusService, revision: Revision
) -> dict[str, ConsensusResponse]:
    """Have the present members examine a revision, waiting for any that is restarting or dying."""
    deadline = clock.seconds() + ANSWER_LIMIT
    answers = await consensus.examine(revision)
    while True:
        awaited = [id for id in revision.members if id not in answers and is_awaited(roster, id)]
        if not awaited or clock.seconds() >= deadline:
            return answers
        await deferLater(clock, ANSWER_PAUSE)
        # The earlier answers are outdated once a peer has returned, or its resources have moved.
        if await consensus.poll(awaited) or not all(is_awaited(roster, id) for id in awaited):
            answers = await consensus.examine(revision)
