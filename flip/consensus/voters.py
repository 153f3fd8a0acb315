"""When the voters of an exclusive system may change: a node may live on what earlier ones granted.

Two lists one after the other share a voter in each majority; two with another list between them
need not. So the next change waits until nothing counts any more that was granted before the last.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from flip.config import Config
from flip.config.change_rules import split_voters
from flip.config.locations import ValidationIssue
from flip.exclusive.lease import kept, majority
from flip.membership.roster import Roster


def blockers(
    before: Config, after: Config, roster: Roster, *, since: float, now: float
) -> Iterator[ValidationIssue]:
    """What stands against it now.

    :param since: when all that are there began to go by `before`; infinite while one does not.
    """
    yield from split_voters(before, after)
    for name, system in after.systems.items():
        former = before.systems.get(name)
        if former is None or not (former.exclusive and system.exclusive):
            continue
        if former.voters == system.voters:
            continue
        path = "cluster", "system", name, "voters"
        missing = [
            id for id in former.voters if id != before.id and not follows(id, before, roster)
        ]
        if len(former.voters) - len(missing) < majority(len(former.voters)):
            message = f"most of the voters before have to be there ({', '.join(missing)} missing)"
            yield ValidationIssue(path, message)
        left = since + kept(max(system.lease, former.lease)) - now
        if left > 0:
            when = "when all go by the last change" if left == math.inf else f"in {left:.0f} s"
            yield ValidationIssue(
                path, f"grants by an earlier list may be in force: try again {when}"
            )


def follows(id: str, config: Config, roster: Roster) -> bool:
    """Whether a member is there, and goes by a configuration."""
    record = roster[id].record if id in roster else None
    return record is not None and roster.present(id) and record.config_digest == config.digest
