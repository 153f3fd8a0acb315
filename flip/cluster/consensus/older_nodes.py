"""Recognizes members that run 0.3.0 or earlier, beside which flip is not supported.

Their packets are still accepted. Dropping them would partition the cluster, and both sides of a
partition can serve. A configuration change is refused, and an alarm says what to do.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import ALERTS
from flip.config.locations import ValidationIssue


def outdated(roster: Roster) -> Iterator[tuple[str, str]]:
    """Yield each running peer whose version is too old, with a message."""
    for id in roster.others:
        record = roster[id].record
        if record is not None and roster.present(id) and not record.features & ALERTS:
            yield id, f"{id} runs flip 0.3.0 or earlier; upgrade it to 0.4.0, or stop it"


def refusals(roster: Roster) -> Iterator[ValidationIssue]:
    """Yield the reasons why the versions of the members rule out any change."""
    for id, message in outdated(roster):
        yield ValidationIssue(("servers", id), message)
