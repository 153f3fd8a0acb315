"""A member's faults, and how long each had lasted when the member first reported it.

These are the causes of ineligibility with which the member's service may not work. A fault's age is
the time from the last passing health check to the first record with the fault. It is a duration, so
the clocks of the nodes need not agree, and it stays the same in later records.

`Record.fault_ages` is empty, or has the order of `Record.ineligible`. Each entry is an age in
milliseconds, or None if there is no fault or its age is unknown.
"""

from __future__ import annotations

from collections.abc import Sequence

from flip.cluster.wire.eligibility import (
    EligibilityState,
    ExclusionCause,
    eligibility_state,
    exclusion_cause,
)
from flip.cluster.wire.messages import MOST_AGES, FaultAges, Record

# A member that is not eligible for one of these causes serves until it releases.
HARMLESS = frozenset(
    {
        ExclusionCause.RETURNED,
        ExclusionCause.DRAINED,
        ExclusionCause.STOPPING,
        ExclusionCause.RESTARTING,
        ExclusionCause.NOT_READY,
        ExclusionCause.UNGUARDED,
        ExclusionCause.NO_WATCHDOG,
        ExclusionCause.NO_VOTERS,
    }
)


def has_fault(record: Record | None, system: str) -> bool:
    """Return whether a member is not eligible for a reason that may affect its clients."""
    if record is None or system not in record.ineligible:
        return False
    cause = exclusion_cause(record, system)
    if cause is ExclusionCause.UNTOLD:
        return eligibility_state(record, system) > EligibilityState.DRAINED
    return cause not in HARMLESS


def encode_fault_ages(ages: Sequence[float | None]) -> FaultAges:
    """Encode a record's `fault_ages`, given the seconds for each of its `ineligible` systems."""
    entries = [None if age is None else max(0, round(age * 1000)) for age in ages[:MOST_AGES]]
    is_any_known = any(entry is not None for entry in entries)
    return tuple(entries) if is_any_known else ()


def fault_age(record: Record, system: str) -> float | None:
    """Return the age in seconds of a member's fault in a system, or None if it gives none."""
    age = dict(zip(record.ineligible, record.fault_ages, strict=False)).get(system)
    return None if age is None else age / 1000
