"""Decides when a lease barrier can be lifted.

A *barrier* is a revision's record that a change has ended some leases, which may still be in use;
see `flip.consensus.successors`. It is *prolonged* in a system with a watchdog device, whose voters
renew those leases until they are released (E13 in docs/internals/leases.md).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping

from flip.config.build import layout
from flip.consensus.acceptor_set import AcceptorSet
from flip.consensus.revision import Barrier, Revision
from flip.exclusive.lease import kept, majority
from flip.wire.messages import ConsensusResponse


class BarrierWatch:
    """Decides when a barrier can be lifted.

    A barrier blocks a resource's new data point while a lease on its old one may exist. Either of
    two proofs that none does is enough:

    - `released`: every possible owner says so. This is quick, but needs all of them.
    - `expired`, and then `ended`. Too few voters still run the old revision to renew a lease, and
      the time for which they keep a grant has passed since. With a watchdog device, voters prolong
      a lease until it is released (E13), so too few must be left that may still do that.

    A voter that is no longer a member is not counted. For a prolonged barrier, neither is one that
    is confirmed down. The time then starts again, because that voter's last promise still binds.
    So it does when a different number of voters can prolong the lease.

    :param poll: asks nodes for their state.
    """

    def __init__(
        self,
        acceptor_set: AcceptorSet,
        now: Callable[[], float],
        poll: Callable[[Iterable[str]], Awaitable[Mapping[str, ConsensusResponse]]],
    ) -> None:
        self._acceptor_set = acceptor_set
        self._now = now
        self._poll = poll
        # By barrier, its `_voters` and their quorum: since when the old leases cannot be renewed.
        self._unrenewable: dict[tuple[Barrier, frozenset[str], int], float] = {}

    def expired(self, revision: Revision) -> list[Barrier]:
        """Return the barriers whose old leases have all run out.

        The time counts from the first call that finds a barrier's leases unrenewable.
        """
        now = self._now()
        earlier = self._unrenewable
        self._unrenewable = {}
        expired = []
        for barrier in revision.fences:
            key = barrier, self._voters(barrier, revision), _smallest_quorum(barrier, revision)
            if key in earlier or not self._renewable(barrier, revision):
                since = earlier.get(key, now)
                self._unrenewable[key] = since
                if now >= since + kept(barrier.lease):
                    expired.append(barrier)
        return expired

    async def ended(self, expired: list[Barrier], revision: Revision) -> list[Barrier]:
        """Return the `expired` barriers whose old leases too few voters may be prolonging (E13)."""
        # Taken before the poll: a voter that is confirmed down meanwhile must restart the time.
        counted = {barrier: self._voters(barrier, revision) for barrier in expired}
        voters = sorted({id for barrier in expired if barrier.prolonged for id in barrier.voters})
        answers = await self._poll(filter(self._acceptor_set.present, voters)) if voters else {}

        def prolonging(barrier: Barrier) -> int:
            """Count the voters that have not reported the end of the old grants."""
            return sum(not _has_cleared(answers.get(id), barrier) for id in counted[barrier])

        return [
            barrier
            for barrier in expired
            if not barrier.prolonged or prolonging(barrier) < _smallest_quorum(barrier, revision)
        ]

    def _voters(self, barrier: Barrier, revision: Revision) -> frozenset[str]:
        """Return those of the old voters that may still grant a lease."""
        voters = frozenset(barrier.voters).intersection(revision.members)
        if barrier.prolonged:
            return voters - self._acceptor_set.confirmed_down
        return voters

    def _renewable(self, barrier: Barrier, revision: Revision) -> bool:
        """Return whether a majority of the old voters may still run an earlier revision."""
        voters = self._voters(barrier, revision)
        behind = [id for id in voters if not self._acceptor_set.has_applied(id, barrier.since)]
        return len(behind) >= majority(len(barrier.voters))

    async def released(self, revision: Revision) -> list[Barrier]:
        """Return the barriers whose resources every possible owner reports as released."""
        barriers = [
            barrier
            for barrier in revision.fences
            if all(map(self._acceptor_set.present, barrier.owners))
        ]
        answers = await self._poll(sorted({id for barrier in barriers for id in barrier.owners}))
        return [
            barrier
            for barrier in barriers
            if all(_has_cleared(answers.get(id), barrier) for id in barrier.owners)
        ]


def _has_cleared(answer: ConsensusResponse | None, barrier: Barrier) -> bool:
    """Return whether a node says that it neither holds nor grants a lease that a barrier awaits."""
    if answer is None:
        return False
    # An older node reports only `released`, which covers all systems at once.
    return answer.released >= barrier.since or (barrier.system, barrier.since) in answer.cleared


def _smallest_quorum(barrier: Barrier, revision: Revision) -> int:
    """Return how few voters can prolong an old lease; its holder may follow a shorter list now."""
    count = len(barrier.voters)
    if not barrier.prolonged:
        return majority(count)
    system = layout(revision.cluster_settings()).systems.get(barrier.system)
    if system is not None and system.exclusive:
        count = min(count, len(system.voters))
    return majority(count)
