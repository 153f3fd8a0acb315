"""A node's recent revisions, for inspection, `flip revert` and `FormerLists`, not for consensus."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred, DeferredLock

from flip.base.abbreviation import few
from flip.base.atomic_files import write_atomically
from flip.base.log import Logger
from flip.base.service_files import make_directory, open_file
from flip.cluster.consensus.revision import Revision, verified
from flip.cluster.wire.claims import data_digest
from flip.config.build import layout
from flip.config.changes.rules import differences
from flip.errors import NoSuchRevision

REVISIONS = "revisions"  # the directory name in the state directory
MOST = 20  # the most revisions that the history keeps
ROOM = 64 * 1024 * 1024  # the most bytes that they may occupy in total

_log = Logger()


class RevisionHistory:
    """Stores one file per revision; its modification time is when the node learned it.

    :param directory: created on the first write.
    :param in_thread: runs a function in a thread.
    """

    def __init__(self, directory: Path, in_thread: Callable[..., Deferred[Any]]) -> None:
        self._directory = directory
        self._in_thread = in_thread
        self._writing = DeferredLock()  # concurrent writes would prune the same files

    def keep(self, number: int, document: bytes) -> None:
        """Store a revision in the background; a failure is only logged."""
        if len(self._writing.waiting) >= MOST:  # the disk hangs, and the oldest would be pruned
            self._writing.waiting[0].cancel()
        self._writing.run(self._in_thread, self._write, number, document).addErrback(
            lambda failure: _log.info(
                "cannot save revision {number} for 'flip revert': {error}",
                number=number,
                error=failure.value,
            )
        )

    def answer(self, request: Mapping[str, Any]) -> Deferred[Any]:
        """Answer `flip config --history` or, given a `number`, return that revision's file.

        :returns: the `number`, `time` and `changes` of each revision, or the `file` of one.
        """
        number = request.get("number")
        if number is None:
            return self._in_thread(self._summaries)
        return self._in_thread(self._file, number)

    def keys(self) -> Deferred[list[str]]:
        """Return every key in the stored revisions.

        Earlier versions did not record revoked keys, and drop the record when they commit.
        """
        return self._in_thread(
            lambda: [
                key for _, revision in self._read() for key in (*revision.revoked, *revision.keys)
            ]
        )

    def data_lists(self, number: int) -> Deferred[dict[bytes, tuple[str, ...]]]:
        """Return the data lists of a revision by digest; none if it is missing or damaged."""
        return self._in_thread(self._data_lists, number)

    def _data_lists(self, number: int) -> dict[bytes, tuple[str, ...]]:
        try:
            file = verified(self._document(number)).file
        except OSError, ValueError:
            return {}
        return {data_digest(system.data): system.data for system in layout(file).systems.values()}

    def _write(self, number: int, document: bytes) -> None:
        make_directory(self._directory)
        write_atomically(self._path(number), document, opener=open_file)
        room = ROOM
        for age, earlier in enumerate(reversed(self._numbers())):
            room -= self._path(earlier).stat().st_size
            if age > 0 and (age >= MOST or room < 0):  # the newest is always kept
                self._path(earlier).unlink()

    def _path(self, number: int) -> Path:
        return self._directory / f"{number}.json"

    def _document(self, number: int) -> bytes:
        return self._path(number).read_bytes()

    def _stored_at(self, number: int) -> float:
        return self._path(number).stat().st_mtime

    def _numbers(self) -> list[int]:
        names = (path.stem for path in self._directory.glob("*.json"))
        return sorted(int(name) for name in names if name.isdecimal())

    def _read(self) -> Iterator[tuple[float, Revision]]:
        """Yield each stored revision with its time, skipping damaged files."""
        for number in self._numbers():
            with suppress(OSError, ValueError):
                yield self._stored_at(number), verified(self._document(number))

    def _summaries(self) -> list[dict[str, Any]]:
        stored = [*self._read()]
        # With nothing stored, this first entry has no partner, and `zip` drops it.
        summaries = [["oldest revision stored on this node"]]
        summaries += [_changes(before, now) for (_, before), (_, now) in pairwise(stored)]
        return [
            {"number": revision.number, "time": time, "changes": changes}
            for (time, revision), changes in zip(stored, summaries, strict=False)
        ]

    def _file(self, number: object) -> dict[str, Any]:
        numbers = []
        for _, revision in self._read():
            numbers.append(revision.number)
            if revision.number == number:
                return {"file": revision.file}
        raise NoSuchRevision(
            f"Requested: {number}; stored here: {few(numbers) or 'none'}. Try a different node."
        )


def _changes(before: Revision, now: Revision) -> list[str]:
    """Describe the changes between two revisions, which need not be consecutive."""
    joined = [id for id, disk in now.members.items() if before.members.get(id) != disk]
    left = [id for id in before.members if id not in now.members]
    given_shares = [id for id in before.newcomers if id in now.members and id not in now.newcomers]
    changes = [
        *differences(before.file, now.file),
        *(f"{id} joined" for id in joined),
        *(f"{id} left" for id in left),
        *(f"{id} received its share of the data points" for id in given_shares),
    ]
    if now.sealing and not before.sealing:
        changes.append("traffic is encrypted with the new key")
    if before.old_key and not now.old_key:
        changes.append("the previous key was revoked")
    return changes
