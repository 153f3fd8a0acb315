"""The report about peers that run a build before 0.4.0, beside which flip is not supported.

Their packets are still accepted. Dropping them would partition the cluster, and both sides of a
partition can serve. Instead, an alarm names the remedy, and configuration changes are refused. A
peer that is down or has left does not count, so that the operator can remove it.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.alarms import Alarm, AlarmCode
from flip.cluster.membership.roster import Roster
from flip.config.locations import ValidationIssue


def alarms(roster: Roster) -> Iterator[Alarm]:
    """Yield an alarm for each older peer."""
    for id in roster.older():
        yield Alarm(AlarmCode.NODE_OUTDATED, _condition(id), id)


def refusals(roster: Roster) -> Iterator[ValidationIssue]:
    """Yield an objection to any change for each older peer."""
    for id in roster.older():
        message = f"{_condition(id)}. {AlarmCode.NODE_OUTDATED.remedy}"
        yield ValidationIssue(("servers", id), message)


def _condition(id: str) -> str:
    return (
        f"{id} runs a flip version before 0.4.0, so resources may be unavailable, and this"
        " node proposes no change of the configuration"
    )
