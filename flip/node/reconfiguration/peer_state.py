"""Reads from gossip what a review or a plan needs to know about the members.

A *survey* asks every present member to examine a revision on its host.
"""

from __future__ import annotations

from collections.abc import Iterable

from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Record, Status
from flip.monitoring.parts import NodeParts


def is_awaited(roster: Roster, id: str) -> bool:
    """Return whether a member is present and should be able to answer a survey."""
    if id not in roster or not roster.present(id):
        return False
    record = roster[id].record
    return record is None or record.status != Status.LEAVING


def responsive_peers(parts: NodeParts, ids: Iterable[str]) -> list[str]:
    """Return the peers that answer probes, and should therefore answer a survey too."""
    detector = parts.membership.detector
    roster = parts.membership.roster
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
