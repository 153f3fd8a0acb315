"""The exception to E18 for 0.4.0, whose voters do not wait for the stop of unfenced units.

An orderly shutdown of such a voter can end a lease, and must not get the owner's units killed.
"""

from __future__ import annotations

from collections.abc import Sequence

from flip.cluster.leases.lease import majority
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import KILLS_UNITS, Record


def predates_kills(record: Record | None) -> bool:
    """Return whether a member neither kills its units, nor waits for those of a peer."""
    return record is not None and not record.features & KILLS_UNITS


def may_kill(roster: Roster, voters: Sequence[str]) -> bool:
    """Return False if such a voter has left, and the present ones are no majority.

    No peer can get a lease either, until a voter returns.
    """
    if not any(id in roster.left and predates_kills(roster[id].record) for id in voters):
        return True
    present = [id for id in voters if id in roster and roster.present(id)]
    return len(present) >= majority(len(voters))
