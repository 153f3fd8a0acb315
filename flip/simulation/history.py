"""The production revision history, stored on a simulated disk."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from twisted.internet.defer import maybeDeferred

from flip.cluster.consensus.history import MOST, REVISIONS, RevisionHistory
from flip.simulation.disk import MemoryDisk


class SimulatedHistory(RevisionHistory):
    """Replaces only the access to files.

    :param wall: returns the machine's wall-clock time.
    """

    def __init__(self, disk: MemoryDisk, wall: Callable[[], float]) -> None:
        super().__init__(Path(REVISIONS), maybeDeferred)
        self._disk = disk
        self._wall = wall

    def _write(self, number: int, document: bytes) -> None:
        if not self._disk.writable:
            raise OSError(f"no space left on {self._disk.name}")
        self._disk.revisions[number] = self._wall(), document
        for pruned in self._numbers()[:-MOST]:
            del self._disk.revisions[pruned]

    def _document(self, number: int) -> bytes:
        if number not in self._disk.revisions:
            raise FileNotFoundError(f"no revision {number} on {self._disk.name}")
        return self._disk.revisions[number][1]

    def _stored_at(self, number: int) -> float:
        return self._disk.revisions[number][0]

    def _numbers(self) -> list[int]:
        return sorted(self._disk.revisions)
