"""The storage interface of the journal, and its implementation as a locked state directory."""

from __future__ import annotations

import errno
import fcntl
import hashlib
import os
import sqlite3
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from flip.base.atomic_files import sync, write_atomically
from flip.base.container import Remedy
from flip.base.service_files import make_directory, open_file
from flip.cluster.journal import wal
from flip.errors import StateDirectoryInUse

BUSY_TIMEOUT = 1.0  # seconds for which another SQLite client may delay a transaction
REGISTER = "register.json"  # the file of the grant store
AGREEMENT = "agreement.json"  # the file of the consensus on the configuration
RUN = "run.json"  # the run file
LONG_LOG = 10_000  # WAL size, in 4 KiB pages, that triggers a checkpoint
HEADROOM = 64 * 1024  # free bytes that a running node needs to open the database again


class Disk(Protocol):
    """Storage that outlives the process. Every method except `unlock` may raise OSError.

    The database holds bulk state that changes often; `save` stores small files that must survive a
    power failure. Only `save` syncs on every write. A running node calls the methods from threads.
    """

    @property
    def name(self) -> str:
        """The location of the database, for use in messages."""

    @property
    def locked(self) -> bool:
        """True if this process holds the exclusive lock."""

    @property
    def stale(self) -> bool:
        """True if `mark_stale` has recorded that the database is missing writes."""

    def lock(self) -> None:
        """Acquire the exclusive lock, unless this process already holds it.

        :raises StateDirectoryInUse: another running process holds the lock.
        """

    def unlock(self) -> None:
        """Release the exclusive lock."""

    def connect(self) -> sqlite3.Connection:
        """Open the database in autocommit mode, creating it if necessary.

        :raises OSError, sqlite3.Error: the database cannot be opened or created.
        """

    def load(self, name: str = REGISTER) -> bytes | None:
        """Return the last durably saved content of a file, or None if it was never saved."""

    def save(self, content: bytes, name: str = REGISTER) -> None:
        """Replace a file atomically, and block until it is durable."""

    def reject(self, mark: str, name: str = REGISTER) -> str:
        """Rename an unreadable saved file to end in `mark`, a timestamp; return its new name."""

    def await_writable(self, *, touch: bool) -> None:
        """Block while the file system is frozen.

        :param touch: really change a file's times, and so also block while that hangs.
        """

    def mark_stale(self) -> None:
        """Record that the database is missing writes."""

    def clear_stale(self) -> None:
        """Record that the database is complete again."""

    def set_aside(self, mark: str) -> str:
        """Rename an unreadable database to end in `mark`, a timestamp; return its new name."""


class StateDirectory:
    """The production `Disk`: a directory that is locked against other running nodes.

    :param path: the directory; created with mode 0700 if it is missing.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._database = path / "journal.sqlite"
        self._stale = path / "journal.stale"
        self._lock = DirectoryLock(path)
        self._expected_files: set[Path] = set()  # files whose absence means `deleted`
        self._index_fd: int | None = None  # see `_read_index`
        self._has_connected = False

    @property
    def name(self) -> str:
        return str(self._database)

    @property
    def locked(self) -> bool:
        return self._lock.held

    @property
    def holder(self) -> int | None:
        """The ID of the process that acquired the lock last, if it is known."""
        with suppress(OSError, ValueError):
            return int((self._path / "lock").read_text())
        return None

    @property
    def stale(self) -> bool:
        return self._stale.exists()

    @property
    def deleted(self) -> bool:
        """True if the directory or state in it was deleted while this process held the lock."""
        files = self._expected_files.copy()
        return self.locked and not (self._lock.effective and all(map(os.path.exists, files)))

    def lock(self) -> None:
        make_directory(self._path)
        self._lock.acquire()
        self._expect_files(*(self._path / name for name in (REGISTER, AGREEMENT)))

    def _expect_files(self, *paths: Path) -> None:
        """Remember those of the files that exist, so that `deleted` notices their loss."""
        self._expected_files.update(
            [*filter(os.path.exists, paths)]
        )  # one step, because threads call it

    def unlock(self) -> None:
        self._close_index()
        self._lock.release()

    def connect(self) -> sqlite3.Connection:
        self._close_index()
        if self._has_connected:  # the first connection must read what it can, even on a full disk
            self._require_headroom()
        self._has_connected = True
        # Mode 0600, because hook configs may contain secrets.
        os.close(open_file(self._database, os.O_RDWR))
        self._expect_files(self._database)
        former_index = wal.index_of(self._database)  # first, because SQLite rebuilds it
        database = sqlite3.connect(
            self._database, timeout=BUSY_TIMEOUT, isolation_level=None, check_same_thread=False
        )
        # A checkpoint blocks on the disk; this makes it a tenth as frequent as the default.
        database.execute(f"PRAGMA wal_autocheckpoint = {LONG_LOG}")
        self._check_wal(database, former_index)
        return database

    def _check_wal(self, database: sqlite3.Connection, former_index: wal.Index | None) -> None:
        """Mark the database as stale if SQLite silently drops damaged transactions from its WAL.

        The WAL index says how far the log goes. `former_index` is what the last connection left,
        and is compared with the index that this one builds.
        """
        with suppress(sqlite3.Error):  # the caller gets the same error on first use
            database.execute("PRAGMA user_version").fetchone()  # makes SQLite read its WAL
            if wal.dropped_frames(self._database, former_index, self._read_index()):
                self.mark_stale()

    def _require_headroom(self) -> None:
        """Raise OSError if the disk or the user's quota is almost full.

        SQLite rebuilds its WAL index in a mapped file, of which it reserves only one byte per page.
        If the file system then has no block for the rest, this process dies of SIGBUS.
        """
        try:
            with tempfile.TemporaryFile(dir=self._path) as probe:
                probe.write(hashlib.shake_128().digest(HEADROOM))  # zeros might be compressed
        except OSError as error:
            if error.errno == errno.ENOSPC:
                raise OSError(
                    f"the disk is full, with under {HEADROOM // 1024} KiB free"
                ) from error
            raise

    def _read_index(self) -> bytes:
        """Read the open database's WAL index, and keep the file open for as long as the database.

        Closing it would drop SQLite's lock. A reader would then truncate the file, which SQLite has
        mapped, and this process would die of SIGBUS.
        """
        try:
            self._index_fd = os.open(f"{self._database}-shm", os.O_RDONLY)
            return os.pread(self._index_fd, wal.INDEX, 0)
        except OSError:
            return b""

    def _close_index(self) -> None:
        if self._index_fd is not None:
            os.close(self._index_fd)
            self._index_fd = None

    def load(self, name: str = REGISTER) -> bytes | None:
        sync(self._path)  # a killed process may have renamed the file without syncing this
        try:
            return (self._path / name).read_bytes()
        except FileNotFoundError:
            return None

    def save(self, content: bytes, name: str = REGISTER) -> None:
        if not self.locked:
            raise OSError(f"{self._path} is not locked by this process")
        write_atomically(self._path / name, content, opener=open_file, durable=True)
        if name != RUN:  # the next run can do without it
            self._expect_files(self._path / name)

    def reject(self, mark: str, name: str = REGISTER) -> str:
        aside = self._path / f"{name}.unreadable-{mark}"
        os.replace(self._path / name, aside)
        self._expected_files = self._expected_files - {self._path / name}
        return str(aside)

    def await_writable(self, *, touch: bool) -> None:
        # SQLite's first write goes to a mapped file. A thread that hangs in that page fault holds
        # a lock on the address space, for which `fork` and `mmap` in the reactor's thread wait.
        descriptor = self._lock.descriptor
        if descriptor is None:
            return
        with suppress(OSError):  # only the wait matters; the transaction reports any error
            if touch:
                os.utime(descriptor)
            else:
                os.pwrite(descriptor, b"", 0)  # changes nothing, but waits for a thaw

    def await_synced(self) -> None:
        """Block until the storage has completed or refused a write."""
        self.await_writable(touch=True)
        with suppress(OSError):
            sync(self._path / "lock")

    def mark_stale(self) -> None:
        os.close(open_file(self._stale, os.O_WRONLY))

    def clear_stale(self) -> None:
        self._stale.unlink(missing_ok=True)

    def set_aside(self, mark: str) -> str:
        aside = self._database.with_name(f"{self._database.name}.unreadable-{mark}")
        for suffix in ("", "-wal", "-shm"):  # a stray -wal would be replayed into the new database
            with suppress(FileNotFoundError):
                os.replace(f"{self._database}{suffix}", f"{aside}{suffix}")
        return str(aside)


class DirectoryLock:
    """A lock that the kernel releases when the process exits, for any reason.

    The lock file is not removed and has no meaning by itself; it contains the last owner's PID.
    """

    def __init__(self, directory: Path) -> None:
        self._path = directory / "lock"
        self._fd: int | None = None

    @property
    def held(self) -> bool:
        return self._fd is not None

    @property
    def descriptor(self) -> int | None:
        """The open lock file, while the lock is held."""
        return self._fd

    @property
    def effective(self) -> bool:
        """True if the lock is held, and its file has not been deleted or replaced."""
        with suppress(OSError):
            return self._fd is not None and os.path.samestat(os.fstat(self._fd), self._path.stat())
        return False

    def acquire(self) -> None:
        """Acquire the lock, unless this process already holds it.

        :raises StateDirectoryInUse: another running process holds the lock.
        :raises OSError: the lock file cannot be created.
        """
        if self.effective:
            return
        fd = open_file(self._path, os.O_RDWR)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.ftruncate(fd, 0)
            os.pwrite(fd, f"{os.getpid()}\n".encode(), 0)
        except BlockingIOError as error:
            owner = os.pread(fd, 32, 0).decode("ascii", "replace").strip() or "unknown"
            os.close(fd)
            raise StateDirectoryInUse(
                f"Process {owner}{Remedy.LOCK_HOLDER} holds {self._path}. Stop it, or give this"
                " node a state_dir of its own."
            ) from error
        except OSError:
            os.close(fd)
            raise
        self.release()  # an earlier lock, whose file has been deleted or replaced
        self._fd = fd

    def release(self) -> None:
        """Release the lock, if it is held."""
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None
