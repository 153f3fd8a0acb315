"""The latest events in memory, so that reading them never waits for the disk."""

from __future__ import annotations

import zlib
from collections import deque
from collections.abc import Iterable
from operator import attrgetter
from typing import NamedTuple

import msgspec

from flip.cluster.journal.store import EVENTS_KEPT, REPEATS_KEPT, Event, EventRow

BLOCK = 50  # events that are compressed together


class _Block(NamedTuple):
    last_id: int
    compressed: bytes

    def rows(self) -> list[EventRow]:
        return msgspec.msgpack.decode(zlib.decompress(self.compressed), type=list[EventRow])


class _Ring:
    """At least the last `kept` rows; compressed, as each may name thousands of data points."""

    def __init__(self, kept: int) -> None:
        self._kept = kept
        self._blocks: deque[_Block] = deque(maxlen=kept // BLOCK)
        self._latest: list[EventRow] = []

    def append(self, row: EventRow) -> None:
        self._latest.append(row)
        if len(self._latest) == BLOCK:
            compressed = zlib.compress(msgspec.msgpack.encode(self._latest), zlib.Z_BEST_SPEED)
            self._blocks.append(_Block(row.id, compressed))
            self._latest = []

    def last(self, limit: int) -> list[EventRow]:
        limit = min(limit, self._kept)
        rows = self._latest
        for block in reversed(self._blocks):
            if len(rows) >= limit:
                break
            rows = block.rows() + rows
        return _tail(rows, limit)

    def after(self, id: int, limit: int) -> list[EventRow]:
        rows: list[EventRow] = []
        for block in self._blocks:
            if block.last_id > id and len(rows) < limit:
                rows += [row for row in block.rows() if row.id > id]
        rows += [row for row in self._latest if row.id > id]
        return rows[:limit]


class EventHistory:
    """At least the last `REPEATS_KEPT` repeated events, and the last `EVENTS_KEPT` others."""

    def __init__(self) -> None:
        self._repeats = _Ring(REPEATS_KEPT)
        self._others = _Ring(EVENTS_KEPT)

    def extend(self, rows: Iterable[EventRow]) -> None:
        """Append events, oldest first."""
        for row in rows:
            ring = self._repeats if row.is_repeated else self._others
            ring.append(row)

    def last(self, limit: int, repeats: int | None = None) -> list[Event]:
        """Return the latest events, oldest first, with at most `repeats` repeated ones."""
        repeat_limit = limit if repeats is None else min(limit, repeats)
        rows = self._others.last(limit) + self._repeats.last(repeat_limit)
        rows.sort(key=attrgetter("id"))
        return [row.event() for row in _tail(rows, limit)]

    def after(self, id: int, limit: int) -> list[Event]:
        """Return the first events after `id`, oldest first."""
        rows = self._others.after(id, limit) + self._repeats.after(id, limit)
        rows.sort(key=attrgetter("id"))
        return [row.event() for row in rows[:limit]]


def _tail(rows: list[EventRow], count: int) -> list[EventRow]:
    surplus = max(0, len(rows) - count)
    return rows[surplus:]
