"""A lease voter's objection to a change of voters while it cannot renew an owner's lease.

A voter that has just started may be in hold-down, or may reserve the grant of a former owner (E4 in
docs/internals/leases.md). The present majority does without it, but the next one may need it, and
a healthy owner would then lose its lease.
"""

from __future__ import annotations

import math
from collections.abc import Container, Iterator

from flip.cluster.consensus.objections import PendingLease
from flip.cluster.membership.member import NO_CLAIMS
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import Phase
from flip.config import Config
from flip.config.locations import ValidationIssue
from flip.monitoring.parts import NodeParts


def unrenewable_leases(
    before: Config, after: Config, servers: Container[str], parts: NodeParts
) -> Iterator[ValidationIssue]:
    """Yield the reasons why this node, as a voter that stays, needs a change of voters to wait.

    :param servers: those that remain. `after` still has a removed server among its default voters.
    """
    for name, system in after.systems.items():
        former = before.systems.get(name)
        voters = tuple(id for id in system.voters if id in servers)
        if former is None or former.voters == voters:
            continue
        stays = before.id in former.voters and before.id in voters
        if stays and (wait := _seconds_until_ready(name, parts)) > 0:
            yield PendingLease(
                ("cluster", "system", name, "voters"),
                f"{before.id} cannot renew the owner's lease until an earlier one has expired, so"
                f" the voters cannot change yet; try again in {math.ceil(wait)} s",
            )


def _seconds_until_ready(system: str, parts: NodeParts) -> float:
    """Return how long this voter cannot grant the lease of some data point to its owner."""
    voter = parts.lease_server.voter
    holders = {point: grant.node for point, (grant, _) in voter.granted().items()}
    now = parts.clock.seconds()
    ready = now
    for owner, datum in _owned(system, parts.membership.roster):
        point = system, datum
        ready = max(ready, parts.hold_down.until)
        if holders.get(point, owner) != owner:
            ready = max(ready, voter.expiry(point))
    return ready - now


def _owned(system: str, roster: Roster) -> Iterator[tuple[str, str]]:
    """Yield (owner, data point) for what the present members hold in a system."""
    for id in filter(roster.present, (roster.me, *roster.others)):
        claims = roster[id].claims or NO_CLAIMS
        for datum, phase in claims.get(system, {}).items():
            if phase is Phase.HELD:
                yield id, datum
