"""What the membership passes to the next run in a graceful restart."""

from __future__ import annotations

import msgspec

from flip.cluster.membership.member import PREVIOUS_RUN, State
from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import (
    Update,
)
from flip.process.memories import Memory, RememberingObjects


class SilentPeersMemory(Memory, frozen=True):
    """The state of `SilentPeers`.

    :ivar updates: the records, claims and votes of absent or unreachable peers.
    :ivar down: the peers that were down, perhaps under an earlier quorum.
    :ivar silent_since: by unreachable peer, the first of its missed probes.
    :ivar sync_errors: by peer, why the last state exchange failed.
    :ivar was_ready: whether the node had been ready at any time, and so may use its witness
        although a peer refuses it.
    :ivar was_settled: whether it was still ready when the run ended.
    """

    updates: tuple[Update, ...] = ()
    down: tuple[str, ...] = ()
    silent_since: dict[str, float] = msgspec.field(default_factory=dict)
    sync_errors: dict[str, str] = msgspec.field(default_factory=dict)
    witness_missing: bool = False
    was_ready: bool = False
    was_settled: bool = False


class SilentPeers:
    """Carries the evidence against peers and witnesses across a graceful restart.

    Evidence in their favour is not carried, because it must be fresh (D5 in
    docs/internals/design.md).
    """

    def __init__(self, membership: Membership) -> None:
        self._membership = membership

    def memory(self) -> SilentPeersMemory:
        """Return the current state."""
        membership = self._membership
        roster = self._membership.roster
        since = membership.quorum_tracker.silent_since
        silent = [id for id in roster.others if id in since or not roster.present(id)]
        return SilentPeersMemory(
            updates=tuple(roster[id].update for id in silent),
            down=tuple(id for id in silent if roster.state(id) is State.DOWN),
            silent_since=dict(since),
            sync_errors={
                id: error
                for id in membership.sync.errors
                if (error := membership.sync.reported_error(id))
            },
            witness_missing=membership.witness is not None and membership.witness.missing,
            was_ready=not membership.refusals.starting,
            was_settled=membership.ready,
        )

    def resume(self, memory: SilentPeersMemory) -> None:
        """Merge the previous run's knowledge like a peer's gossip."""
        membership = self._membership
        roster = self._membership.roster
        for id in roster.others:
            if id in memory.silent_since:
                membership.quorum_tracker.reachable[id] = False
                membership.quorum_tracker.silent_since[id] = memory.silent_since[id]
            if id in memory.sync_errors:
                membership.sync.errors[id] = memory.sync_errors[id]
        if memory.witness_missing and membership.witness is not None:
            membership.witness.assume_missing()
        if memory.was_ready:
            membership.refusals.ready()
        if memory.was_settled:
            membership.quorum_tracker.known_down = frozenset(memory.down)
        for update in memory.updates:  # before the merge, which derives the states
            if update.member in memory.down:
                roster.keep_down(update.member, update.accused)
        roster.merge(memory.updates, PREVIOUS_RUN)


def remembering(membership: Membership) -> RememberingObjects:
    """Return the parts of the membership whose state survives a restart.

    They must resume after every observer of the roster has subscribed.
    """
    return {"silent peers": SilentPeers(membership), "confirmations": membership.confirmations}
