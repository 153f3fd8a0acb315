"""Decodes the claims of outdated peers with the data lists of this node's stored revisions.

Claims are bitmaps over a system's data list (see `flip.cluster.wire.claims`), and name that list
only by its digest. A peer whose claims cannot be decoded may hold anything, so nothing is acquired
beside it (R2). If blocked TCP has kept it from fetching a revision, it cannot be asked for its
lists.
"""

from __future__ import annotations

from twisted.internet.defer import Deferred

from flip.base.log import Logger
from flip.cluster.consensus.history import RevisionHistory
from flip.cluster.membership.member import Change
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import active_revision
from flip.config import ConfigSource
from flip.process.part import Part

_log = Logger()


class FormerLists(Part):
    """Reads a revision when the claims of a peer that still runs it need its lists."""

    def __init__(self, history: RevisionHistory, config: ConfigSource, roster: Roster) -> None:
        self._history = history
        self._config = config
        self._roster = roster
        self._is_running = False
        self._tried: set[int] = set()  # revisions that are being read, or did not help

    def start(self) -> None:
        """Begin watching the peers' claims."""
        self._is_running = True
        self._roster.subscribe(self._changed)

    def stop(self) -> None:
        """Ignore further changes, and the results of pending reads."""
        self._is_running = False

    def _changed(self, change: Change) -> None:
        record = change.record
        if not self._is_running or record is None:
            return
        lacks_lists = self._roster[change.member].missing
        if not lacks_lists:
            return
        # The first revision has the file that all nodes ran.
        number = active_revision(record) or 1
        if number < self._config.current.revision and number not in self._tried:
            self._tried.add(number)
            Deferred.fromCoroutine(self._supply(number)).addErrback(
                lambda failure: _log.failure("cannot read an earlier revision", failure)
            )

    async def _supply(self, number: int) -> None:
        """Give the roster a revision's lists, and have it decode the claims that needed them."""
        lists = await self._history.data_lists(number)
        if self._is_running and (waiting := self._roster.take_lists(lists)):
            self._roster.read_claims(waiting)
            self._tried.remove(number)  # the roster forgets lists that are not in use
