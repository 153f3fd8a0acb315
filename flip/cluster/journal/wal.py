"""Detection of transactions that SQLite dropped from its write-ahead log (WAL).

SQLite reads the WAL up to the first damaged frame and treats that as the end, as it would be after
a power failure. Later frames are discarded silently. This module checks whether there were any. The
formats are described at https://www.sqlite.org/walformat.html.

In SQLite's documentation, a frame is one changed database page in the WAL, numbered from 1. A
checkpoint copies frames to the database. A reset then reuses the WAL from its start, with two new
salts, which mark the frames that belong to it. The WAL index is the `-shm` file, in which SQLite
notes how far it has come.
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

# Positions in the index, which begins with two copies of its header.
_INDEX_HEADER = 48  # bytes
_INITIALIZED_AT = 12
_LAST_FRAME_AT = 16
_INDEX_SALTS = slice(32, 40)
_CHECKPOINTED_AT = 96
# Positions in the headers of the WAL and of a frame; see `_Log`.
_LOG_SALTS_AT = 16
_LOG_SUMS_AT = 24
_FRAME_SALTS_AT = 8
_FRAME_SUMS_AT = 16
_SUMS = struct.Struct(">2I")
_SALTS = struct.Struct(">2I")

Sums = tuple[int, int]


class Index(NamedTuple):
    """The header of the WAL index.

    :ivar last: the number of the last committed frame.
    :ivar stored: the number of frames that a checkpoint has copied to the database.
    :ivar salts: those of the WAL that it describes.
    """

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
    """Parse the start of an index; return None if it is short, torn or in an unknown format."""
    if len(content) != INDEX:
        return None
    header = content[:_INDEX_HEADER]
    second_copy = content[_INDEX_HEADER : 2 * _INDEX_HEADER]
    if header != second_copy or not header[_INITIALIZED_AT]:
        return None
    (version,) = struct.unpack_from("=I", header)
    (last,) = struct.unpack_from("=I", header, _LAST_FRAME_AT)
    (stored,) = struct.unpack_from("=I", content, _CHECKPOINTED_AT)
    return Index(last, stored, header[_INDEX_SALTS]) if version == VERSION else None


def dropped_frames(database: Path, before: Index | None, index: bytes | None = None) -> bool:
    """Return whether SQLite dropped part of the WAL of a database that was just opened.

    :param before: the WAL index from before the database was opened.
    :param index: the first `INDEX` bytes of the present one; by default, `index_of` reads them.
    """
    after = index_of(database) if index is None else _parse_index(index)
    try:
        with open(f"{database}-wal", "rb") as file:
            log = _Log(file.fileno())
            if (
                before is not None
                and not _rebooted_since(log.written)
                and _lost_commits(before, after)
            ):
                return True
            # Without a readable index, it is unknown where SQLite stopped.
            return log.size > 0 and after is not None and log.has_rest(accepted=after.last)
    except FileNotFoundError:
        return False


def _lost_commits(before: Index, after: Index | None) -> bool:
    """Return whether `before` has committed frames that are neither recovered nor checkpointed."""
    recovered = 0
    if after is not None and after.salts == before.salts:  # it describes the same WAL
        recovered = after.last
    return before.last > max(recovered, before.stored)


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
        byte_order = ">" if magic & BIG_ENDIAN else "<"
        salt1, salt2 = _SALTS.unpack_from(self._header, _LOG_SALTS_AT)
        sums = _SUMS.unpack_from(self._header, _LOG_SUMS_AT)
        if _checksums((0, 0), self._header[:_LOG_SUMS_AT], byte_order) != sums:
            return True
        frame_size = FRAME + page_size
        if accepted:  # each frame continues the checksums of the one before
            offset = HEADER + (accepted - 1) * frame_size
            sums = _SUMS.unpack(os.pread(self._fd, _SUMS.size, offset + _FRAME_SUMS_AT))
        for offset in range(HEADER + accepted * frame_size, self.size, frame_size):
            if offset + frame_size > self.size:
                return True
            frame = os.pread(self._fd, FRAME, offset)
            frame_salt1, frame_salt2 = _SALTS.unpack_from(frame, _FRAME_SALTS_AT)
            if resets and frame_salt1 != salt1 and frame_salt2 != salt2:
                continue  # it is left from before a reset, which changes both salts
            if frame_salt1 != salt1 or frame_salt2 != salt2:
                return True
            # An intact frame here belongs to a transaction that was never committed.
            page = os.pread(self._fd, page_size, offset + FRAME)
            sums = _checksums(sums, frame[:_FRAME_SALTS_AT] + page, byte_order)
            if sums != _SUMS.unpack_from(frame, _FRAME_SUMS_AT):
                return True
        return False


def _checksums(sums: Sums, data: bytes, byte_order: str) -> Sums:
    """Continue SQLite's pair of 32-bit checksums over `data`."""
    sum0, sum1 = sums
    words = struct.unpack(f"{byte_order}{len(data) // 4}I", data)
    for first, second in zip(words[::2], words[1::2], strict=True):
        sum0 = (sum0 + first + sum1) & 0xFFFFFFFF
        sum1 = (sum1 + second + sum0) & 0xFFFFFFFF
    return sum0, sum1


def _rebooted_since(written: float) -> bool:
    """Return whether the host has rebooted since `written`, or its boot time is unknown.

    A power failure loses the last writes, but also the resources that they describe.
    """
    with suppress(OSError), open("/proc/stat", encoding="ascii") as file:
        for line in file:
            if line.startswith("btime "):
                return written < int(line.split()[1])
    return True
