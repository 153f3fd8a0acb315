"""The latest events in memory, so that reading them never waits for the disk."""

from __future__ import annotations

import zlib
from collections import deque
from collections.abc import Iterable
from typing import NamedTuple

import msgspec

from flip.journal.store import EVENTS_KEPT, Event, EventRow

BLOCK = 50  # events that are compressed together


class _Block(NamedTuple):
    last_id: int
    compressed: bytes

    def rows(self) -> list[EventRow]:
        return msgspec.msgpack.decode(zlib.decompress(self.compressed), type=list[EventRow])


class EventHistory:
    """At least the last `EVENTS_KEPT` events.

    They are compressed, because each may name thousands of data points.
    """

    def __init__(self) -> None:
        self._blocks: deque[_Block] = deque(maxlen=EVENTS_KEPT // BLOCK)
        self._latest: list[EventRow] = []

    def extend(self, rows: Iterable[EventRow]) -> None:
        """Append events, oldest first."""
        for row in rows:
            self._latest.append(row)
            if len(self._latest) == BLOCK:
                compressed = zlib.compress(msgspec.msgpack.encode(self._latest), zlib.Z_BEST_SPEED)
                self._blocks.append(_Block(row.id, compressed))
                self._latest = []

    def last(self, limit: int) -> list[Event]:
        """Return the latest events, oldest first."""
        limit = min(limit, EVENTS_KEPT)
        rows = self._latest
        for block in reversed(self._blocks):
            if len(rows) >= limit:
                break
            rows = block.rows() + rows
        surplus = max(0, len(rows) - limit)
        return [row.event() for row in rows[surplus:]]

    def after(self, id: int, limit: int) -> list[Event]:
        """Return the first events after `id`, oldest first."""
        rows: list[EventRow] = []
        for block in self._blocks:
            if block.last_id > id and len(rows) < limit:
                rows += [row for row in block.rows() if row.id > id]
        rows += [row for row in self._latest if row.id > id]
        return [row.event() for row in rows[:limit]]
