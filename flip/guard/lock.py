"""The lock of the guards of one node: a file in its state directory."""

from __future__ import annotations

import fcntl
import json
import os
import signal
from collections.abc import Callable
from contextlib import suppress

from flip.guard.interface import Point
from flip.guard.takeover import OrphanedHook

LARGEST = 1 << 24  # bytes of the list that are read
MOST_LINES = 1000  # of hooks that have ended, before the list is written anew


class GuardLock:
    """A lock that the kernel drops when its owner dies; see `flip.guard.takeover.TakeoverLock`.

    The file holds the owner's process id and, line by line, the hooks that may
    survive it. Where it cannot be written (a full disk), letting go comes first: the
    guard goes on without it.

    :param note: is told what is wrong with the file.
    :param daemon: the process that a guard belongs to, and whose end it may outlive; None: this
        is the daemon itself, which nobody may end for taking long.
    """

    def __init__(self, path: str, note: Callable[[str], None], daemon: int | None) -> None:
        self._path = path
        self._daemon = daemon
        self._daemons = os.path.join(os.path.dirname(path), "lock")  # see flip.journal.disk
        self._note = note
        self._fd = -1
        self._lines = 0
        self._running: dict[Point, OrphanedHook] = {}
        self._complained = False

    def take(self) -> dict[Point, OrphanedHook] | None:
        """Take the lock, or say None; see `TakeoverLock.take`."""
        if self._is_succeeded():
            return None
        try:
            fd = os.open(self._path, os.O_RDWR | os.O_CREAT, 0o600)
        except OSError as error:
            self._complain(error)
            return {}
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(fd)
            return None
        except OSError as error:
            os.close(fd)
            self._complain(error)
            return {}
        self._fd = fd
        left = _read(os.pread(fd, LARGEST, 0))
        self._running.clear()
        self._rewrite()
        return left

    def _is_succeeded(self) -> bool:
        """Whether this guard's daemon has died, and the next one lives.

        The journal tells that one what is left here. It may have no guard that would take the
        lock, and make the same data points live without one.
        """
        if self._daemon in (None, os.getppid()):
            return False
        with suppress(OSError), open(self._daemons) as file:
            if file.readline().strip() not in ("", str(self._daemon)):
                try:
                    fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                except BlockingIOError:
                    return True
        return False

    def give_up(self) -> None:
        """Let the next one have it; see `TakeoverLock.give_up`."""
        if self._fd >= 0:
            self._clear("")
            os.close(self._fd)
            self._fd = -1

    def extend(self, point: Point, until: float, pid: int | None = None) -> None:
        """Write down what runs; see `TakeoverLock.extend`."""
        if self._fd < 0:
            return
        if until:
            self._running[point] = OrphanedHook(until, pid)
        else:
            self._running.pop(point, None)
        if self._lines > MOST_LINES + 2 * len(self._running):
            self._rewrite()
        else:
            self._append(_line(point, OrphanedHook(until, pid)))

    def remains(self, pid: int) -> bool:
        """Look for a hook's group; see `TakeoverLock.remains`."""
        try:
            os.killpg(pid, 0)
        except ProcessLookupError:
            return False
        except PermissionError:  # it is another user's by now
            return True
        return True

    def evict(self) -> None:
        """Kill the owner; see `TakeoverLock.evict`.

        The lock is held, so its owner lives and wrote its number there.
        """
        with suppress(OSError):
            with open(self._path, encoding="ascii", errors="replace") as file:
                first = file.readline()
            if first.strip().isdecimal() and int(first) > 1:
                os.kill(int(first), signal.SIGKILL)

    def _rewrite(self) -> None:
        """Leave only what runs; the disk may be too full for more than the first line."""
        owner = 0 if self._daemon is None else os.getpid()
        lines = (_line(point, left) for point, left in self._running.items())
        self._clear("".join((f"{owner}\n", *lines)))

    def _clear(self, text: str) -> None:
        try:
            os.ftruncate(self._fd, 0)
        except OSError as error:
            self._complain(error)
        os.lseek(self._fd, 0, os.SEEK_SET)
        self._lines = 0
        self._append(text)

    def _append(self, text: str) -> None:
        self._lines += text.count("\n")
        try:
            os.write(self._fd, text.encode())
        except OSError as error:
            self._complain(error)

    def _complain(self, error: OSError) -> None:
        if not self._complained:
            self._complained = True
            self._note(f"{self._path} cannot be used ({error.strerror}): goes on without it")


def _line(point: Point, left: OrphanedHook) -> str:
    until, pid = left
    return json.dumps([until, *point] if pid is None else [until, *point, pid]) + "\n"


def _read(content: bytes) -> dict[Point, OrphanedHook]:
    """Which hooks may run: of each data point the last that was written."""
    left: dict[Point, OrphanedHook] = {}
    for line in content.splitlines()[1:]:
        with suppress(ValueError, TypeError):  # torn: the disk was full
            until, system, datum, *pid = json.loads(line)
            left[system, datum] = OrphanedHook(float(until), int(pid[0]) if pid else None)
    return {point: one for point, one in left.items() if one.until}
