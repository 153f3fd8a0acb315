"""The `files` field of a record: what a node says about its configuration file.

Before the first revision, it is a `FileReport`, for peers that cannot ask the node over TCP. It has
the fingerprint of the configuration that the node runs, then that of a file with uncommitted edits,
if any, then `APPROVED` if the node has approved that file.

Afterwards it is empty, or a `KeyReport` while the revision accepts a previous key. That is shorter
than a fingerprint, so 0.5.0 ignores it.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

from flip.cluster.wire.messages import Record

SIZE = 8  # bytes of a fingerprint
APPROVED = b"\x01"
REVISION_SIZE = 6  # bytes of the number in a `KeyReport`


class FileReport(NamedTuple):
    """The fingerprints of a node's cluster-wide settings, in hexadecimal.

    :ivar running: that of the settings that it runs.
    :ivar pending: that of its file with uncommitted edits; empty if it has none.
    :ivar approved: whether the node has found that its host can serve under the pending file.
    """

    running: str
    pending: str = ""
    approved: bool = False


def encode_files(report: FileReport) -> bytes:
    """Encode a record's `files`."""
    approval = APPROVED if report.pending and report.approved else b""
    return bytes.fromhex(report.running + report.pending) + approval


def file_report(record: Record | None) -> FileReport | None:
    """Return a member's report; None if it runs a revision, or is unknown."""
    if record is None or len(record.files) < SIZE:
        return None
    running = record.files[:SIZE].hex()
    pending = record.files[SIZE : 2 * SIZE].hex()
    approved = record.files[2 * SIZE :].startswith(APPROVED)
    return FileReport(running, pending, approved)


class KeyNeed(enum.IntEnum):
    """Why a node may still need the previous key. The values are part of the protocol."""

    NONE = 0
    IN_FILE = 1
    UNUSABLE_FILE = 2  # so it is unknown which keys that has
    NO_LASTING_STATE = 3  # its next start may find an earlier revision, or an earlier file


class KeyReport(NamedTuple):
    """A node's need for the previous key of the revision with this number."""

    revision: int
    need: KeyNeed


def encode_key_report(report: KeyReport) -> bytes:
    """Encode a record's `files`."""
    return bytes([report.need]) + report.revision.to_bytes(REVISION_SIZE)


def key_report(record: Record | None) -> KeyReport | None:
    """Return a member's report; None if it has none that this version understands."""
    if record is None or len(record.files) != 1 + REVISION_SIZE or record.files[0] not in KeyNeed:
        return None
    return KeyReport(int.from_bytes(record.files[1:]), KeyNeed(record.files[0]))
