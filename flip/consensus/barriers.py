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

    In a response, `released` is the node's revision number once it holds and grants nothing under
    an earlier one, and otherwise 0. A voter that is no longer a member is not counted.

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
        self._unrenewable: dict[Barrier, float] = {}  # since when the old leases cannot be renewed

    def expired(self, revision: Revision) -> list[Barrier]:
        """Return the barriers whose old leases have all run out.

        The time counts from the first call that finds a barrier's leases unrenewable.
        """
        now = self._now()
        self._unrenewable = {
            barrier: self._unrenewable.get(barrier, now)
            for barrier in revision.fences
            if barrier in self._unrenewable or not self._renewable(barrier, revision)
        }
        return [
            barrier
            for barrier, since in self._unrenewable.items()
            if now >= since + kept(barrier.lease)
        ]

    async def ended(self, expired: list[Barrier], revision: Revision) -> list[Barrier]:
        """Return the `expired` barriers whose old leases too few voters may be prolonging (E13)."""
        voters = sorted({id for barrier in expired if barrier.prolonged for id in barrier.voters})
        answers = await self._poll(filter(self._acceptor_set.present, voters)) if voters else {}

        def prolonging(barrier: Barrier) -> int:
            """Count the remaining voters that have not reported the end of the old grants."""
            done = {id for id, answer in answers.items() if answer.released >= barrier.since}
            return sum(id in revision.members and id not in done for id in barrier.voters)

        return [
            barrier
            for barrier in expired
            if not barrier.prolonged or prolonging(barrier) < _smallest_quorum(barrier, revision)
        ]

    def _renewable(self, barrier: Barrier, revision: Revision) -> bool:
        """Return whether a majority of the old voters may still run an earlier revision."""
        voters = (id for id in barrier.voters if id in revision.members)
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
            if all(id in answers and answers[id].released >= barrier.since for id in barrier.owners)
        ]


def _smallest_quorum(barrier: Barrier, revision: Revision) -> int:
    """Return how few voters can prolong an old lease; its holder may follow a shorter list now."""
    count = len(barrier.voters)
    system = layout(revision.cluster_settings()).systems.get(barrier.system)
    if system is not None and system.exclusive:
        count = min(count, len(system.voters))
    return majority(count)
