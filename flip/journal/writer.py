"""The journal's write path, including recovery from disk failures."""

from __future__ import annotations

import sqlite3
from collections import deque
from collections.abc import Callable, Iterator, Mapping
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
from flip.observers import call_each

RETRY = 5.0  # seconds between write attempts after a failure
REPORT = 60.0  # minimum seconds between reports of a persistent error
FAILURES = (OSError, sqlite3.Error, JournalUnreadable)

_log = Logger()


class Writer:
    """Writes changes incrementally, and rewrites the entire state after a failure.

    Committed writes survive a killed process; a power failure may lose the most recent ones.

    :param now: returns the wall-clock time in seconds.
    :ivar contents: the state to persist, except for events. A caller that modifies it must pass the
        same change to `write`.
    :ivar error: the reason that the database cannot be written; None if it is up to date.
    :ivar newest: the ID of the latest event.
    :ivar inherited: the ID of the latest event from previous runs.
    :ivar observers: callbacks that run after each event.
    """

    def __init__(self, disk: Disk, now: Callable[[], float]) -> None:
        self.contents = Contents()
        self.error: str | None = None
        self._disk = disk
        self._now = now
        self._store: Store | None = None
        self._changes: list[Change] = []
        self._held: dict[tuple[str, str], Held | None] = {}  # not on disk yet
        self._pending_events: deque[Event] = deque(maxlen=EVENTS_KEPT)  # events not on disk yet
        self.newest = self.inherited = 0
        self.observers: list[Callable[[], None]] = []
        self._opened = self._batching = False
        self._tried = self._reported = float("-inf")

    def open(self) -> None:
        """Load `contents`, and test whether the database is writable.

        :raises StateDirectoryInUse: another running process uses the directory.
        """
        try:
            store = self._connect()
            self.contents = store.found or self.contents
            self.newest = self.inherited = max(self.newest, store.newest_event())
            if self._disk.stale:
                self.contents.complete = False
                self.report(
                    "the last writes of the previous run are missing or damaged; every resource"
                    " is treated as possibly active on this node until its state is determined"
                )
            self._apply(
                store, partial(Store.remember, name="complete", value=self.contents.complete)
            )
        except FAILURES as error:
            self._fail(str(error))
        self._opened = True

    def close(self) -> None:
        """Flush pending writes, and close the database."""
        self._tried = float("-inf")
        self.flush()
        self._opened = False
        if self._store is not None:
            self._store.close()
            self._store = None

    def rewrite(self) -> None:
        """Open the database again, and write the entire state into it."""
        self.close()
        self._opened, self._tried = True, float("-inf")
        self.write(partial(Store.replace, contents=self.contents))

    def write(self, *changes: Change) -> None:
        """Write changes immediately, or at the end of the current `batch`."""
        self._changes += changes
        if not self._batching:
            self.flush()

    def hold(self, point: tuple[str, str], held: Held | None, *, defer: bool = False) -> None:
        """Update the record of a data point, or delete it; see `note_event` for `defer`."""
        self._held[point] = held
        if held is None:
            self.contents.held.pop(point, None)
        else:
            self.contents.held[point] = held
        self._held_changed(defer=defer)

    def hold_all(self, records: Mapping[tuple[str, str], Held]) -> None:
        """Update the records of several data points."""
        self._held.update(records)
        self.contents.held.update(records)
        self._held_changed(defer=False)

    def _held_changed(self, *, defer: bool) -> None:
        if not self.contents.complete:
            self.contents.complete = True
            self._changes.append(partial(Store.remember, name="complete", value=1))
        if not (self._batching or defer):
            self.flush()

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Commit all writes inside the context as one transaction."""
        self._batching = True
        try:
            yield
        finally:  # memory has already changed, so persist it even after an exception
            self._batching = False
            self.flush()

    def flush(self) -> None:
        """Write pending changes; after a failure, retry at most every `RETRY` seconds."""
        if not self._opened or not (
            self._changes or self._held or self._pending_events or self.error
        ):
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
            _log.info("state database {path}: writable again, nothing lost", path=self._disk.name)

    def note_event(
        self, kind: str, text: str, about: EventDetails = NOTHING, *, defer: bool = False
    ) -> None:
        """Record an event, and persist it now or, with `defer`, at the next flush."""
        self._note(kind, text, about)
        if not defer:
            self.write()

    def _note(self, kind: str, text: str, about: EventDetails = NOTHING) -> None:
        now = self._now()
        # IDs follow the time in milliseconds, so they increase even if the last events were lost.
        self.newest = max(self.newest + 1, int(now * 1000))
        self._pending_events.append(Event(now, kind, text, self.newest, about))
        call_each(self.observers)

    def events(self, limit: int) -> list[Event]:
        """Return the latest events, oldest first; only unwritten ones if the disk is unreadable."""
        return [*self._read(lambda store: store.events(limit)), *self._pending_events][-limit:]

    def events_after(self, id: int, limit: int) -> list[Event]:
        """Return the first events after `id`, oldest first, with the same caveat as `events`."""
        known = self._read(lambda store: store.events_after(id, limit))
        return [*known, *(event for event in self._pending_events if event.id > id)][:limit]

    def _read(self, read: Callable[[Store], list[Event]]) -> list[Event]:
        try:
            return read(self._store) if self._store is not None else []
        except sqlite3.Error as error:  # a read error does not imply that writes fail
            self.report_persistent(f"cannot read events ({error})")
            return []

    def _connect(self) -> Store:
        self._disk.lock()
        try:
            self._store = Store(self._disk.connect())
        except JournalUnreadable as error:
            stamp = datetime.fromtimestamp(self._now(), UTC).strftime("%Y%m%dT%H%M%SZ")
            aside = self._disk.set_aside(stamp)
            self.report(f"{error} The file was moved to {aside}, and a new one is created.")
            self._store = Store(self._disk.connect())
        return self._store

    def _apply(self, store: Store, *changes: Change) -> None:
        events = [partial(Store.note_event, event=event) for event in self._pending_events]
        store.apply([*changes, partial(Store.hold, held=self._held), *events])
        self._disk.clear_stale()
        self._changes.clear()
        self._held.clear()
        self._pending_events.clear()

    def _fail(self, error: str) -> None:
        if self._store is not None:
            self._store.close()
            self._store = None
        self._changes.clear()  # the next attempt rewrites everything from memory
        if self._disk.locked:
            # Best effort: creating an empty file often succeeds even on a full disk.
            with suppress(OSError):
                self._disk.mark_stale()
        self.error = error
        self._tried = self._now()
        self.report_persistent(
            f"cannot be written ({error}). flip keeps running, but after a crash it would not know"
            " which resources it held. Free disk space, or make the directory and its files"
            " writable for this user (chown)."
        )

    def report_persistent(self, text: str) -> None:
        """Report a persistent error, at most once every `REPORT` seconds."""
        now = self._now()
        if abs(now - self._reported) >= REPORT:
            self._reported = now
            self.report(text)

    def report(self, text: str) -> None:
        """Log an error, and record it as an event."""
        _log.error("state database {path}: {text}", path=self._disk.name, text=text)
        self._note("journal", text)
