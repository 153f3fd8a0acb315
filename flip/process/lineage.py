"""Tells whether a node's process, or one that can take its place, is still running."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

PROC = Path("/proc")


class Lineage:
    """A process, and all others with its command line.

    The process ID alone is not enough: twistd and wrappers fork to daemonize.

    :param pid: None or 0 if it is unknown.
    """

    def __init__(self, pid: int | None) -> None:
        self._process = PROC / str(pid)
        self._command = _read(self._process / "cmdline")

    def has_ended(self) -> bool:
        """Return whether all these processes have exited; False if the system does not tell."""
        if not self._command:
            return False
        # The state is the letter after the name, which is in parentheses; see proc(5).
        state = _read(self._process / "stat").rpartition(b") ")[2][:1]
        if state not in (b"", b"Z"):  # neither gone nor a zombie
            return False
        return all(_read(process / "cmdline") != self._command for process in PROC.glob("[0-9]*"))


def _read(path: Path) -> bytes:
    with suppress(OSError):  # the process has exited, or is hidden from this user
        return path.read_bytes()
    return b""
