"""The peers whose claims this node does not have, and what it assumes about them.

Such a peer may hold anything (R2), so it blocks every acquisition while it is present. The
exception is a *newcomer*: a server that a change of the configuration has added, and whose record
has not arrived yet. It holds nothing, and is assigned nothing.

    event                                     effect
    this node starts                          every peer is unknown
    a server without a record is added        it is a newcomer
    a newcomer's record arrives               it is no longer a newcomer; the next row applies
    a peer changes                            it is unknown if its claims are missing or cannot be
                                              decoded, unless it is a newcomer; otherwise known
    a server is removed                       it is neither
"""

from __future__ import annotations

from collections.abc import Set

from flip.cluster.membership.member import Change
from flip.cluster.membership.roster import Roster


class UnknownPeers:
    """Applies the table above. Other classes only read the attributes.

    :ivar ids: the peers whose claims are unknown, including those that are down or have left.
    :ivar newcomers: the added servers that have no record yet.
    """

    def __init__(self, roster: Roster) -> None:
        self.ids = set(roster.others)
        self.newcomers: set[str] = set()
        self._roster = roster

    def switch(self, listed_before: Set[str], listed: Set[str]) -> None:
        """Apply a new list of servers, which the roster already uses."""
        added = self.newcomers | (listed - listed_before)
        self.newcomers = {id for id in added & listed if self._roster[id].record is None}
        self.ids &= listed

    def introduces_newcomer(self, change: Change) -> bool:
        """Return whether a change brings a newcomer's first record; ask before `learn`."""
        return change.record is not None and change.member in self.newcomers

    def learn(self, change: Change) -> None:
        """Apply a change of a peer."""
        if self.introduces_newcomer(change):
            self.newcomers.remove(change.member)
        if change.claims is None and change.member not in self.newcomers:
            self.ids.add(change.member)
        else:
            self.ids.discard(change.member)
