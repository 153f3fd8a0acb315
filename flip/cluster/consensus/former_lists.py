"""Decodes the claims of outdated peers with the data lists of this node's stored revisions.

Claims are bitmaps over a system's *data list*, its data points in order, and name that list only by
its digest. A peer whose claims cannot be decoded may hold anything, so nothing is acquired beside
it (R2). If blocked TCP has kept it from fetching a revision, it cannot be asked for its lists.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from flip.base.log import Logger
from flip.cluster.consensus.history import RevisionHistory
from flip.cluster.membership.member import Change
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import active_revision

_log = Logger()


class FormerLists:
    """Reads a revision when the claims of a peer that still runs it need its lists.

    :param active: returns the number of the revision that this node runs.
    """

    def __init__(self, history: RevisionHistory, active: Callable[[], int]) -> None:
        self._history = history
        self._active = active
        self._roster: Roster | None = None  # while running
        self._tried: set[int] = set()  # revisions that are being read, or did not help

    def start(self, roster: Roster) -> None:
        """Begin watching the peers' claims."""
        self._roster = roster
        roster.subscribe(self._changed)

    def stop(self) -> None:
        """Ignore further changes, and the results of pending reads."""
        self._roster = None

    def _changed(self, change: Change) -> None:
        roster = self._roster
        record = change.record
        if roster is None or record is None:
            return
        lacks_lists = roster[change.member].missing
        if not lacks_lists:
            return
        # The first revision has the file that all nodes ran.
        number = active_revision(record) or 1
        if number < self._active() and number not in self._tried:
            self._tried.add(number)
            Deferred.fromCoroutine(self._supply(number)).addErrback(
                lambda failure: _log.failure("cannot read an earlier revision", failure)
            )

    async def _supply(self, number: int) -> None:
        """Give the roster a revision's lists, and have it decode the claims that needed them."""
        lists = await self._history.data_lists(number)
        if self._roster is not None and (waiting := self._roster.take_lists(lists)):
            self._roster.read_claims(waiting)
            self._tried.remove(number)  # the roster forgets lists that are not in use
