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

HEADER = 32  # bytes of the WAL's header
FRAME = 24  # bytes of a frame's header, which one database page follows
INDEX = 100  # bytes read from the WAL index
VERSION = 3007000  # of the WAL index format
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
    # The index begins with two copies of a 48-byte header, whose byte 12 says "initialized".
    is_valid = len(content) == INDEX and content[:48] == content[48:96] and content[12]
    if not is_valid:
        return None
    (version,) = struct.unpack_from("=I", content, 0)
    (last,) = struct.unpack_from("=I", content, 16)
    (stored,) = struct.unpack_from("=I", content, 96)
    return Index(last, stored, salts=content[32:40]) if version == VERSION else None


def dropped_frames(database: Path, before: Index | None, index: bytes | None = None) -> bool:
    """Return whether SQLite dropped part of the WAL of a database that was just opened.

    :param before: the WAL index from before the database was opened.
    :param index: the first `INDEX` bytes of the present one; by default, `index_of` reads them.
    """
    after = index_of(database) if index is None else _parse_index(index)
    try:
        with open(f"{database}-wal", "rb") as file:
            log = _Log(file.fileno())
            # The former index shows committed frames that are neither recovered nor checkpointed.
            if before is not None and not _restarted_since(log.written):
                recovered = after.last if after is not None and after.salts == before.salts else 0
                if before.last > max(recovered, before.stored):
                    return True
            # Without a readable index, it is unknown where SQLite stopped.
            return log.size > 0 and after is not None and log.has_rest(after.last)
    except FileNotFoundError:
        return False


class _Log:
    """An open WAL file.

    Its header has eight 4-byte words: magic number, version, page size, number of resets, two salts
    and two checksums. A frame's header has six: page number, database size, the same salts, and the
    checksums of the log so far. A reset changes the salts.
    """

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
        magic, _, page_size, resets = struct.unpack_from(">4I", self._header)
        self._order = ">" if magic & BIG_ENDIAN else "<"
        sums = struct.unpack_from(">2I", self._header, 24)
        if self._add((0, 0), self._header[:24]) != sums:
            return True
        frame_size = FRAME + page_size
        if accepted:
            offset = HEADER + (accepted - 1) * frame_size
            sums = struct.unpack(">2I", os.pread(self._fd, 8, offset + 16))
        for offset in range(HEADER + accepted * frame_size, self.size, frame_size):
            if offset + frame_size > self.size:
                return True
            frame = os.pread(self._fd, FRAME, offset)
            # Whether each of the frame's salts equals the header's.
            salts = [frame[n : n + 4] == self._header[n + 8 : n + 12] for n in (8, 12)]
            if not any(salts) and resets:
                continue  # predates a WAL reset, after which the file is overwritten from the start
            if not all(salts):
                return True
            # An intact frame here belongs to a transaction that was never committed.
            sums = self._add(sums, frame[:8] + os.pread(self._fd, page_size, offset + FRAME))
            if sums != struct.unpack_from(">2I", frame, 16):
                return True
        return False

    def _add(self, sums: Sums, data: bytes) -> Sums:
        """Continue SQLite's pair of checksums over `data`."""
        sum0, sum1 = sums
        words = struct.unpack(f"{self._order}{len(data) // 4}I", data)
        for first, second in zip(words[::2], words[1::2], strict=True):
            sum0 = (sum0 + first + sum1) & 0xFFFFFFFF
            sum1 = (sum1 + second + sum0) & 0xFFFFFFFF
        return sum0, sum1


def _restarted_since(written: float) -> bool:
    """Return whether the host has rebooted since `written`, or its boot time is unknown.

    A power failure loses the last writes, but also the resources that they describe.
    """
    with suppress(OSError), open("/proc/stat", encoding="ascii") as file:
        for line in file:
            if line.startswith("btime "):
                return written < int(line.split()[1])
    return True
