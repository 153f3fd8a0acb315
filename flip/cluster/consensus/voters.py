"""The conditions for changing the lease voters of an exclusive system.

A node may still hold leases from earlier voters. The majorities of two consecutive voter lists
overlap, but those of lists two changes apart need not. A change therefore waits until every lease
granted before the previous change has expired.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from flip.cluster.consensus.objections import Objection, ObjectionCode, PendingLease
from flip.cluster.leases.lease import kept, majority
from flip.cluster.leases.voter import Voter
from flip.cluster.membership.roster import Roster
from flip.config import Config, System
from flip.config.changes.rules import split_voters
from flip.config.locations import ValidationIssue
from flip.config.resources import exclusive_slots


def awaits_leases(reason: str) -> bool:
    """Return whether an objection says that earlier leases have to end first."""
    return isinstance(reason, Objection) and reason.code == ObjectionCode.LEASES_PENDING


def blockers(
    before: Config, after: Config, roster: Roster, *, since: float, now: float
) -> Iterator[ValidationIssue]:
    """Yield the reasons why the voters cannot change from `before` to `after` now.

    :param since: the time since which all present nodes run `before`; infinite if one does not.
    """
    yield from split_voters(before, after)
    for name, system in after.systems.items():
        former = before.systems.get(name)
        if former is None or not (former.exclusive and system.exclusive):
            continue
        if former.voters == system.voters:
            continue
        path = "cluster", "system", name, "voters"
        peers = [id for id in former.voters if id != before.id]
        spare = len(former.voters) - majority(len(former.voters))
        missing = [id for id in peers if not _is_up(id, roster)]
        behind = [id for id in peers if not follows(id, before, roster)]
        # `kept` is how long a voter honours a grant: the lease, plus an allowance for clock drift.
        wait = since + kept(max(system.lease, former.lease)) - now
        if len(missing) > spare:
            message = (
                f"a majority of the current voters must be up ({', '.join(missing)} missing)."
                " Start them. If they are permanently lost, replace their hosts; or confirm them"
                " down, and in one 'flip edit' remove them and rename the system"
            )
            yield ValidationIssue(path, message)
        elif len(behind) > spare:
            wait = math.inf
        if wait > 0:
            when = "once all nodes run the last change"
            if wait < math.inf:
                when = f"in {math.ceil(wait)} s"
            yield PendingLease(
                path, f"leases granted by earlier voters may still be valid; try again {when}"
            )


def longer_leases(
    before: Config, after: Config, voter: Voter, now: float
) -> Iterator[ValidationIssue]:
    """Yield a voter's reasons why a change must wait for a lease that outlasts the configured one.

    A barrier and a change of voters wait only for the lease of `before` (E14). An earlier one may
    be longer, or may still be renewed for a watchdog device that `before` no longer has (E13).
    """
    prolonged = {name for name, _ in voter.outgoing(now)}
    for name, former in before.systems.items():
        if former == after.systems.get(name):
            continue
        wait = voter.longer_lease_left(former, now) if former.exclusive else 0.0
        if wait > 0 and _ends_grants(former, after.systems.get(name)):
            yield PendingLease(
                ("cluster", "system", name),
                f"a node may still hold the earlier, longer lease of {name}, so its voters and"
                f" resources cannot change yet; try again in {math.ceil(wait)} s",
            )
        outlives_device = former.exclusive and former.fence is None and name in prolonged
        if outlives_device and _ends_grants(former, after.systems.get(name)):
            yield PendingLease(
                ("cluster", "system", name),
                f"a node is still releasing {name} after the removal of its fence, so its voters"
                " and resources cannot change yet; try again when that stop has ended",
            )


def _ends_grants(former: System, system: System | None) -> bool:
    """Return whether a change lets a resource be granted by other voters or under another name."""
    if system is None or system.voters != former.voters:
        return True
    lost_slots = exclusive_slots({former.name: former}) - exclusive_slots({system.name: system})
    return bool(lost_slots)


def _is_up(id: str, roster: Roster) -> bool:
    return id in roster and roster.present(id) and roster[id].record is not None


def follows(id: str, config: Config, roster: Roster) -> bool:
    """Return whether a member is present and runs a configuration."""
    record = roster[id].record if id in roster else None
    return record is not None and roster.present(id) and record.config_digest == config.digest
