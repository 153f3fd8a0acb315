"""The systems whose service has stopped answering on a member while it was the owner.

`Record.overloads` has an entry of four bytes for each: an `Overload`, and a hash of the name.
`flip.reconciler.candidacy.stay_states` has the rules.
"""

from __future__ import annotations

import enum
import zlib
from collections.abc import Mapping
from functools import lru_cache

from flip.cluster.wire.messages import Record

RELIEF = 300.0  # seconds for which a member counts as tried after its recovery; that limits a stay
_ENTRY = 4  # bytes
MOST_ENTRIES = 1024  # that fit into the field


class Overload(enum.IntEnum):
    """What the load of a system's clients has recently done to a member's service."""

    NONE = 0
    TRIED = 1  # a check has timed out while the member was an owner
    STAYING = 2  # a check times out now, and the member keeps its resources nevertheless


def encode_overloads(overloads: Mapping[str, Overload]) -> bytes:
    """Encode a record's `overloads`; a stay has precedence if there are too many."""
    entries = [bytes([state]) + _tag(system) for system, state in overloads.items() if state]
    return b"".join(sorted(entries, reverse=True)[:MOST_ENTRIES])


def overload_of(record: Record | None, system: str) -> Overload:
    """Return what a member reports about a system; a state of a newer version counts as TRIED."""
    if record is None or not record.overloads:
        return Overload.NONE
    value = _decoded(record.overloads).get(_tag(system), Overload.NONE)
    return Overload(value) if value in Overload else Overload.TRIED


def _tag(system: str) -> bytes:
    return zlib.crc32(system.encode(errors="replace")).to_bytes(4, "little")[: _ENTRY - 1]


@lru_cache(maxsize=64)
def _decoded(encoded: bytes) -> Mapping[bytes, int]:
    starts = range(0, len(encoded), _ENTRY)
    return {encoded[start + 1 : start + _ENTRY]: encoded[start] for start in starts}
