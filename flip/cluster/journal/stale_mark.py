"""The mark that tells the next run that the state database lacks writes."""

from __future__ import annotations

from twisted.internet.defer import Deferred, DeferredLock
from twisted.python.failure import Failure

from flip.cluster.journal.disk import Disk
from flip.cluster.journal.grant_store import InThread


class StaleMark:
    """Sets and removes the mark in order, off the reactor thread.

    An empty file can usually be created on a full disk. On a hung one the call blocks, but Linux
    completes it before even a killed process can exit, and thus before the next run gets the lock.
    """

    def __init__(self, disk: Disk, in_thread: InThread) -> None:
        self._disk = disk
        self._in_thread = in_thread
        self._order = DeferredLock()
        self._marked: bool | None = False  # as last requested; None if that has failed

    def set(self, stale: bool) -> None:
        """Begin to set or remove the mark, unless the directory belongs to a different process."""
        if stale == self._marked or not self._disk.locked:
            return
        self._marked = stale
        change = self._disk.mark_stale if stale else self._disk.clear_stale
        self._order.run(self._in_thread, change).addErrback(self._failed)

    def settled(self) -> Deferred[None]:
        """Fire when all earlier requests have ended."""
        return self._order.run(lambda: None)

    def _failed(self, failure: Failure) -> None:
        self._marked = None
        failure.trap(OSError)
