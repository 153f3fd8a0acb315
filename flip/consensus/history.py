"""The last revisions that a server went by, for people who look or go back: flip needs none."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred, DeferredLock

from flip.config.change_rules import differences
from flip.consensus.revision import Revision, verified
from flip.errors import NoSuchRevision
from flip.log import Logger, few

REVISIONS = "revisions"  # the directory's name
MOST = 20  # revisions
ROOM = 64 * 1024 * 1024  # bytes that they may take

_log = Logger()


class RevisionHistory:
    """A file for each revision, whose time is when it was learnt.

    :param directory: made when there is something to keep.
    :param elsewhere: calls that without holding up the node.
    """

    def __init__(self, directory: Path, elsewhere: Callable[..., Deferred[Any]]) -> None:
        self._directory = directory
        self._elsewhere = elsewhere
        self._writing = DeferredLock()  # two at once would remove the same files

    def keep(self, number: int, document: bytes) -> None:
        """Write down a revision, if the disk takes it."""
        self._writing.run(self._elsewhere, self._write, number, document).addErrback(
            lambda failure: _log.info(
                "revision {number} is not kept for 'flip revert': {error}",
                number=number,
                error=failure.value,
            )
        )

    def answer(self, request: Mapping[str, Any]) -> Deferred[Any]:
        """Answers `flip config --history`, and with a `number` what was in force then.

        :returns: of each revision its `number`, `time` and `changes`; or the `file` of one.
        """
        number = request.get("number")
        if number is None:
            return self._elsewhere(self._told)
        return self._elsewhere(self._file, number)

    def keys(self) -> Deferred[list[str]]:
        """Return every key in the stored revisions.

        Earlier versions did not record revoked keys, and drop the record when they commit.
        """
        return self._elsewhere(
            lambda: [key for _, one in self._read() for key in (*one.revoked, *one.keys)]
        )

    def _write(self, number: int, document: bytes) -> None:
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        fresh = self._directory / f"{number}.new"
        try:
            with open(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
                file.write(document)
            os.replace(fresh, self._path(number))
        except OSError:
            fresh.unlink(missing_ok=True)  # a full disk needs its room
            raise
        room = ROOM
        for place, earlier in enumerate(reversed(self._numbers())):
            room -= self._path(earlier).stat().st_size
            if place and (place >= MOST or room < 0):
                self._path(earlier).unlink()

    def _path(self, number: int) -> Path:
        return self._directory / f"{number}.json"

    def _numbers(self) -> list[int]:
        names = (path.stem for path in self._directory.glob("*.json"))
        return sorted(int(name) for name in names if name.isdecimal())

    def _read(self) -> Iterator[tuple[float, Revision]]:
        """Each with its time; what is damaged is left out."""
        for path in map(self._path, self._numbers()):
            with suppress(OSError, ValueError):
                yield path.stat().st_mtime, verified(path.read_bytes())

    def _told(self) -> list[dict[str, Any]]:
        found = [*self._read()]
        news = [["the first that this server knows"]]
        news += [_news(before, now) for (_, before), (_, now) in pairwise(found)]
        return [
            {"number": revision.number, "time": time, "changes": changes}
            for (time, revision), changes in zip(found, news, strict=False)
        ]

    def _file(self, number: object) -> dict[str, Any]:
        known = []
        for _, revision in self._read():
            known.append(revision.number)
            if revision.number == number:
                return {"file": revision.file}
        raise NoSuchRevision(
            f"It has {few(known) or 'none'}, not {number}; another server may have others."
        )


def _news(before: Revision, now: Revision) -> list[str]:
    """What one revision has changed, or several if some are missing."""
    came = [id for id, disk in now.members.items() if before.members.get(id) != disk]
    left = [id for id in before.members if id not in now.members]
    settled = [id for id in before.newcomers if id in now.members and id not in now.newcomers]
    return [
        *differences(before.file, now.file),
        *(f"{id} came in" for id in came),
        *(f"{id} left" for id in left),
        *(f"{id} got its share of the data" for id in settled),
        *(["the new key seals"] if now.sealing and not before.sealing else []),
        *(["the old key opens nothing any more"] if before.old_key and not now.old_key else []),
    ]
