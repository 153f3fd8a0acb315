"""The blocking side of the journal's writer: the connection to the state database."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from datetime import UTC, datetime

from flip.cluster.journal.disk import Disk
from flip.cluster.journal.store import Change, Store
from flip.errors import JournalUnreadable


class Database:
    """Connects on demand, and again after a failure. One thread at a time may use it.

    :param now: returns the wall-clock time in seconds.
    :ivar store: the open database, if any.
    :ivar notices: messages for the operator, which the caller removes.
    """

    def __init__(self, disk: Disk, now: Callable[[], float]) -> None:
        self.store: Store | None = None
        self.notices: list[str] = []
        self._disk = disk
        self._now = now

    def connect(self) -> Store:
        """Open the database afresh, and set a damaged one aside.

        :raises OSError, sqlite3.Error, JournalUnreadable, StateDirectoryInUse:
        """
        self.close()
        self._disk.lock()
        try:
            self.store = Store(self._disk.connect())
        except JournalUnreadable as error:
            stamp = datetime.fromtimestamp(self._now(), UTC).strftime("%Y%m%dT%H%M%SZ")
            aside = self._disk.set_aside(stamp)
            self.notices.append(f"{error} The file was moved to {aside}, and a new one is created.")
            self.store = Store(self._disk.connect())
        return self.store

    def apply(self, changes: Sequence[Change], *, reconnect: bool = False) -> None:
        """Commit changes as one transaction. It raises the same errors as `connect`."""
        store = self.connect() if reconnect or self.store is None else self.store
        try:
            store.apply(changes)
        except sqlite3.Error:
            self.close()
            raise

    def close(self) -> None:
        """Close the database if it is open."""
        if self.store is not None:
            self.store.close()
            self.store = None
