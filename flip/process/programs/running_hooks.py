"""A record of running hooks, so that a restarted daemon can kill leftover ones.

Otherwise a `down` from the previous run could finish after this run's `alive`, and remove a
resource that the node believes it holds.
"""

from __future__ import annotations

import errno
import os
import signal
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from flip.base.log import Logger
from flip.base.process_stat import read_stat
from flip.base.service_files import open_file
from flip.base.sessions import signal_session
from flip.base.volatile import VolatileFile

PROC = Path("/proc")
BOOT_ID = "sys/kernel/random/boot_id"
SLACK = 64  # obsolete lines allowed before the file is compacted

_log = Logger()


@dataclass(frozen=True)
class Entry:
    """The identity of a process, which stays unique even if its PID is reused.

    :ivar started: the start time in clock ticks since boot.
    :ivar boot: the kernel's boot_id.
    """

    pid: int
    started: int
    boot: str

    def __str__(self) -> str:
        return f"{self.pid} {self.started} {self.boot}"


def parse(text: str) -> list[Entry]:
    """Parse the file's entries, skipping lines truncated by a full disk or a crash."""
    entries = []
    for line in text.splitlines(keepends=True):
        words = line.split()
        if not line.endswith("\n") or len(words) != 3:
            continue
        pid, start_time, boot = words
        if pid.isdecimal() and start_time.isdecimal():
            entries.append(Entry(int(pid), int(start_time), boot))
    return entries


class RunningHooks:
    """The file that lists a node's running hooks.

    A write error is logged once and never blocks a hook. Without /proc (the BSDs, macOS), nothing
    is recorded or killed.

    :param path: names the `VolatileFile`; its directory must be created elsewhere.
    :param kill: sends a signal to a session.
    """

    def __init__(
        self, path: Path, *, proc: Path = PROC, kill: Callable[[int, int], None] = signal_session
    ) -> None:
        self._file = VolatileFile(path)
        self._proc = proc
        self._kill = kill
        self._running: dict[int, Entry] = {}
        self._boot = ""
        self._lines = 0  # in the file, including those of hooks that have exited
        self._complete = False  # whether the file is complete, so that appending is enough
        self._reported = False  # whether the current write error has been logged

    def add(self, pid: int) -> None:
        """Record a hook that has started as the leader of its own session."""
        entry = self._entry(pid)
        if entry is not None:
            self._running[pid] = entry
            if self._complete:
                self._lines += 1
                self._write((entry,), os.O_APPEND)
            else:
                self._rewrite()

    def remove(self, pid: int) -> None:
        """Forget a hook that has exited."""
        if self._running.pop(pid, None) is None:
            return
        if not self._running or self._lines > len(self._running) + SLACK:
            self._rewrite()

    def end_former(self) -> None:
        """Kill the sessions of the hooks that the previous run left behind.

        Call this with the state directory locked, before the first hook runs.
        """
        entries: list[Entry] = []
        try:
            for path in self._file.for_reading():
                with suppress(FileNotFoundError):
                    entries += parse(Path(path).read_text(errors="replace"))
            self._file.supersede()
        except OSError as error:
            self._report(error)
        for entry in entries:
            if self._entry(entry.pid) == entry:  # it still runs, and its PID was not reused
                self._end(entry)
        if entries:
            self._rewrite()

    def _end(self, entry: Entry) -> None:
        try:
            self._kill(entry.pid, signal.SIGKILL)
        except ProcessLookupError:
            return  # it has just exited
        except PermissionError as error:
            _log.error(
                "cannot kill process {pid}, a hook left over from this node's previous run:"
                " {error}; it may undo changes that this node makes",
                pid=entry.pid,
                error=error.strerror,
            )
            return
        _log.warn(
            "killed process {pid}, a hook left over from this node's previous run",
            pid=entry.pid,
        )

    def _entry(self, pid: int) -> Entry | None:
        """Return the process that currently has this PID; None if there is none, or no /proc."""
        try:
            stat = read_stat(f"{self._proc}/{pid}")
            self._boot = self._boot or (self._proc / BOOT_ID).read_text().strip()
        except OSError:
            return None
        return None if stat.is_zombie else Entry(pid, stat.started, self._boot)

    def _rewrite(self) -> None:
        # Not atomic: a crash in between only makes the next start miss these hooks.
        self._lines = len(self._running)
        self._write(self._running.values(), os.O_TRUNC)

    def _write(self, entries: Iterable[Entry], mode: int) -> None:
        text = "".join(f"{entry}\n" for entry in entries).encode()
        self._complete = False
        try:
            fd = open_file(self._file.for_writing(), os.O_WRONLY | mode)
            try:
                if text and os.write(fd, text) < len(text):
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            finally:
                os.close(fd)
        except OSError as error:
            self._report(error)
            return
        self._complete = True
        if text:  # truncation succeeds even on a full disk, so it does not show recovery
            self._reported = False

    def _report(self, error: OSError) -> None:
        if not self._reported:
            self._reported = True
            _log.error(
                "cannot use {path}: {error}; if flip is killed, its next run will not be able"
                " to kill leftover hooks",
                path=error.filename or self._file.for_reading()[0],
                error=error.strerror,
            )
