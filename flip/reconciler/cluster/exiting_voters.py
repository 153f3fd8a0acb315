"""Which lease voters are about to exit, and whether a system's stop can do without them (E17).

A voter is exiting once its shutdown has nothing left to release. Until then it counts like any
other, because a release that is stuck can keep it in the cluster indefinitely.
"""

from __future__ import annotations

from collections.abc import Mapping

from flip.cluster.leases.lease import majority
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import Record, RestartState
from flip.config import System


def is_exiting(record: Record | None) -> bool:
    """Return whether a member has announced that it is ready to exit."""
    return record is not None and record.restart == RestartState.EXITING


def remaining_voters(system: System, roster: Roster, reachable: Mapping[str, bool]) -> list[str]:
    """Return the present voters that are not exiting, and have not failed their last probe."""
    return [
        id
        for id in _present_voters(system, roster)
        if reachable.get(id, True) and not is_exiting(roster[id].record)
    ]


def needed_exiting_voters(
    system: System, roster: Roster, reachable: Mapping[str, bool]
) -> list[str]:
    """Return the exiting voters that a system's stop needs, because no other majority remains."""
    if not system.stop_needs_lease:
        return []
    if len(remaining_voters(system, roster, reachable)) >= majority(len(system.voters)):
        return []
    return [id for id in _present_voters(system, roster) if is_exiting(roster[id].record)]


def _present_voters(system: System, roster: Roster) -> list[str]:
    # A system that is being removed may still list a former member.
    return [id for id in system.voters if id in roster and roster.present(id)]
