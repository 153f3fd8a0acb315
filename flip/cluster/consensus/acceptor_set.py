"""The state of the acceptors: their presence, storage identity and active revision.

Every member is a Paxos acceptor, and its vote is tied to its *disk*: the identity of its state
directory. A node that loses that directory has forgotten its promises, so it has no vote until a
revision records its new disk.

For this node, a revision is committed once it has stored it as decided, and active once it has
applied it. Peers gossip the number of their active revision.
"""

from __future__ import annotations

from collections.abc import Iterable, Set

from flip.cluster.consensus.acceptor_store import AcceptorStore
from flip.cluster.consensus.proposer import Members
from flip.cluster.consensus.revision import Revision, decode, encode
from flip.cluster.consensus.successors import forced_revision
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.files import KeyReport, key_report
from flip.cluster.wire.messages import active_revision


class AcceptorSet:
    """One node's view of all acceptors.

    This class only reads `active` and `disks`; their writers are named below.

    :ivar active: the number of this node's active revision. `flip.cluster.consensus.applier` sets
        it after it has applied one.
    :ivar disks: by node ID, the storage identity in its latest catch-up request; other requests
        carry none. `flip.cluster.consensus.service` adds the entries, and clears them at each
        commit.
    """

    def __init__(self, me: str, acceptor_store: AcceptorStore, roster: Roster) -> None:
        self.me = me
        self.active = acceptor_store.state.number
        self.disks: dict[str, str] = {}
        self._acceptor_store = acceptor_store
        self._roster = roster

    @property
    def disk(self) -> str:
        """The identity of this node's storage."""
        return self._acceptor_store.state.disk

    @property
    def confirmed_down(self) -> Set[str]:
        """The members that an operator has confirmed down."""
        return self._roster.confirmed

    def present(self, id: str) -> bool:
        """Return whether a node is a member that is neither down nor has left."""
        return id in self._roster and self._roster.present(id)

    def empty(self, id: str) -> bool:
        """Return whether a node is absent or has released all of its resources."""
        return not self.present(id) or self._roster[id].claims == {}

    def behind(self, ids: Iterable[str]) -> list[str]:
        """Return the peers among `ids` that are not known to run the committed revision."""
        number = self._acceptor_store.state.number
        peers = (id for id in ids if id != self.me and id in self._roster)
        return [id for id in peers if self._gossiped_number(id) != number]

    def has_applied(self, id: str, number: int) -> bool:
        """Return whether a node is known to have applied this revision or a later one."""
        if id == self.me:
            return self.active >= number
        active = self._gossiped_number(id)
        return active is not None and active >= number

    def key_report(self, id: str) -> KeyReport | None:
        """Return what a member has last said about its need for a previous key."""
        return key_report(self._roster[id].record)

    def _gossiped_number(self, id: str) -> int | None:
        """Return the number of a peer's active revision, or None if that is unknown."""
        return active_revision(self._roster[id].record) if id in self._roster else None

    def is_latest(self) -> bool:
        """Return whether no peer is known to run a later revision than the committed one."""
        following = self._acceptor_store.state.number + 1
        return not any(self.has_applied(id, following) for id in self._roster.others)

    def diverged(self) -> list[str]:
        """Return the present peers that run this node's revision number with a different digest."""
        own_record = self._roster[self.me].record
        if own_record is None:
            return []
        return [
            id
            for id in filter(self._roster.present, self._roster.others)
            if (record := self._roster[id].record) is not None
            and record.revision == own_record.revision
            and record.config_digest != own_record.config_digest
        ]

    def coordinator(self, revision: Revision) -> str | None:
        """Return the first present member, which proposes the steps that any member could."""
        return next(filter(self.present, revision.members), None)

    def all_follow(self, ids: Iterable[str]) -> bool:
        """Return whether this node and all present nodes in `ids` run the committed revision."""
        return self.active == self._acceptor_store.state.number and not self.behind(
            filter(self.present, ids)
        )

    def without_vote(self, revision: Revision) -> list[str]:
        """Return the members that have lost the storage that holds their vote."""
        members = revision.members.items()
        return [id for id, disk in members if self.disks.get(id, disk) != disk]

    def has_lost_vote(self) -> bool:
        """Return whether this node has lost the storage that holds its vote.

        The other acceptors may have committed revisions without it, including changes to the lease
        voters.
        """
        state = self._acceptor_store.state
        return state.number > 0 and decode(state.document).members.get(self.me) != state.disk

    def was_known(self, revision: int) -> bool:
        """Return whether this node's storage is known to have been a member under a revision.

        :param revision: a revision's number, not a `Revision`; 0 is the time before the first one.
        """
        state = self._acceptor_store.state
        if revision == 0:
            return state.founders.get(self.me) == state.disk
        return revision == state.number and not self.has_lost_vote()

    def deciding(self, document: bytes) -> Members:
        """Return the acceptors and the quorum for the revision after `document`.

        Normally, a majority of the members decides. If so many votes are lost (`_is_lost`) that no
        majority remains, which includes the loss of exactly half, the reconfiguration is forced:
        all remaining acceptors must agree, and the result's `base` replaces `document`.

        Forcing is safe because a lost vote is never cast again, so the old members cannot form a
        majority that decides differently. Silence alone never loses a vote. If an operator's
        confirmation was wrong, the sides diverge, and the forced one wins by its higher number
        (docs/internals/consensus.md).
        """
        revision = decode(document)
        members = revision.members  # like every map here, storage identities by node ID
        majority = len(members) // 2 + 1
        voters = {id: disk for id, disk in members.items() if not self._is_lost(id, disk)}
        if len(voters) >= majority:
            return Members(members, majority, document)
        if not voters:  # every vote is lost, so the members continue with their new storage
            voters = self._current_disks(revision)
        if not voters:  # no member is known to run, so there is nothing to force
            return Members(members, majority, document)
        # A member with new storage stays a member, so that it keeps its data points.
        forced = forced_revision(revision, document, voters | self._new_disks(revision))
        return Members(voters, needed=len(voters), base=encode(forced))

    def _current_disks(self, revision: Revision) -> dict[str, str]:
        """Return the storage that each member uses now, for those that are known to run."""
        disks = self.applicants() | {self.me: self.disk}
        return {id: disks[id] for id in revision.members if id in disks}

    def _new_disks(self, revision: Revision) -> dict[str, str]:
        """Return the storage of the members that have replaced theirs and are still in the file."""
        return {
            id: disk
            for id, disk in self._current_disks(revision).items()
            if disk != revision.members[id] and id in revision.wanted
        }

    def restores_votes(self, base: Revision) -> bool:
        """Return whether the base of the next change has the new storage of any member."""
        committed = decode(self._acceptor_store.state.document)
        return not base.members.items() <= committed.members.items()

    def is_deciding(self) -> bool:
        """Return whether this node is an acceptor of the next revision."""
        return self.deciding(self._acceptor_store.state.document).disks.get(self.me) == self.disk

    def applicants(self) -> dict[str, str]:
        """Return the storage of the peers that ask to catch up, except those confirmed down."""
        return {id: disk for id, disk in self.disks.items() if id not in self._roster.confirmed}

    def _is_lost(self, id: str, disk: str) -> bool:
        """Return whether a vote is lost: its node has new storage, or was confirmed down."""
        current = self._acceptor_store.state.disk if id == self.me else self.disks.get(id, disk)
        return current != disk or id in self._roster.confirmed
