"""Whether the health checks of a server give any evidence that its service works.

A check with a penalty, or a hung service, moves resources only to a better server. If there is
none, the owner stays eligible, and the verdict calls its data points "doubtful".
"""

from __future__ import annotations

import math

from flip.cluster.wire.eligibility import check_penalty, has_failing_check
from flip.cluster.wire.messages import Record
from flip.cluster.wire.overloads import Overload, overload_of
from flip.cluster.wire.silences import Silence, silence_of
from flip.config import Check, System


def is_staying(record: Record | None, system: System) -> bool:
    """Return whether a server keeps its data points although a check times out (R14)."""
    return overload_of(record, system.name) is Overload.STAYING


def fails_checks(record: Record | None, system: System) -> bool:
    """Return whether a check makes a server unhealthy, or would but for a stay, or none passes."""
    if has_failing_check(record, system.name) or is_staying(record, system):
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
