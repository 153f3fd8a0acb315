"""The alarm for data points that have an owner, but whose service works on no node."""

from __future__ import annotations

from collections.abc import Iterator

from flip.abbreviation import few
from flip.alarms import Alarm, AlarmCode
from flip.monitoring.parts import NodeParts
from flip.monitoring.problems import NAMED, failing_data, with_shortages
from flip.monitoring.status import data_status
from flip.monitoring.status_types import DataStatus
from flip.wire.eligibility import has_failing_check


def alarms(node: NodeParts) -> Iterator[Alarm]:
    """Yield `service-down` for each affected system; only a working owner ends it."""
    raised = node.alarms.published(AlarmCode.SERVICE_DOWN)
    if not (raised or _any_check_fails(node)):
        return
    for name, system in data_status(node).items():
        if system.get("failing"):
            text = _describe(system, has_quorum=node.membership.has_quorum)
        elif name in raised and (gaps := system["unserved"] + system.get("moving", [])):
            text = f"a health check has failed, and {few(gaps, NAMED)} has no working owner yet"
        else:
            continue
        yield Alarm(AlarmCode.SERVICE_DOWN, f"{name}: {text}", name, name)


def _any_check_fails(node: NodeParts) -> bool:
    checked = (name for name, system in node.config.systems.items() if system.checks)
    roster = node.membership.roster
    return any(has_failing_check(member.record, name) for name in checked for member in roster)


def _describe(system: DataStatus, *, has_quorum: bool) -> str:
    data = few(failing_data(system), NAMED)
    owners = few(list(system["failing"]), NAMED)
    nodes = "no node" if has_quorum else "no reachable node"
    text = f"the service of {data} works on {nodes}: the health check fails on {owners}"
    return with_shortages(text, system)
