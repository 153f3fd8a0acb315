"""The `files` field of a record: the configuration files of a node that has no revision yet.

It is for peers that cannot ask the node over TCP. The field has the fingerprint of the
configuration that the node runs, then that of a file with uncommitted edits, if any, then
`APPROVED` if the node has approved that file.
"""

from __future__ import annotations

from typing import NamedTuple

from flip.cluster.wire.messages import Record

SIZE = 8  # bytes of a fingerprint
APPROVED = b"\x01"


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
