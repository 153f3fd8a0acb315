"""An in-memory disk that survives process crashes and can be slow, hung, full or lost."""

from __future__ import annotations

import random
import sqlite3
from collections.abc import Callable

from flip.cluster.journal.disk import REGISTER, RUN
from flip.errors import StateDirectoryInUse


class _Database(sqlite3.Connection):
    """An in-memory SQLite database that, like a file, survives being closed."""

    def close(self) -> None:
        """Roll back uncommitted changes but stay open; `discard` closes the database."""
        self.rollback()

    def discard(self) -> None:
        super().close()


class MemoryDisk:
    """The persistent state shared by the processes of one machine.

    :param name: the name shown in messages.
    :ivar stale: true while the journal (the state database) is marked as out of date.
    :ivar user: the handle of the process that has locked the disk.
    :ivar latency: seconds that a durable write takes.
    :ivar saved: file contents by name; see `flip.cluster.journal.disk.Disk.save`.
    :ivar revisions: by number, when each revision of the history was stored, and its document.
    :ivar hung: whether writes block until `resume`, which calls the functions in `blocked`.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.stale = False
        self.user: Mount | None = None
        self.latency = 0.0
        self._database: _Database | None = None
        self.saved: dict[str, bytes] = {}
        self.revisions: dict[int, tuple[float, bytes]] = {}
        self._durable: bytes | None = None  # snapshot of the database at the last `save`
        self._writable = True
        self.hung = False
        self.blocked: list[Callable[[], object]] = []

    @property
    def working(self) -> bool:
        """True unless the disk is full or hung."""
        return self.writable and not self.hung

    def resume(self) -> None:
        """End a hang."""
        self.hung = False
        while self.blocked:
            self.blocked.pop(0)()

    @property
    def writable(self) -> bool:
        """False if the disk is full, in which case only an empty file can be created."""
        return self._writable

    @writable.setter
    def writable(self, writable: bool) -> None:
        self._writable = writable
        if self._database is not None:
            self._database.execute(f"PRAGMA query_only = {not writable:d}")

    def mount(self) -> Mount:
        """Return a new handle to the disk for one process."""
        return Mount(self)

    def database(self) -> sqlite3.Connection:
        """Return the journal's database, creating it if necessary."""
        if self._database is None:
            if not self.writable:
                raise OSError(f"no space left on {self.name}")
            self._database = sqlite3.connect(":memory:", isolation_level=None, factory=_Database)
        return self._database

    def recorded(self) -> set[tuple[str, str]] | None:
        """Return the data points in the journal, or None if it is missing, stale or incomplete."""
        if self._database is None or self.stale:
            return None
        complete = "SELECT value FROM facts WHERE name = 'complete'"
        if self._database.execute(complete).fetchone() != (1,):  # the row, or None without one
            return None
        return set(self._database.execute("SELECT system, datum FROM held"))

    def lose_power(self, rng: random.Random) -> None:
        """Simulate a power loss: with probability 0.5, lose all writes since the last `save`.

        If `save` was never called, nothing is lost: the kernel is assumed to have flushed the
        writes long ago.
        """
        if self._database is not None and self._durable is not None and rng.random() < 0.5:
            self._database.deserialize(self._durable)

    def lose(self) -> None:
        """Replace the disk with an empty one."""
        if self._database is not None:
            self._database.discard()
        self._database = self._durable = None
        self.saved.clear()
        self.revisions.clear()
        self.stale = False

    def save(self, content: bytes, name: str = REGISTER) -> None:
        """Store a file durably. Any but the run file also makes the database's writes durable."""
        self.saved[name] = content
        if name != RUN:
            self.flush()

    def flush(self) -> None:
        """Make all database writes so far durable."""
        if self._database is not None:
            self._durable = self._database.serialize()


class Mount:
    """One process's handle to its machine's disk, implementing `flip.cluster.journal.disk.Disk`."""

    def __init__(self, disk: MemoryDisk) -> None:
        self._disk = disk

    @property
    def name(self) -> str:
        return self._disk.name

    @property
    def locked(self) -> bool:
        return self._disk.user is self

    @property
    def stale(self) -> bool:
        return self._disk.stale

    def lock(self) -> None:
        if self._disk.user not in (None, self):
            raise StateDirectoryInUse(f"Another simulated process uses {self.name}.")
        self._disk.user = self

    def unlock(self) -> None:
        if self.locked:
            self._disk.user = None

    def vanish(self) -> None:
        """Roll back uncommitted writes and release the lock, as when the process dies."""
        if self.locked:
            self._disk.blocked.clear()
            self._disk.database().rollback()
            self._disk.user = None

    def connect(self) -> sqlite3.Connection:
        return self._disk.database()

    def load(self, name: str = REGISTER) -> bytes | None:
        return self._disk.saved.get(name)

    def save(self, content: bytes, name: str = REGISTER) -> None:
        self._refuse_full()
        if not self.locked:
            raise OSError(f"{self.name} is not locked by this process")
        self._disk.save(content, name)

    def reject(self, mark: str, name: str = REGISTER) -> str:
        del self._disk.saved[name]
        return f"{self.name}.{name}.unreadable-{mark}"

    def await_writable(self, *, touch: bool) -> None:
        """Return at once; `flip.simulation.daemon` holds back the whole write."""

    def mark_stale(self) -> None:
        self._disk.stale = True

    def clear_stale(self) -> None:
        self._disk.stale = False

    def set_aside(self, mark: str) -> str:
        self._disk.lose()
        return f"{self.name}.unreadable-{mark}"

    def _refuse_full(self) -> None:
        if not self._disk.writable:
            raise OSError(f"no space left on {self.name}")
