"""A member's *notice*: what it has reported to the operator, so that its peers need not.

A problem is named by a hash, its `tag`. A destination is named by its place in the `alert` setting.
"""

from __future__ import annotations

import enum
import zlib
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Annotated

import msgspec

from flip.base.alarms import Severity
from flip.config.packet_size import ALERTS_SIZE

MARK_SIZE = 4  # bytes: a tag, with a `Mark` in its two lowest bits
_MARK_BITS = 0b11

Places = Annotated[int, msgspec.Meta(ge=0)]  # a bit for each destination


class Mark(enum.IntEnum):
    """What a member has reported of a problem."""

    TOLD = 0  # its present occurrence
    RECENT = 1  # an earlier occurrence, so recently that the report stands for a relapse
    OPEN = 2  # an earlier occurrence, but not its end
    ENDED = 3  # its end


class Notice(msgspec.Struct, array_like=True, frozen=True):
    """The content of a record's `alerts`. Fields are only ever appended, with a default.

    :ivar setting: a hash of the destinations; places are comparable only if it is equal.
    :ivar failing: the destinations to which the member cannot deliver.
    :ivar severity: that of the worst present problem that it has reported.
    :ivar undelivered: present problems that it cannot report: their code, and if they are critical.
    :ivar marks: the results of `pack_marks`, each after the destinations that it applies to.
    :ivar healed: the codes of critical problems that ended before the member could report them.
    :ivar deliveries: a byte for each destination that changes with each report of this run; 0 until
        the first one.
    :ivar incident: the key of the incident, while one is open.
    :ivar is_forgetful: whether it cannot store what it has reported.
    :ivar repair: how often this run has started a failed service again, and the `point_tag` of the
        last one.
    """

    setting: bytes
    failing: Places = 0
    severity: Severity = Severity.OK
    undelivered: tuple[tuple[str, bool], ...] = ()
    marks: tuple[tuple[Places, bytes], ...] = ()
    healed: tuple[str, ...] = ()
    deliveries: bytes = b""
    incident: bytes = b""
    is_forgetful: bool = False
    repair: tuple[int, int] | None = None

    def delivers(self, place: int) -> bool:
        """Return whether the member can deliver to a destination, as far as it knows."""
        return not self.failing >> place & 1

    def last_delivery(self, place: int) -> int:
        """Return the byte of `deliveries` for a destination."""
        return int.from_bytes(self.deliveries[place : place + 1])

    def marks_of(self, place: int) -> Iterator[tuple[int, Mark]]:
        """Yield the tag and the mark of each problem that a destination has been told of."""
        for places, packed in self.marks:
            if places >> place & 1:
                for start in range(0, len(packed), MARK_SIZE):
                    number = int.from_bytes(packed[start : start + MARK_SIZE])
                    yield number & ~_MARK_BITS, Mark(number & _MARK_BITS)


_notices = msgspec.msgpack.Decoder(Notice)


def problem_tag(code: str, subjects: Iterable[str], *, is_critical: bool) -> int:
    """Return the tag of one problem, or of several that differ only in their subject."""
    words = ["critical" if is_critical else "warning", code, *sorted(subjects)]
    return zlib.crc32("\0".join(words).encode(errors="replace")) & ~_MARK_BITS


def point_tag(system: str, datum: str) -> int:
    """Return the hash that stands for a data point."""
    return zlib.crc32(f"{system}\0{datum}".encode(errors="replace"))


def pack_marks(marks: Iterable[tuple[int, Mark]]) -> bytes:
    """Encode tags with their marks."""
    return b"".join((tag | mark).to_bytes(MARK_SIZE) for tag, mark in marks)


def encode_notice(notice: Notice) -> bytes:
    """Encode a notice in `ALERTS_SIZE` bytes. Marks that do not fit cost only a duplicate."""
    encoded = msgspec.msgpack.encode(notice)
    if len(encoded) > ALERTS_SIZE and notice.marks:
        return encode_notice(msgspec.structs.replace(notice, marks=notice.marks[:-1]))
    if len(encoded) > ALERTS_SIZE and notice.healed:
        return encode_notice(msgspec.structs.replace(notice, healed=notice.healed[:-1]))
    return encoded


@lru_cache(maxsize=64)
def decode_notice(encoded: bytes) -> Notice | None:
    """Return the notice in a record's `alerts`, or None if the field is empty or unreadable."""
    try:
        return _notices.decode(encoded)
    except msgspec.DecodeError, UnicodeDecodeError:
        return None
