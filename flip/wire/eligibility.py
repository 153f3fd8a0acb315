"""The eligibility state that a member advertises per system, which ranks it for placement."""

from __future__ import annotations

import enum
from collections.abc import Iterable

from flip.wire.messages import Record


class EligibilityState(enum.IntEnum):
    """A member's self-reported eligibility for one system; if two apply, the higher value wins.

    In every state except FIT, the system is listed in the record's `ineligible`.
    """

    FIT = 0
    RETURNED = 1  # able to serve, but back from an absence and waiting for failback
    DRAINED = 2  # able to serve, but drained by an operator
    FAILING = 3  # `alive` kept failing, or the node is flapping or cannot become ready
    UNFIT = 4  # unhealthy: a health check fails, or a link is down
    UNKNOWN = 5  # the first health check has not finished


class UnhealthyReason(enum.IntEnum):
    """The reason for the UNFIT state; informational only."""

    UNTOLD = 0
    CHECK = 1  # a health check fails
    LINK = 2  # an interface is down or missing


def standing(record: Record | None, system: str) -> EligibilityState:
    """Return a member's eligibility state for a system; FIT if it has no record yet.

    A system listed in `ineligible` counts as FAILING if its state is missing (an older node) or
    unrecognized (a newer node).
    """
    if record is None or system not in record.ineligible:
        return EligibilityState.FIT
    place = record.ineligible.index(system)
    value = record.standings[place] if place < len(record.standings) else EligibilityState.FAILING
    return (
        EligibilityState(value)
        if EligibilityState.FIT < value <= EligibilityState.UNKNOWN
        else EligibilityState.FAILING
    )


def ailment(record: Record, system: str) -> UnhealthyReason:
    """Return why a member is unhealthy, or UNTOLD if it gives no reason, as older nodes do."""
    if system not in record.ineligible:
        return UnhealthyReason.UNTOLD
    place = len(record.ineligible) + record.ineligible.index(system)
    value = record.standings[place] if place < len(record.standings) else 0
    return UnhealthyReason(value) if value <= max(UnhealthyReason) else UnhealthyReason.UNTOLD


def encode_standings(
    standings: Iterable[EligibilityState], ailments: Iterable[UnhealthyReason] = ()
) -> bytes:
    """Encode a record's `standings`, in the order of the systems in its `ineligible`.

    The reasons follow the one byte per system, where older nodes ignore them.
    """
    reasons = bytes(ailments)
    return bytes(standings) + (reasons if any(reasons) else b"")
