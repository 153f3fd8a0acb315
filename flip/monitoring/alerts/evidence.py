"""Whether the health checks of a server give any evidence that its service works.

A check with a penalty, or a hung service, moves resources only to a better server. If there is
none, the owner stays eligible, and the health verdict counts its data points as served.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.cluster.wire.eligibility import check_penalty, has_failing_check
from flip.cluster.wire.messages import Record
from flip.cluster.wire.silences import Silence, silence_of
from flip.config import Check, System
from flip.monitoring.alerts.findings import TRANSITION, Finding, outage
from flip.monitoring.assessment.problems import NAMED
from flip.monitoring.assessment.status_types import NodeStatus
from flip.monitoring.parts import NodeParts


def fails_checks(record: Record | None, system: System) -> bool:
    """Return whether a check makes a server unhealthy, or none of its checks passes."""
    if has_failing_check(record, system.name):
        return True
    is_hung = silence_of(record, system.name) is Silence.HUNG
    # A carrier says nothing of the service, so it is evidence only if nothing else is checked.
    relevant = [check for check in system.checks if check.kind != "link"] or system.checks
    others = [check for check in relevant if not (is_hung and check.awaits_reaction)]
    # A record has only the sum of the penalties, to which a link can add.
    needed = sum(map(_least_penalty, others))
    links = sum(check.penalty for check in system.checks if check not in relevant)
    penalty = check_penalty(record, system.name)
    may_be_links = 0 < needed < penalty < needed + links
    return bool(system.checks) and penalty >= needed and not may_be_links


def _least_penalty(check: Check) -> float:
    """Return the lowest penalty for a failure; infinity if any would make the server unhealthy."""
    return min(filter(None, (check.penalty, check.timeout_penalty)), default=math.inf)


def doubtful_outages(node: NodeParts, status: NodeStatus) -> Iterator[Finding]:
    """Yield the systems with data points whose owners all fail their checks."""
    roster = node.membership.roster
    troubled = [id for id in status["members"] if id in roster and _reports_trouble(node, id)]
    if not troubled:
        return
    for name, system in node.config.systems.items():
        failing = [id for id in troubled if fails_checks(roster[id].record, system)]
        if not failing or system.disabled:
            continue
        held = _held(status, name)
        working = {datum for id, data in held.items() if id not in failing for datum in data}
        lost = {id: [datum for datum in held.get(id, ()) if datum not in working] for id in failing}
        if data := tuple(dict.fromkeys(datum for data in lost.values() for datum in data)):
            owners = few([id for id in failing if lost[id]], NAMED)
            message = f"{name}: no health check passes on {owners}, which keeps {few(data, NAMED)}"
            remedy = f"Repair the service; 'flip status' on {owners} has the output of its checks"
            code = AlarmCode.CHECK_FAILED
            yield Finding(outage(name), code, message, remedy, TRANSITION, data=data)


def _reports_trouble(node: NodeParts, id: str) -> bool:
    record = node.membership.roster[id].record
    return record is not None and bool(record.standings or record.silences)


def _held(status: NodeStatus, system: str) -> dict[str, list[str]]:
    """Return the data points of a system that each running server holds."""
    return {
        id: member["systems"][system]["held"]
        for id, member in status["members"].items()
        if system in member["systems"] and member["state"] in ("alive", "probably_down")
    }
