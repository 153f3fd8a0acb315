"""The alarm for data points that have an owner, but whose service works on no node."""

from __future__ import annotations

from collections.abc import Iterator

from flip.abbreviation import few
from flip.alarms import Alarm, AlarmCode
from flip.membership.roster import Claims, Member
from flip.monitoring.parts import NodeParts
from flip.monitoring.problems import NAMED, failing_data, with_shortages
from flip.monitoring.status import data_status
from flip.monitoring.status_types import DataStatus
from flip.wire.eligibility import has_failing_check
from flip.wire.impairments import Point


def alarms(node: NodeParts) -> Iterator[Alarm]:
    """Yield `service-down` for each affected system; only a working owner ends it."""
    raised = node.alarms.published(AlarmCode.SERVICE_DOWN)
    impaired = _impaired_holdings(node)
    if not (raised or impaired):
        return
    for name, system in data_status(node).items():
        gaps = system["unserved"] + system.get("moving", [])
        # A VIP on a link that is down counts as unserved, but no move reports that.
        is_stranded = any((name, datum) in impaired for datum in system["unserved"])
        if system.get("failing"):
            text = _describe(system, has_quorum=node.membership.has_quorum)
        elif (is_stranded and node.membership.has_quorum) or (gaps and name in raised):
            text = with_shortages(f"no working owner is known for {few(gaps, NAMED)}", system)
        else:
            continue
        yield Alarm(AlarmCode.SERVICE_DOWN, f"{name}: {text}", name, name)


def _impaired_holdings(node: NodeParts) -> set[Point]:
    """Return the data points that a member claims although its check fails or its link is down."""
    roster = node.membership.roster
    return {
        (name, datum)
        for member in roster
        if member.record is not None
        for name in member.record.ineligible
        if roster.present(member.id) and has_failing_check(member.record, name)
        for datum in _claims(node, member).get(name, ())
    }


def _claims(node: NodeParts, member: Member) -> Claims:
    return node.moves.last_claims.get(member.id, {}) if member.claims is None else member.claims


def _describe(system: DataStatus, *, has_quorum: bool) -> str:
    data = few(failing_data(system), NAMED)
    owners = few(list(system["failing"]), NAMED)
    nodes = "no node" if has_quorum else "no reachable node"
    text = f"the service of {data} works on {nodes}: the health check fails on {owners}"
    return with_shortages(text, system)
