"""Tells whether a node's process, or one that can take its place, is still running."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from flip.base.process_stat import read_stat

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
        with suppress(OSError):  # the process is gone
            if not read_stat(self._process).is_zombie:
                return False
        return all(_read(process / "cmdline") != self._command for process in PROC.glob("[0-9]*"))


def _read(path: Path) -> bytes:
    with suppress(OSError):  # the process has exited, or is hidden from this user
        return path.read_bytes()
    return b""
