"""Decides when a lease barrier can be lifted.

`flip.cluster.consensus.successors` creates the barriers. One is `prolonged` in a system with a
watchdog device, whose voters renew the ended leases until they are released (E13 in
docs/internals/leases.md).

A voter counts as unaware of a barrier until it is known to have applied the barrier's revision. A
failure verdict says nothing about it: behind a partition, unaware voters renew the lease of an
owner with `"on_isolation": "hold"` indefinitely (E16).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping

from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.consensus.revision import Barrier, Revision
from flip.cluster.leases.lease import kept, majority
from flip.cluster.wire.messages import ConsensusResponse
from flip.config.build import layout


class BarrierWatch:
    """Decides when a barrier can be lifted.

    A barrier blocks a resource's new data point while a lease on its old one may exist. Either of
    two proofs that none does is enough:

    - `released`: every possible owner says so. This is quick, but needs all of them.
    - `expired`, and then `ended`. Too few voters still run the old revision to renew a lease, and
      the time for which they keep a grant has passed since. With a watchdog device, voters prolong
      a lease until it is released (E13), so too few must be left that may still do that.

    A voter that is confirmed down is not counted, nor is one that is no longer a member; see
    `is_awaited`. The time then starts again, because that voter's last promise still binds. So it
    does when a different number of voters can prolong the lease.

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
            voters = _voters(barrier, revision, self._acceptor_set)
            unaware = _unaware_voters(barrier, revision, self._acceptor_set)
            key = barrier, voters, _smallest_quorum(barrier, revision)
            if key in earlier or not _may_renew(unaware, barrier):
                since = earlier.get(key, now)
                self._unrenewable[key] = since
                if now >= since + kept(barrier.lease):
                    expired.append(barrier)
        return expired

    async def ended(self, expired: list[Barrier], revision: Revision) -> list[Barrier]:
        """Return the `expired` barriers whose old leases too few voters may be prolonging (E13)."""
        # Taken before the poll: a voter that is confirmed down meanwhile must restart the time.
        counted = {barrier: _voters(barrier, revision, self._acceptor_set) for barrier in expired}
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


def is_awaited(id: str, revision: Revision, acceptor_set: AcceptorSet) -> bool:
    """Return whether a member must stay one, because a barrier has to count it as unaware."""
    return any(
        id in _unaware_voters(barrier, revision, acceptor_set) for barrier in revision.fences
    )


def blocking_voters(revision: Revision, acceptor_set: AcceptorSet) -> dict[str, list[str]]:
    """Return, by former system, the absent voters without which a barrier cannot be lifted."""
    blocking: dict[str, set[str]] = {}
    for barrier in revision.fences:
        unaware = _unaware_voters(barrier, revision, acceptor_set)
        absent = [id for id in unaware if not acceptor_set.present(id)]
        if _may_renew(absent, barrier):
            blocking.setdefault(barrier.system, set()).update(absent)
    return {system: sorted(ids) for system, ids in blocking.items()}


def _voters(barrier: Barrier, revision: Revision, acceptor_set: AcceptorSet) -> frozenset[str]:
    """Return those of the old voters that may still grant a lease."""
    return frozenset(barrier.voters).intersection(revision.members) - acceptor_set.confirmed_down


def _unaware_voters(barrier: Barrier, revision: Revision, acceptor_set: AcceptorSet) -> set[str]:
    voters = _voters(barrier, revision, acceptor_set)
    return {id for id in voters if not acceptor_set.has_applied(id, barrier.since)}


def _may_renew(unaware: Collection[str], barrier: Barrier) -> bool:
    """Return whether these voters may be enough to renew an old lease.

    Exactly half may be: if they have also missed the last change of voters, they can be a majority
    of the list before it.
    """
    count = len(barrier.voters)
    return count - len(unaware) < majority(count)


def _has_cleared(answer: ConsensusResponse | None, barrier: Barrier) -> bool:
    """Return whether a node says that it neither holds nor grants a lease that a barrier awaits."""
    if answer is None:
        return False
    # `released` covers all systems at once.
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
