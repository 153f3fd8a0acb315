"""Log destinations: a terminal, a pipe, or a file that other tools may rename or truncate.

All I/O happens in the log's writer thread and may block. Only `renew` is called from other threads.
"""

from __future__ import annotations

import fcntl
import os
import select
import stat
import sys
import threading

RETRY = 1.0  # seconds before retrying a full disk or a pipe without a reader
STANDARD_ERROR = 2


class SharedStream:
    """An inherited descriptor that other processes may share.

    Its blocking mode is left unchanged, because the mode belongs to the open file and would change
    for all of those processes.

    :param leaving: set when the process is exiting, which stops retries.
    """

    def __init__(self, fd: int, leaving: threading.Event) -> None:
        self._fd = fd
        self._leaving = leaving
        self._reopen_requested = False  # whether `renew` was called since the last write
        self._path = _path_of(fd)
        for file in (fd, STANDARD_ERROR):
            if _path_of(file) is not None:
                # With O_APPEND, rotation by truncation (copytruncate) leaves no hole in the file.
                fcntl.fcntl(file, fcntl.F_SETFL, fcntl.fcntl(file, fcntl.F_GETFL) | os.O_APPEND)

    def write(self, data: bytes) -> None:
        """Write all of `data`, blocking and retrying for as long as necessary."""
        rest = memoryview(data)
        while rest:
            if self._reopen_requested:
                self._reopen_requested = False
                self._reopen()
            try:
                rest = rest[self._write_some(rest) :]
            except BlockingIOError:  # another process has made the open file non-blocking
                self._wait_for_room()
            except OSError:
                if self._leaving.wait(RETRY):
                    return

    def renew(self) -> None:
        """Reopen the file on the next write if it was renamed; safe in a signal handler."""
        self._reopen_requested = True

    def _write_some(self, data: bytes | memoryview) -> int:
        status = os.fstat(self._fd)
        appends = fcntl.fcntl(self._fd, fcntl.F_GETFL) & os.O_APPEND
        if sys.platform == "linux" and stat.S_ISREG(status.st_mode) and appends:
            # A `write` that hangs keeps the shared file offset locked. A new lease watchdog could
            # then not start, because Python asks for the offsets of its standard streams.
            return os.pwrite(self._fd, data, status.st_size)  # Linux appends atomically
        return os.write(self._fd, data)

    def _wait_for_room(self) -> None:
        poll = select.poll()
        poll.register(self._fd, select.POLLOUT)
        poll.poll(RETRY * 1000)  # milliseconds

    def _reopen(self) -> None:
        """If the file was renamed or removed, point the descriptor to a new one at its path."""
        if self._path is None or not self._moved():
            return
        created = not os.path.exists(self._path)
        try:
            fresh = open_log(self._path, 0o600)
            if created:  # keep the old file's permissions
                os.fchmod(fresh, stat.S_IMODE(os.fstat(self._fd).st_mode))
        except OSError as error:
            message = f"cannot reopen {self._path} ({error.strerror}); still logging to this file\n"
            # the old file is the only place left to report this
            self._write_some(os.fsencode(message))
            return
        streams = {self._fd}
        if _same(self._fd, STANDARD_ERROR):
            streams.add(STANDARD_ERROR)
        for fd in streams:
            os.dup2(fresh, fd, inheritable=os.get_inheritable(fd))
        os.close(fresh)

    def _moved(self) -> bool:
        """Return whether the path no longer leads to the open file."""
        assert self._path is not None
        try:
            status = os.stat(self._path)
        except OSError:
            return True
        return not os.path.samestat(status, os.fstat(self._fd))


def open_log(path: str | os.PathLike[str], mode: int) -> int:
    """Open a file for appending; `mode` applies if it is new."""
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, mode)


def _same(first_fd: int, second_fd: int) -> bool:
    try:
        return os.path.samestat(os.fstat(first_fd), os.fstat(second_fd))
    except OSError:
        return False


def _path_of(fd: int) -> str | None:
    """Return the path of an open regular file, or None if it has none or it is unknown."""
    try:
        if not stat.S_ISREG(os.fstat(fd).st_mode):
            return None
        path = os.readlink(f"/proc/self/fd/{fd}")
        return path if os.path.samestat(os.stat(path), os.fstat(fd)) else None
    except OSError:
        return None
