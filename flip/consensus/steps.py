"""The steps, one revision each, that take the cluster to its desired configuration."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial

from flip.consensus.acceptor_set import AcceptorSet
from flip.consensus.revision import Fence, Revision
from flip.consensus.successors import after, with_member, with_new_seal, with_shares, without
from flip.exclusive.lease import kept, majority
from flip.wire.messages import ConsensusResponse

Step = Callable[[], Revision]  # may be slow with many data points


def next_step(now: Revision, document: bytes, acceptor_set: AcceptorSet) -> Step | None:
    """Return the next step towards the desired configuration that this node should propose.

    :param document: the encoding of `now`.
    :returns: None if there is no such step.
    """
    if acceptor_set.has_lost_vote() and now.members.get(acceptor_set.me) == acceptor_set.disk:
        return partial(after, now, document)  # commit the forced reconfiguration to restore votes
    for id, disk in acceptor_set.applicants().items():
        if id in now.wanted and now.members.get(id) != disk:
            return partial(with_member, now, document, id, disk)
    if acceptor_set.coordinator(now) != acceptor_set.me:
        return None  # one proposer is enough for the steps that every member can see
    if (now.newcomers or not now.sealing) and acceptor_set.all_follow(now.wanted):
        return partial(with_shares if now.newcomers else with_new_seal, now, document)
    if not _succeeded(now, acceptor_set):
        return None
    empty = next(filter(acceptor_set.empty, now.leaving), None)
    return None if empty is None else partial(without, now, document, empty)


def _succeeded(now: Revision, acceptor_set: AcceptorSet) -> bool:
    """Return whether a majority of the desired members have joined and run this revision.

    No member leaves before that. Otherwise a file with wrong server names could leave a single node
    as the only acceptor.
    """
    away = {*acceptor_set.behind(now.wanted), *(now.wanted.keys() - now.members.keys())}
    return 2 * len(away) < len(now.wanted)


class FenceWatch:
    """Decides when a fence (see `flip.consensus.fences`) can be lifted.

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
        self._unrenewable: dict[Fence, float] = {}  # since when the old leases cannot be renewed

    def expired(self, revision: Revision) -> list[Fence]:
        """Return the fences whose old leases have all run out."""
        now = self._now()
        self._unrenewable = {
            fence: self._unrenewable.get(fence, now)
            for fence in revision.fences
            if fence in self._unrenewable or not self._renewable(fence, revision)
        }
        return [one for one, since in self._unrenewable.items() if now >= since + kept(one.lease)]

    def _renewable(self, fence: Fence, revision: Revision) -> bool:
        """Return whether a majority of the old voters may still run an earlier revision."""
        voters = (id for id in fence.voters if id in revision.members)
        behind = [id for id in voters if not self._acceptor_set.has_applied(id, fence.since)]
        return len(behind) >= majority(len(fence.voters))

    async def released(self, revision: Revision) -> list[Fence]:
        """Return the fences whose resources every possible owner reports as released."""
        fences = [
            one for one in revision.fences if all(map(self._acceptor_set.present, one.owners))
        ]
        answers = await self._poll(sorted({id for fence in fences for id in fence.owners}))
        return [
            fence
            for fence in fences
            if all(id in answers and answers[id].released >= fence.since for id in fence.owners)
        ]
