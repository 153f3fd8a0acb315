"""Who of those that agree is there, with which disk, and goes by which revision."""

from __future__ import annotations

from collections.abc import Iterable

from flip.agreement.council import Members
from flip.agreement.ledger import Ledger
from flip.agreement.revision import Revision, decode, encode
from flip.agreement.successors import anew
from flip.membership.roster import Roster


class Attendance:
    """What one node knows of that.

    :ivar runs: the number of the revision that this node itself goes by.
    :ivar disks: by which each server asked last, since the revision in force was decided.
    """

    def __init__(self, me: str, ledger: Ledger, roster: Roster) -> None:
        self.me = me
        self.runs = ledger.page.number
        self.disks: dict[str, str] = {}
        self._ledger = ledger
        self._roster = roster

    def present(self, id: str) -> bool:
        """Whether a server is there."""
        return id in self._roster and self._roster.present(id)

    def empty(self, id: str) -> bool:
        """Whether a server has nothing left that others would have to wait for."""
        return not self.present(id) or self._roster[id].claims == {}

    def behind(self, ids: Iterable[str]) -> list[str]:
        """The others of whom it is not known that they go by the revision in force."""
        number = self._ledger.page.number
        return [
            id
            for id in ids
            if id != self.me
            and id in self._roster
            and ((record := self._roster[id].record) is None or record.revision != number + 1)
        ]

    def all_follow(self, ids: Iterable[str]) -> bool:
        """Whether those of them that are there go by the revision in force, and this node, too."""
        return self.runs == self._ledger.page.number and not self.behind(filter(self.present, ids))

    def without_vote(self, revision: Revision) -> list[str]:
        """The members whose vote belongs to a disk that they have no more."""
        members = revision.members.items()
        return [id for id, disk in members if self.disks.get(id, disk) != disk]

    def has_lost_vote(self) -> bool:
        """Whether this node's vote belongs to a disk that it has no more.

        Those that have votes may have decided without it, also who grants exclusive data.
        """
        page = self._ledger.page
        return page.number > 0 and decode(page.document).members.get(self.me) != page.disk

    def deciding(self, document: bytes) -> Members:
        """Who decides what follows a revision: a majority, or all that are left of none."""
        revision = decode(document)
        members, needed = revision.members, len(revision.members) // 2 + 1
        left = {id: disk for id, disk in members.items() if not self._is_lost(id, disk)}
        if len(left) >= needed or not left:
            return Members(members, needed, document)
        return Members(left, len(left), encode(anew(revision, document, left)))

    def applicants(self) -> dict[str, str]:
        """`disks`, but for those of whom an operator has said since that they are off."""
        return {id: disk for id, disk in self.disks.items() if id not in self._roster.confirmed}

    def _is_lost(self, id: str, disk: str) -> bool:
        """Whether a disk is gone for good, by its server's word or an operator's."""
        known = self._ledger.page.disk if id == self.me else self.disks.get(id, disk)
        return known != disk or id in self._roster.confirmed
