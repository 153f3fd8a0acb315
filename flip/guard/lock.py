"""The lock file, in the state directory, that lets only one of a node's guards run hooks.

The holder of the lock also keeps a record of its hooks for the next holder. Its first line is the
holder's PID, or 0 if there is none that may be killed. Each further line is a JSON list for one
hook: the time by which it ends (0 once it has exited), the system, the data point and, if known,
its PID with the kernel's boot ID:

    4711
    [812.5, "db", "primary", 4790, "8c1f0a52-6f0e-4d0b-9a53-0d7e1c2b3a41"]
    [0.0, "db", "primary"]

The record is normally a separate file in memory (`VolatileFile`), so that a hanging disk cannot
block the guard. Earlier versions keep it in the lock file itself, as does this one if there is no
directory in memory. A new holder therefore reads both.
"""

from __future__ import annotations

import fcntl
import json
import os
import signal
from collections.abc import Callable
from contextlib import suppress

from flip.base.points import Point
from flip.base.service_files import open_file
from flip.base.sessions import kill_session, session_predates, session_remains
from flip.base.volatile import VolatileFile
from flip.guard.device import boot_id
from flip.guard.takeover import OrphanedHook

LARGEST = 1 << 24  # the most bytes read from a record of running hooks
MOST_LINES = 1000  # obsolete lines allowed before the file is compacted

try:
    _BOOT = boot_id()
except OSError:  # without /proc, no hook of an earlier guard is killed either
    _BOOT = ""


class GuardLock:
    """A flock-based `flip.guard.takeover.TakeoverLock`, released when its holder dies.

    Every version locks the file in the state directory. The `VolatileFile` of that name contains
    the holder's PID, followed by one line per hook that may outlive the holder. If either cannot
    be used, the guard continues without it, because releasing resources takes priority.

    :param note: called with a warning if the file cannot be used.
    :param daemon: the PID of the guard's daemon, which the guard may outlive. None if the caller is
        the daemon itself, which must never be evicted.
    """

    def __init__(self, path: str, note: Callable[[str], None], daemon: int | None) -> None:
        self._path = path
        self._daemon = daemon
        self._daemon_lock = os.path.join(
            os.path.dirname(path), "lock"
        )  # see flip.cluster.journal.disk
        self._note = note
        self._fd = -1  # the locked file; -1 unless this process holds the lock
        self._record = VolatileFile(path)
        # Equal to `_fd` if the record is in the lock file. -1 if it is not open; a write then fails
        # like any other, with one warning.
        self._record_fd = -1
        self._line_count = 0
        self._running: dict[Point, OrphanedHook] = {}
        self._warned = False

    def take(self) -> dict[Point, OrphanedHook] | None:
        """Try to take the lock; return the previous holder's hooks, or None if it is refused.

        An unusable file counts as a lock that was taken, without any hooks.
        """
        if self._is_superseded():
            return None
        try:
            fd = _open_lock(self._path)
        except OSError as error:
            self._warn_once(error)
            return {}
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(fd)
            return None
        except OSError as error:
            os.close(fd)
            self._warn_once(error)
            return {}
        self._fd = fd
        # The previous holder may have kept its record in the lock file or in the volatile one.
        orphans = _parse_record(os.pread(fd, LARGEST, 0))
        try:
            self._open_record()
            orphans |= _parse_record(os.pread(self._record_fd, LARGEST, 0))
            self._record.supersede()  # empties the lock file, if the record is in memory
        except OSError as error:
            self._warn_once(error)
        self._running.clear()
        self._rewrite()
        return orphans

    def _open_record(self) -> None:
        path = self._record.for_writing()
        self._record_fd = self._fd if path == self._path else open_file(path, os.O_RDWR)

    def _is_superseded(self) -> bool:
        """Return whether this guard's daemon has died and a new daemon is running.

        The new daemon learns from the journal what is left to release. It may have no guard to take
        the lock, and may acquire the same data points without one.
        """
        if self._daemon is None:  # this process is the daemon
            return False
        if self._daemon == os.getppid():  # the daemon is still running
            return False
        return self._other_daemon_runs()

    def _other_daemon_runs(self) -> bool:
        """Test the state directory's lock file, which a daemon locks and writes its PID to."""
        with suppress(OSError), open(self._daemon_lock) as file:
            daemon_pid = file.readline().strip()
            if daemon_pid not in ("", str(self._daemon)):
                try:
                    fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                except BlockingIOError:  # that daemon holds its lock, so it is running
                    return True
        return False

    def give_up(self) -> None:
        """Release the lock, leaving the recorded hooks, but no PID to kill, to the next holder."""
        if self._fd >= 0:
            lines = [_record_line(point, hook) for point, hook in self._running.items()]
            self._overwrite("".join(("0\n", *lines)) if lines else "")
            if self._record_fd not in (-1, self._fd):
                os.close(self._record_fd)
            os.close(self._fd)
            self._fd = -1
            self._record_fd = -1

    def extend(self, point: Point, until: float, pid: int | None = None) -> None:
        """Record that a hook may run until `until`; 0 means that it has exited."""
        if self._fd < 0:
            return
        if until:
            self._running[point] = OrphanedHook(until, pid)
        else:
            self._running.pop(point, None)
        if self._line_count > MOST_LINES + 2 * len(self._running):
            self._rewrite()
        else:
            self._append(_record_line(point, OrphanedHook(until, pid)))

    def remains(self, pid: int) -> bool:
        """Return whether a hook's session still exists; see `TakeoverLock.remains`."""
        return session_remains(pid)

    def kill(self, pid: int, until: float) -> None:
        """Kill an overdue hook's session, unless a later one has reused its ID."""
        if session_predates(pid, until):
            kill_session(pid)

    def evict(self) -> None:
        """Kill the lock's holder; see `TakeoverLock.evict`.

        A holder writes its PID to the record right after taking the lock.
        """
        with suppress(OSError):
            is_record_in_lock_file = os.path.getsize(self._path) > 0
            path = self._path if is_record_in_lock_file else self._record_path()
            with open(path, encoding="ascii", errors="replace") as file:
                holder = file.readline()
            if holder.strip().isdecimal() and int(holder) > 1:  # neither "no holder" nor init
                os.kill(int(holder), signal.SIGKILL)

    def _record_path(self) -> str:
        """Return where this version keeps the record."""
        return self._record.for_reading()[0]

    def _rewrite(self) -> None:
        """Compact the file. The PID comes first, because a full disk may have no room for more."""
        owner = 0 if self._daemon is None else os.getpid()
        lines = (_record_line(point, hook) for point, hook in self._running.items())
        self._overwrite("".join((f"{owner}\n", *lines)))

    def _overwrite(self, text: str) -> None:
        try:
            os.lseek(self._record_fd, 0, os.SEEK_SET)
            os.ftruncate(self._record_fd, 0)
        except OSError as error:
            self._warn_once(error)
        self._line_count = 0
        self._append(text)

    def _append(self, text: str) -> None:
        self._line_count += text.count("\n")
        try:
            os.write(self._record_fd, text.encode())
        except OSError as error:
            self._warn_once(error)

    def _warn_once(self, error: OSError) -> None:
        if not self._warned:
            self._warned = True
            path = self._path if self._fd < 0 else self._record_path()
            self._note(f"cannot use {path} ({error.strerror}); continuing without it")


def _open_lock(path: str) -> int:
    try:  # O_CREAT may wait for a frozen file system even if the file exists
        return os.open(path, os.O_RDWR | os.O_NOFOLLOW)
    except OSError:
        return open_file(path, os.O_RDWR)


def _record_line(point: Point, hook: OrphanedHook) -> str:
    until, pid = hook
    return json.dumps([until, *point] if pid is None else [until, *point, pid, _BOOT]) + "\n"


def _parse_record(content: bytes) -> dict[Point, OrphanedHook]:
    """Return the hooks that may still be running; the last line for a data point wins."""
    hooks: dict[Point, OrphanedHook] = {}
    for line in content.splitlines()[1:]:
        with suppress(ValueError, TypeError):  # a line truncated by a full disk
            until, system, datum, *process = json.loads(line)
            pid = int(process[0]) if process else None
            is_from_earlier_boot = process[1:] not in ([], [_BOOT])  # a record on disk survives one
            hooks[system, datum] = OrphanedHook(0.0 if is_from_earlier_boot else float(until), pid)
    return {point: hook for point, hook in hooks.items() if hook.until}
