"""Small records that outlive a node's process, but never a reboot of its host."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Protocol

from flip.base.atomic_files import write_atomically
from flip.base.service_files import open_file
from flip.base.volatile import VolatileFile


class BootRecord(Protocol):
    """One record. It may be lost at any time, so its absence must be the safe case."""

    def load(self) -> bytes:
        """Return what was last saved since the host booted; it is empty if nothing was."""

    def save(self, content: bytes) -> None:
        """Replace the record, without waiting for a disk."""


class TmpfsRecord:
    """The production `BootRecord`. On a host without a tmpfs, it stays empty.

    :param path: names the `VolatileFile`.
    """

    def __init__(self, path: Path) -> None:
        self._file = VolatileFile(path)

    def load(self) -> bytes:
        with suppress(OSError):
            if path := self._file.in_memory():
                return Path(path).read_bytes()
        return b""

    def save(self, content: bytes) -> None:
        with suppress(OSError):
            if path := self._file.in_memory():
                write_atomically(path, content, opener=open_file)


class MemoryRecord:
    """A `BootRecord` that lasts as long as this object."""

    def __init__(self) -> None:
        self._content = b""

    def load(self) -> bytes:
        return self._content

    def save(self, content: bytes) -> None:
        self._content = content
