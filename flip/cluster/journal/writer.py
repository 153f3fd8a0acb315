"""The journal's write path, including recovery from a disk that fails or hangs.

Memory always has the current state, and the database follows it. Once a transaction has taken
`OVERDUE` seconds, hooks stop waiting for it, and the database is marked as stale, so that the next
run does not trust it. After `HUNG` more seconds the transaction is reported as hung, which is an
error.

Two records tell the next run that the database may lack claims. The *stale mark* is a separate
file, for times when the database cannot be written. The fact "complete" is in the database. `open`
turns a mark into "complete" = 0, which stays until a run has recorded its leftovers.
"""

from __future__ import annotations

import sqlite3
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.container import Remedy
from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.observers import call_each
from flip.base.points import Point
from flip.base.throttle import Throttle
from flip.base.timers import Timers
from flip.cluster.journal.database import Database
from flip.cluster.journal.disk import Disk
from flip.cluster.journal.event_history import EventHistory
from flip.cluster.journal.grant_store import BLOCKED, InThread
from flip.cluster.journal.stale_mark import StaleMark
from flip.cluster.journal.store import (
    EVENTS_KEPT,
    NOTHING,
    Change,
    Contents,
    Event,
    EventDetails,
    EventRow,
    Held,
    Store,
)
from flip.errors import JournalUnreadable, StateDirectoryInUse

RETRY = 5.0  # seconds between write attempts after a failure
REPORT = 60.0  # minimum seconds between reports of a persistent error
OVERDUE = 0.5  # seconds for which a claim waits for a transaction
HUNG = 3.0  # further seconds after which that transaction is an error
MOST_CHANGES = 100  # during an error, a longer queue is replaced by a rewrite of the entire state
FAILURES = (OSError, sqlite3.Error, JournalUnreadable)

_log = Logger()


class Background(NamedTuple):
    """What a writer needs to keep the disk away from the reactor.

    :ivar in_thread: must be able to run two functions at once.
    """

    clock: IReactorTime
    in_thread: InThread


@dataclass
class _Transaction:
    """The write in progress.

    :ivar held: the records that it writes; None deletes one.
    :ivar newest_event: the ID of the latest event that it includes.
    :ivar rewrites: whether it reopens the database and replaces the entire state.
    """

    changes: list[Change]
    held: Mapping[Point, Held | None]
    newest_event: int
    rewrites: bool
    overdue: bool = False
    hung: bool = False


class Writer:
    """Writes changes incrementally, and rewrites the entire state after a failure.

    One transaction runs at a time, and later changes are collected for the next. Committed writes
    survive a killed process; a power failure may lose the most recent ones.

    :param now: returns the wall-clock time in seconds.
    :param background: without it, every write blocks. `open` and `close` always do.
    :ivar contents: the state to persist, except for events. A caller that modifies it must pass the
        same change to `write`.
    :ivar error: the reason that the database cannot be written; None if it can.
    :ivar newest: the ID of the latest event.
    :ivar inherited: the ID of the latest event from previous runs.
    :ivar observers: callbacks that run after each event.
    """

    def __init__(
        self, disk: Disk, now: Callable[[], float], background: Background | None = None
    ) -> None:
        self.contents = Contents()
        self.error: str | None = None
        self.newest = self.inherited = 0
        self.observers: list[Callable[[], None]] = []
        self.mark: Callable[[EventKind, str, EventDetails], EventDetails] | None = None
        self._disk = disk
        self._now = now
        self._background = background
        self._timers = Timers(background.clock) if background else None
        self._database = Database(disk, now)
        self._stale_mark = StaleMark(disk, self._run)
        self._history = EventHistory()
        self._transaction: _Transaction | None = None
        self._waiting: list[Deferred[None]] = []  # from `progressed`
        # For the next transaction. Events stay until they are written, because a rewrite after a
        # failure restores only `contents`.
        self._changes: list[Change] = []
        self._held: dict[Point, Held | None] = {}  # None deletes a record
        self._pending_events: deque[Event] = deque(maxlen=EVENTS_KEPT)
        self._must_rewrite = False  # write all of `contents` instead of the changes
        self._opened = False
        self._batching = False
        self._tried = float("-inf")  # when a write last failed; -inf allows a retry at once
        self._report_throttle = Throttle(self._now, REPORT)

    def open(self) -> None:
        """Load `contents` and the events, and test whether the database is writable.

        :raises StateDirectoryInUse: another running process uses the directory.
        """
        try:
            self._load(self._database.connect())
        except FAILURES as error:
            self._fail(str(error))
        self._report_notices()
        self._opened = True
        self.flush()

    def _load(self, store: Store) -> None:
        self.contents = store.found or self.contents
        self.newest = self.inherited = max(self.newest, store.newest_event())
        self._history = EventHistory()
        try:
            self._history.extend(store.event_rows())
        except sqlite3.Error as error:  # a read error does not imply that writes fail
            self.report(f"cannot read events ({error})")
        if self._disk.stale:
            self.contents.complete = False
            self.report(
                "the last writes of the previous run are missing or damaged; every resource"
                " is treated as possibly active on this node until its state is determined"
            )
        # This write tests the disk. It comes first, so that a crash cannot lose both records.
        store.apply([partial(Store.remember, name="complete", value=self.contents.complete)])
        self._disk.clear_stale()

    def close(self) -> None:
        """Flush pending writes and close the database, unless it is `writing`."""
        if not self.writing:
            self._background = None  # the last write blocks
            self._tried = float("-inf")
            self.flush()
            self._database.close()
        self._opened = False
        if self._timers is not None:
            self._timers.stop()

    @property
    def writing(self) -> bool:
        """True while a transaction is in progress."""
        return self._transaction is not None

    @property
    def hung(self) -> bool:
        """True while the disk does not complete a transaction."""
        return self._transaction is not None and self._transaction.hung

    def is_recording(self, point: Point) -> bool:
        """Return whether a data point's record is on its way to a disk that is not overdue."""
        transaction = self._transaction
        if transaction is None or transaction.overdue:
            return False
        return point in self._held or point in transaction.held

    def progressed(self) -> Deferred[None]:
        """Fire when the present transaction has ended, or has become overdue or hung."""
        if not self.writing or self.hung:
            return succeed(None)
        waiting: Deferred[None] = Deferred()
        self._waiting.append(waiting)
        return waiting

    async def settled(self) -> None:
        """Test the disk, and wait until everything is written, has failed or is `hung`."""
        self.flush(probe=True)
        while self.writing and not self.hung:
            await self.progressed()
        if not self.hung:
            await self._stale_mark.settled()

    def rewrite(self) -> None:
        """Open the database again, and write the entire state into it."""
        self._must_rewrite = True
        self._tried = float("-inf")
        self.write()

    def write(self, *changes: Change) -> None:
        """Write changes now, or at the end of the current `batch`."""
        self._changes += changes
        if len(self._changes) > MOST_CHANGES and self.error is not None:
            self._changes.clear()
            self._must_rewrite = True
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
        """Mark the claims as complete, and write them unless that is to happen later.

        That is true from a run's first change, in which it must record all possible leftovers.
        """
        if not self.contents.complete:
            self.contents.complete = True
            self._changes.append(partial(Store.remember, name="complete", value=1))
        if not (self._batching or defer):
            self.flush()

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Commit all writes inside the context as one transaction; batches do not nest."""
        self._batching = True
        try:
            yield
        finally:  # memory has already changed, so persist it even after an exception
            self._batching = False
            self.flush()

    def flush(self, *, probe: bool = False) -> None:
        """Write pending changes; after a failure, retry at most every `RETRY` seconds.

        :param probe: test the disk even if nothing is pending, with a transaction without changes.
        """
        if not self._opened or self.writing or not (probe or self._has_pending):
            return
        # `abs`, because the wall clock may be set back.
        if self.error is not None and abs(self._now() - self._tried) < RETRY:
            return
        transaction = self._take_pending()
        self._transaction = transaction
        written = self._run(partial(self._commit, transaction))
        if not written.called and self._timers is not None:
            self._timers.start(OVERDUE, self._become_overdue)
        written.addBoth(self._ended, transaction)

    @property
    def _has_pending(self) -> bool:
        return bool(self._changes or self._held or self._pending_events or self._must_rewrite)

    def _take_pending(self) -> _Transaction:
        """Move the pending changes into a transaction; events stay pending until it succeeds."""
        changes = self._changes
        if self._must_rewrite:
            changes = [partial(Store.replace, contents=self.contents.copy())]
        elif self._held:
            changes.append(partial(Store.hold, held=self._held))
        changes += [partial(Store.note_event, event=event) for event in self._pending_events]
        transaction = _Transaction(
            changes, held=self._held, newest_event=self.newest, rewrites=self._must_rewrite
        )
        self._changes = []
        self._held = {}
        self._must_rewrite = False
        return transaction

    def _run(self, write: Callable[[], None]) -> Deferred[None]:
        if self._background is None:
            return maybeDeferred(write)
        return maybeDeferred(self._background.in_thread, write)  # starting a thread can fail

    def _commit(self, transaction: _Transaction) -> None:
        """Block until a transaction is written. This is the only method that a thread runs."""
        if self._background is not None:
            self._disk.await_writable(touch=bool(transaction.changes))
        if transaction.changes:
            self._database.apply(transaction.changes, reconnect=transaction.rewrites)

    def _become_overdue(self) -> None:
        assert self._transaction is not None
        assert self._timers is not None
        self._transaction.overdue = True
        self._stale_mark.set(True)  # hooks now run ahead of their records
        self._timers.start(HUNG, self._become_hung)
        self._wake_waiting()

    def _become_hung(self) -> None:
        assert self._transaction is not None
        self._transaction.hung = True
        self.error = BLOCKED
        self.report_persistent(
            f"{self.error}. flip keeps running from memory, but cannot exit or restart. Thaw the"
            " file system, or check its storage."
        )
        self._wake_waiting()

    def _ended(self, failure: Failure | None, transaction: _Transaction) -> None:
        self._transaction = None
        if self._timers is not None:
            self._timers.clear()
        if failure is None:
            self._succeeded(transaction)
        else:
            if not failure.check(*FAILURES, StateDirectoryInUse):
                _log.failure("unexpected error writing the state database", failure)
            self._fail(failure.getErrorMessage())
        self._report_notices()
        self.flush()
        self._wake_waiting()

    def _succeeded(self, transaction: _Transaction) -> None:
        while self._pending_events and self._pending_events[0].id <= transaction.newest_event:
            self._pending_events.popleft()
        is_behind = transaction.overdue and self._has_pending  # hooks may have run unrecorded
        if not is_behind:
            self._stale_mark.set(False)
        if self.error is not None:
            self.error = None
            _log.info("state database {path}: writable again, nothing lost", path=self._disk.name)

    def _fail(self, error: str) -> None:
        self._must_rewrite = True
        self._stale_mark.set(True)
        self.error = error
        self._tried = self._now()
        self.report_persistent(
            f"cannot be written ({error}). flip keeps running, but after a crash it would not know"
            f" which resources it held. Free disk space, or {Remedy.WRITE_STATE}."
        )

    def _wake_waiting(self) -> None:
        waiting = self._waiting
        self._waiting = []
        for deferred in waiting:
            deferred.callback(None)

    def note_event(
        self, kind: EventKind, text: str, about: EventDetails = NOTHING, *, defer: bool = False
    ) -> None:
        """Record and persist an event; a deferred or repeated one waits for the next flush."""
        event = self._note(kind, text, about)
        if not (defer or event.about.repeated):
            self.write()

    def _note(self, kind: EventKind, text: str, about: EventDetails = NOTHING) -> Event:
        now = self._now()
        # IDs follow the time in milliseconds, so they increase even if the last events were lost.
        self.newest = max(self.newest + 1, int(now * 1000))
        text = text.encode(errors="backslashreplace").decode()
        if self.mark is not None:
            about = self.mark(kind, text, about)
        event = Event(now, kind, text, self.newest, about)
        self._history.extend([EventRow.of(event)])
        self._pending_events.append(event)
        call_each(self.observers)
        return event

    def events(self, limit: int, repeats: int | None = None) -> list[Event]:
        """Return the latest events; see `EventHistory.last`."""
        return self._history.last(limit, repeats)

    def events_after(self, id: int, limit: int) -> list[Event]:
        """Return the first events after `id`, oldest first."""
        return self._history.after(id, limit)

    def _report_notices(self) -> None:
        while self._database.notices:
            self.report(self._database.notices.pop(0))

    def report_persistent(self, text: str) -> None:
        """Report a persistent error, at most once every `REPORT` seconds."""
        if self._report_throttle.allows():
            self.report(text)

    def report(self, text: str) -> None:
        """Log an error, and record it as an event."""
        _log.error("state database {path}: {text}", path=self._disk.name, text=text)
        self._note("journal", text)
