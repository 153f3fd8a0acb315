"""How fit a member says that it is for a system: the order in which servers get data."""

from __future__ import annotations

import enum
from collections.abc import Iterable

from flip.wire.messages import Record


class EligibilityState(enum.IntEnum):
    """A member's own word on one system; of two, the higher one counts.

    All but FIT name the system in the record's `ineligible`.
    """

    FIT = 0
    RETURNED = 1  # it could serve; it was away, and waits until an operator lets it in again
    DRAINED = 2  # it could serve, and an operator wants it not to
    FAILING = 3  # `alive` kept failing, or it flaps, or cannot settle
    UNFIT = 4  # its health check fails, or its link is down
    UNKNOWN = 5  # its health check has not ended for the first time


class UnhealthyReason(enum.IntEnum):
    """What makes a member UNFIT, for people: nothing depends on it."""

    UNTOLD = 0
    CHECK = 1  # its health check fails
    LINK = 2  # an interface is down, or not there


def standing(record: Record | None, system: str) -> EligibilityState:
    """What a member's record says; a member not yet heard of counts as fit.

    Of an older node's record, and of a newer one's words, only `ineligible` is understood.
    """
    if record is None or system not in record.ineligible:
        return EligibilityState.FIT
    place = record.ineligible.index(system)
    word = record.standings[place] if place < len(record.standings) else EligibilityState.FAILING
    return (
        EligibilityState(word)
        if EligibilityState.FIT < word <= EligibilityState.UNKNOWN
        else EligibilityState.FAILING
    )


def ailment(record: Record, system: str) -> UnhealthyReason:
    """Why a member is unfit, if it says so; an older one does not."""
    if system not in record.ineligible:
        return UnhealthyReason.UNTOLD
    place = len(record.ineligible) + record.ineligible.index(system)
    word = record.standings[place] if place < len(record.standings) else 0
    return UnhealthyReason(word) if word <= max(UnhealthyReason) else UnhealthyReason.UNTOLD


def encode_standings(
    standings: Iterable[EligibilityState], ailments: Iterable[UnhealthyReason] = ()
) -> bytes:
    """The record's `standings`, for the systems of its `ineligible` in their order.

    What comes after a byte for each of them older nodes pass over.
    """
    told = bytes(ailments)
    return bytes(standings) + (told if any(told) else b"")
