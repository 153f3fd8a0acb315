"""Collects the inputs of a review: the hosts' answers, and the gossiped state."""

from __future__ import annotations

from collections.abc import Iterable

from twisted.internet.task import deferLater

from flip.consensus.revision import Revision
from flip.consensus.service import ConsensusService
from flip.membership.roster import Roster
from flip.monitoring.parts import NodeParts
from flip.wire.claims import Phase
from flip.wire.messages import RESTART_GRACE, ConsensusResponse, Record, Status

PATIENCE = RESTART_GRACE + 2.0  # seconds within which a silent peer returns or is voted down
PAUSE = 0.25  # seconds between requests to it


async def survey(
    parts: NodeParts, consensus: ConsensusService, revision: Revision
) -> dict[str, ConsensusResponse]:
    """Have the present members examine a revision, waiting for any that is restarting or dying."""
    clock, roster = parts.clock, parts.membership.roster
    deadline = clock.seconds() + PATIENCE
    answers = await consensus.examine(revision)
    while True:
        awaited = [id for id in revision.members if id not in answers and _is_awaited(roster, id)]
        if not awaited or clock.seconds() >= deadline:
            return answers
        await deferLater(clock, PAUSE)
        # The earlier answers are outdated once a peer has returned, or its resources have moved.
        if await consensus.poll(awaited) or not all(_is_awaited(roster, id) for id in awaited):
            answers = await consensus.examine(revision)


def _is_awaited(roster: Roster, id: str) -> bool:
    if id not in roster or not roster.present(id):
        return False
    record = roster[id].record
    return record is None or (can_answer(record) and record.status != Status.LEAVING)


def can_answer(record: Record | None) -> bool:
    """Return whether a member's version takes part in reviews; true if it is unknown."""
    return record is None or record.revision > 0


def records_of(roster: Roster, ids: Iterable[str]) -> dict[str, Record]:
    """Return the known records of some members."""
    return {id: record for id in ids if (record := roster[id].record) is not None}


def claims_of(roster: Roster, ids: Iterable[str]) -> dict[tuple[str, str], dict[str, Phase]]:
    """Return the claims of some members, by system and data point."""
    found: dict[tuple[str, str], dict[str, Phase]] = {}
    for id in ids:
        for name, phases in (roster[id].claims or {}).items():
            for datum, phase in phases.items():
                found.setdefault((name, datum), {})[id] = phase
    return found
