"""Detection of transactions that SQLite dropped from its write-ahead log (WAL).

SQLite reads the WAL up to the first damaged frame and treats that as the end, as it would be after
a power failure. Later frames are discarded silently. This module checks whether there were any. The
formats are described at https://www.sqlite.org/walformat.html.
"""

from __future__ import annotations

import os
import struct
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

HEADER, FRAME = 32, 24  # bytes
INDEX = 100  # bytes read from the WAL index
VERSION = 3007000
BIG_ENDIAN = 1  # bit of the magic number that gives the byte order of checksums

Sums = tuple[int, int]


class Index(NamedTuple):
    """The WAL index header: last committed frame, number of checkpointed frames, and salts."""

    last: int
    stored: int
    salts: bytes


def index_of(database: Path) -> Index | None:
    """Read the WAL index, which survives a killed process until SQLite reopens the database.

    This process must not have the database open: closing a file drops SQLite's locks on it.
    """
    with suppress(OSError):
        return _parse_index(Path(f"{database}-shm").read_bytes()[:INDEX])
    return None


def _parse_index(content: bytes) -> Index | None:
    if len(content) == INDEX and content[:48] == content[48:96] and content[12]:
        version, last, stored = (struct.unpack_from("=I", content, at)[0] for at in (0, 16, 96))
        if version == VERSION:
            return Index(last, stored, content[32:40])
    return None


def dropped_frames(database: Path, before: Index | None, index: bytes | None = None) -> bool:
    """Return whether SQLite dropped part of the WAL of a database that was just opened.

    :param before: the WAL index from before the database was opened.
    :param index: the first `INDEX` bytes of the present one; by default, `index_of` reads them.
    """
    now = index_of(database) if index is None else _parse_index(index)
    try:
        with open(f"{database}-wal", "rb") as file:
            log = _Log(file.fileno())
            if before is not None and not _restarted_since(log.written):
                known = now.last if now is not None and now.salts == before.salts else 0
                if before.last > max(known, before.stored):
                    return True
            # Without a readable index, it is unknown where SQLite stopped.
            return log.size > 0 and now is not None and log.has_rest(now.last)
    except FileNotFoundError:
        return False


class _Log:
    def __init__(self, fd: int) -> None:
        self._fd = fd
        status = os.fstat(fd)
        self.size = status.st_size
        self.written = status.st_mtime
        self._header = os.pread(fd, HEADER, 0)

    def has_rest(self, accepted: int) -> bool:
        """Return whether the WAL is damaged beyond the last frame that SQLite accepted."""
        if len(self._header) < HEADER:
            return True
        magic, _, page, resets = struct.unpack_from(">4I", self._header)
        self._order = ">" if magic & BIG_ENDIAN else "<"
        sums = struct.unpack_from(">2I", self._header, 24)
        if self._add((0, 0), self._header[:24]) != sums:
            return True
        length = FRAME + page
        if accepted:
            at = HEADER + (accepted - 1) * length
            sums = struct.unpack(">2I", os.pread(self._fd, 8, at + 16))
        for at in range(HEADER + accepted * length, self.size, length):
            if at + length > self.size:
                return True
            frame = os.pread(self._fd, FRAME, at)
            salts = [frame[n : n + 4] == self._header[n + 8 : n + 12] for n in (8, 12)]
            if not any(salts) and resets:
                continue  # predates a WAL reset, after which the file is overwritten from the start
            if not all(salts):
                return True
            # An intact frame here belongs to a transaction that was never committed.
            sums = self._add(sums, frame[:8] + os.pread(self._fd, page, at + FRAME))
            if sums != struct.unpack_from(">2I", frame, 16):
                return True
        return False

    def _add(self, sums: Sums, data: bytes) -> Sums:
        one, two = sums
        words = struct.unpack(f"{self._order}{len(data) // 4}I", data)
        for first, second in zip(words[::2], words[1::2], strict=True):
            one = (one + first + two) & 0xFFFFFFFF
            two = (two + second + one) & 0xFFFFFFFF
        return one, two


def _restarted_since(written: float) -> bool:
    """Return whether the host has rebooted since `written`, or its boot time is unknown.

    A power failure loses the last writes, but also the resources that they describe.
    """
    with suppress(OSError), open("/proc/stat", encoding="ascii") as file:
        for line in file:
            if line.startswith("btime "):
                return written < int(line.split()[1])
    return True
