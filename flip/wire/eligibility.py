"""The eligibility state that a member advertises per system, which ranks it for placement."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import Annotated

import msgspec

from flip.wire.messages import Record

NO_PENALTIES: Mapping[str, int] = MappingProxyType({})

_penalties = msgspec.msgpack.Decoder(dict[str, Annotated[int, msgspec.Meta(ge=0)]])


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


def penalties(record: Record | None) -> Mapping[str, int]:
    """Return the sum of the penalties of a member's failing checks, for each system with any."""
    encoded = b"" if record is None else record.standings[2 * len(record.ineligible) :]
    try:
        return _penalties.decode(encoded) if encoded else NO_PENALTIES
    except (msgspec.DecodeError, UnicodeDecodeError):
        return NO_PENALTIES


def penalty_changes(before: Record | None, after: Record) -> Iterator[tuple[str, int, int]]:
    """Yield each system whose penalty differs between two records, with the old and new value."""
    old, new = penalties(before), penalties(after)
    for system in sorted({*old, *new}):
        if old.get(system, 0) != new.get(system, 0):
            yield system, old.get(system, 0), new.get(system, 0)


def encode_standings(
    standings: Iterable[EligibilityState],
    ailments: Iterable[UnhealthyReason] = (),
    penalties: Mapping[str, int] = NO_PENALTIES,
) -> bytes:
    """Encode a record's `standings`, in the order of the systems in its `ineligible`.

    The reasons and the penalties follow the one byte per system. Older nodes ignore them there but
    relay them, whereas they would drop a new field of the record.
    """
    states, reasons = bytes(standings), bytes(ailments)
    if not penalties:
        return states + (reasons if any(reasons) else b"")
    by_system = msgspec.msgpack.encode(dict(sorted(penalties.items())))
    return states + reasons.ljust(len(states), b"\0") + by_system
