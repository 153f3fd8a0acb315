"""How a journal gets to its disk and stays there, whatever the disk does."""

from __future__ import annotations

import sqlite3
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from functools import partial

from flip.errors import JournalUnreadable, StateDirectoryInUse
from flip.journal.disk import Disk
from flip.journal.store import (
    EVENTS_KEPT,
    NOTHING,
    Change,
    Contents,
    Event,
    EventDetails,
    Held,
    Store,
)
from flip.log import Logger

RETRY = 5.0  # seconds between attempts to write again
REPORT = 60.0  # seconds between reports that it cannot be written
FAILURES = (OSError, sqlite3.Error, JournalUnreadable)

_log = Logger()


class Writer:
    """Writes each change, and everything anew after a failure.

    A killed process loses nothing that was written, a power cut may take the last writes.

    :param now: seconds of the wall clock.
    :ivar contents: all that is to be on disk, but for the events. Whoever changes it
        `write`s the same change.
    :ivar error: why the disk takes nothing; None when everything is there.
    :ivar newest: the id of the last event.
    :ivar inherited: the id of the last event of this node's earlier lives.
    :ivar observers: called after each event.
    """

    def __init__(self, disk: Disk, now: Callable[[], float]) -> None:
        self.contents = Contents()
        self.error: str | None = None
        self._disk = disk
        self._now = now
        self._store: Store | None = None
        self._changes: list[Change] = []
        self._held: dict[tuple[str, str], Held | None] = {}  # not on disk yet
        self._news: deque[Event] = deque(maxlen=EVENTS_KEPT)  # events not on disk yet
        self.newest = self.inherited = 0
        self.observers: list[Callable[[], None]] = []
        self._opened = self._batching = False
        self._tried = self._reported = float("-inf")

    def open(self) -> None:
        """Read `contents`, and see whether the disk takes any writes.

        :raises StateDirectoryInUse: a live process uses the directory.
        """
        try:
            store = self._connect()
            self.contents = store.found or self.contents
            self.newest = self.inherited = max(self.newest, store.newest_event())
            if self._disk.stale:
                self.contents.complete = False
                self.report(
                    "what this node wrote last before it ended is missing or damaged: it may hold"
                    " anything, and finds out what"
                )
            self._apply(
                store, partial(Store.remember, name="complete", value=self.contents.complete)
            )
        except FAILURES as error:
            self._fail(str(error))
        self._opened = True

    def close(self) -> None:
        """Write what is left."""
        self._tried = float("-inf")
        self.flush()
        self._opened = False
        if self._store is not None:
            self._store.close()
            self._store = None

    def write(self, *changes: Change) -> None:
        """Write changes: at once, or with the others of a `batch`."""
        self._changes += changes
        if not self._batching:
            self.flush()

    def hold(self, point: tuple[str, str], held: Held | None) -> None:
        """Change what is held of a data point, and write that; None: nothing is."""
        self._held[point] = held
        if held is None:
            self.contents.held.pop(point, None)
        else:
            self.contents.held[point] = held
        if not self.contents.complete:
            self.contents.complete = True
            self._changes.append(partial(Store.remember, name="complete", value=1))
        if not self._batching:
            self.flush()

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Everything written inside reaches the disk as one."""
        self._batching = True
        try:
            yield
        finally:  # what is in memory by now is true, whatever happened then
            self._batching = False
            self.flush()

    def flush(self) -> None:
        """Write what has not reached the disk, if anything."""
        if not self._opened or not (self._changes or self._held or self._news or self.error):
            return
        if self.error is not None and abs(self._now() - self._tried) < RETRY:
            return
        try:
            if self._store is None:
                self._apply(self._connect(), partial(Store.replace, contents=self.contents))
            else:
                self._apply(self._store, *self._changes)
        except (*FAILURES, StateDirectoryInUse) as error:
            self._fail(str(error))
            return
        if self.error is not None:
            self.error = None
            _log.info("journal {path}: is written again, nothing is missing", path=self._disk.name)

    def note_event(self, kind: str, text: str, about: EventDetails = NOTHING) -> None:
        """Write an event."""
        self._note(kind, text, about)
        self.write()

    def _note(self, kind: str, text: str, about: EventDetails = NOTHING) -> None:
        now = self._now()
        # Most ids are the time in milliseconds: so they grow even if the last ones were lost.
        self.newest = max(self.newest + 1, int(now * 1000))
        self._news.append(Event(now, kind, text, self.newest, about))
        for observer in self.observers:
            observer()

    def events(self, limit: int) -> list[Event]:
        """The last ones, oldest first; only those not yet on disk while it cannot be read."""
        return [*self._read(lambda store: store.events(limit)), *self._news][-limit:]

    def events_after(self, id: int, limit: int) -> list[Event]:
        """The first ones after an id; only those not yet on disk while it cannot be read."""
        known = self._read(lambda store: store.events_after(id, limit))
        return [*known, *(event for event in self._news if event.id > id)][:limit]

    def _read(self, read: Callable[[Store], list[Event]]) -> list[Event]:
        try:
            return read(self._store) if self._store is not None else []
        except sqlite3.Error as error:  # that says nothing about writing
            self.complain(f"its events cannot be read ({error})")
            return []

    def _connect(self) -> Store:
        self._disk.lock()
        try:
            self._store = Store(self._disk.connect())
        except JournalUnreadable as error:
            stamp = datetime.fromtimestamp(self._now(), UTC).strftime("%Y%m%dT%H%M%SZ")
            aside = self._disk.set_aside(stamp)
            self.report(f"{error} It is kept as {aside}; here is a new one.")
            self._store = Store(self._disk.connect())
        return self._store

    def _apply(self, store: Store, *changes: Change) -> None:
        news = [partial(Store.note_event, event=event) for event in self._news]
        store.apply([*changes, partial(Store.hold, held=self._held), *news])
        self._disk.clear_stale()
        self._changes.clear()
        self._held.clear()
        self._news.clear()

    def _fail(self, error: str) -> None:
        if self._store is not None:
            self._store.close()
            self._store = None
        self._changes.clear()  # everything is written again, from memory
        if self._disk.locked:
            # Often works on a full disk. Where it does not, nothing more can be done.
            with suppress(OSError):
                self._disk.mark_stale()
        self.error = error
        self._tried = self._now()
        self.complain(
            f"cannot be written ({error}). flip goes on; but killed now, it would not know "
            "what it held. Make room, or make the directory writable."
        )

    def complain(self, text: str) -> None:
        """Report what may last, now and then."""
        now = self._now()
        if abs(now - self._reported) >= REPORT:
            self._reported = now
            self.report(text)

    def report(self, text: str) -> None:
        """Tell the operator, in the log and as an event."""
        _log.error("journal {path}: {text}", path=self._disk.name, text=text)
        self._note("journal", text)
