"""Sends the committed revision to nodes that may lack it, and detects a revoked key.

After an exchange, both nodes have the later of their revisions. The request also names the sender's
storage, which is how the cluster learns of a new node, or of one that has lost its state.

If a peer reports that this node's key is revoked, the node is locked out: it holds nothing, and
asks that peer on every tick. Any other outcome, even silence, ends the lockout, because only a peer
that is alive can be serving instead.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence

from twisted.python.failure import Failure

from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.consensus.acceptor import new_request
from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.consensus.acceptor_store import AcceptorStore
from flip.cluster.consensus.applier import RevisionApplier
from flip.cluster.consensus.proposer import ignore_no_response
from flip.cluster.consensus.revision import Revision
from flip.cluster.consensus.transfers import FailedTransfers
from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import ConsensusResponse, RequestType
from flip.errors import OwnKeyRevoked, SyncFailed

RETRY_TICKS = 16  # ticks between attempts to reach a node that is probably gone
PEERS_PER_TICK = 2
REJECTIONS = 2  # closed connections after which this node asks whether the peer refuses it


class RevisionCatchUp:
    """Exchanges revisions with at most two peers per tick, whatever the size of the cluster.

    :param learn: adopts the revision in a response if it is a later one.
    :param met: called with the ID of each node that responds.
    :param transfers: records the outcome of each exchange.
    """

    def __init__(
        self,
        rng: random.Random,
        acceptor_store: AcceptorStore,
        membership: Membership,
        acceptor_set: AcceptorSet,
        applier: RevisionApplier,
        learn: Callable[[ConsensusResponse], None],
        met: Callable[[str], None],
        transfers: FailedTransfers,
    ) -> None:
        self._rng = rng
        self._acceptor_store = acceptor_store
        self._membership = membership
        self._acceptor_set = acceptor_set
        self._applier = applier
        self._learn = learn
        self._met = met
        self._transfers = transfers
        self._ticks = 0
        self._alone = 0  # consecutive ticks without a revision and without a peer
        self._due: dict[str, int] = {}  # the tick from which a silent server is asked again
        self._rejections = 0  # connections that peers have closed while this node is alone
        self._revoked_by: str | None = None  # the peer that says that this node's key is revoked

    def tick(self, revision: Revision | None) -> None:
        """Contact the nodes that are due in this tick."""
        self._ticks += 1
        if self._rejections and self._has_peers():
            self._rejections = 0
        if self._revoked_by is not None:
            self._exchange_with_one_of([self._revoked_by])
        elif revision is None:
            self._look_for_revision()
        elif self._membership.has_quorum and self._has_vote(revision):
            self._offer(revision)
        else:  # this node may be the one that is behind, or must report its new storage
            self._exchange_with_one_of(self._membership.roster.others)

    def _has_vote(self, revision: Revision) -> bool:
        """Return whether this node is a member, and still has the storage with which it voted."""
        return revision.members.get(self._acceptor_set.me) == self._acceptor_store.state.disk

    def _look_for_revision(self) -> None:
        """Ask for a revision, because this node may be new to a cluster that has one."""
        if self._has_peers():
            self._alone = 0
            self._ask_silent_servers()
            return
        # Back off, or many nodes that start at once would keep each other from becoming ready.
        self._alone += 1
        is_power_of_two = self._alone.bit_count() == 1
        is_periodic_retry = self._alone % RETRY_TICKS == RETRY_TICKS - 1
        if is_power_of_two or is_periodic_retry:
            self._exchange_with_one_of(self._membership.roster.others)

    def _offer(self, revision: Revision) -> None:
        """Contact one member that lacks the revision, and one server that is not a member."""
        servers = [*revision.wanted, *revision.leaving]  # those in the file, or just taken from it
        # Those that run a different revision number, or the same with a different digest.
        self._exchange_with_one_of(
            [*self._acceptor_set.behind(servers), *self._acceptor_set.diverged()]
        )
        # A node outside the membership may have continued as a cluster of its own.
        outside = [*revision.wanted]
        # Those that a forced reconfiguration has excluded are probably gone, so ask them seldom.
        if self._ticks % RETRY_TICKS == 1:
            outside.extend(revision.lost)
        self._exchange_with_one_of([id for id in outside if id not in self._membership.roster])

    def _ask_silent_servers(self) -> None:
        """Request a revision from the servers whose records have not arrived, in turn.

        This node and its peers may all have been removed, and have lost their state since. The
        members then ignore their pings, and would be voted down although they are serving.
        """
        if self._membership.quorum_tracker.starting:
            return
        roster = self._membership.roster
        self._due = {id: self._due.get(id, 0) for id in roster.others if roster[id].record is None}
        due = [id for id, tick in self._due.items() if tick <= self._ticks]
        for id in sorted(due, key=self._due.__getitem__)[:PEERS_PER_TICK]:
            self._due[id] = self._ticks + RETRY_TICKS
            self._exchange_with_one_of([id])

    def _has_peers(self) -> bool:
        """Return whether this node has quorum and has heard from a peer, not only a witness."""
        roster = self._membership.roster
        heard = any(roster[id].record is not None for id in roster.others)
        return heard and self._membership.has_quorum

    def _exchange_with_one_of(self, ids: Sequence[str]) -> None:
        """Exchange committed revisions with a random one of these nodes."""
        if ids:
            state = self._acceptor_store.state
            peer = self._rng.choice(ids)
            question = new_request(
                RequestType.TELL, state.number, document=state.document, disk=state.disk
            )
            asked = self._membership.sync.ask(peer, question)
            self._transfers.watch(peer, asked)
            asked.addCallback(self._answered, peer).addErrback(self._failed, peer)

    def _answered(self, answer: ConsensusResponse, peer: str) -> None:
        self._resume(peer)
        self._learn(answer)
        self._met(peer)

    def _failed(self, failure: Failure, peer: str) -> None:
        """Handle a failed exchange, which may show that the peer does not accept this node."""
        ignore_no_response(failure)
        me = self._acceptor_set.me
        action = f"Run 'flip invite {me}' there, then 'flip join' here"
        if failure.check(OwnKeyRevoked):
            # With a witness this node would otherwise take over from a peer that is alive.
            self._revoked_by = peer
            self._applier.lock_out(locked_out=True)
            message = f"{peer} reports that this node's key was revoked; releasing all resources"
            self._applier.raise_alarm(Alarm(AlarmCode.KEY_REVOKED, message, action=action))
            return
        self._resume(peer)
        self._count_rejection(failure, peer)

    def _count_rejection(self, failure: Failure, peer: str) -> None:
        """Ask a peer whether it refuses this node, if connections are closed while it is alone.

        The count covers all peers, because a wrong key or ID makes each of them close it.
        """
        roster = self._membership.roster
        never_heard = peer in roster and roster[peer].record is None
        if failure.check(SyncFailed) and never_heard and not self._has_peers():
            self._rejections += 1
            if self._rejections >= REJECTIONS and not self._applier.retired:
                self._membership.refusals.suspect(peer)

    def _resume(self, peer: str) -> None:
        """End the lockout if the peer that has reported a revoked key no longer does."""
        if peer == self._revoked_by:
            self._revoked_by = None
            self._applier.lock_out(locked_out=False)
            self._applier.clear(AlarmCode.KEY_REVOKED)
