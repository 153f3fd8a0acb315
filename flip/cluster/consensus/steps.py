"""Chooses the next step from the committed revision towards the desired configuration.

`flip.cluster.consensus.service` asks for it periodically, and proposes it.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from flip.cluster.consensus import previous_key, stopping
from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.consensus.barriers import is_awaited
from flip.cluster.consensus.revision import (
    Revision,
)
from flip.cluster.consensus.successors import (
    after,
    with_member,
    with_new_seal,
    with_shares,
    without,
    without_previous_key,
)

Step = Callable[[], Revision]  # may be slow with many data points


def next_step(now: Revision, document: bytes, acceptor_set: AcceptorSet) -> Step | None:
    """Return the next step towards the desired configuration that this node should propose.

    The first of these that is due is taken. Each is committed before the next is considered.

        step                                                      proposed by
        record new disks, if lost ones have left no majority      any remaining acceptor
        add a server that has made contact, or record its disk    the node that it contacted
        give newcomers a share, or else encrypt with the new key  the coordinator
        revoke the previous key, if no server needs it            the coordinator
        remove a leaving member that is absent or holds nothing   the coordinator

    A server neither joins nor leaves if that would disturb the stop of a fenced resource (E15). A
    lease voter does not leave while it may be renewing a lease that a barrier awaits (E16).

    :param now: the predecessor.
    :param document: the encoding of `now`.
    :returns: None if there is no such step.
    """
    if acceptor_set.restores_votes(now):  # a forced reconfiguration, which only needs committing
        return partial(after, now, document) if acceptor_set.is_deciding() else None
    # Only the node that an applicant has contacted knows its storage, so any node proposes a join.
    for id, disk in acceptor_set.applicants().items():
        is_unrecorded = id in now.wanted and now.members.get(id) != disk
        if is_unrecorded and _may_have_members(now, now.members | {id: disk}, acceptor_set):
            return partial(with_member, now, document, id, disk)
    if acceptor_set.coordinator(now) != acceptor_set.me:
        return None  # one proposer is enough for the steps that every member can see
    awaits_all_nodes = now.newcomers or not now.sealing  # to know a new member, or a new key
    if awaits_all_nodes and acceptor_set.all_follow(now.wanted):
        return partial(with_shares if now.newcomers else with_new_seal, now, document)
    if previous_key.is_revocable(now, acceptor_set):
        return partial(without_previous_key, now, document)
    return _removal(now, document, acceptor_set)


def _removal(now: Revision, document: bytes, acceptor_set: AcceptorSet) -> Step | None:
    """Return the step that removes a leaving member, if one may leave."""
    if not _members_may_leave(now, acceptor_set):
        return None
    for id in filter(acceptor_set.empty, now.leaving):
        if is_awaited(id, now, acceptor_set):
            continue
        others = {member: disk for member, disk in now.members.items() if member != id}
        if _may_have_members(now, others, acceptor_set):
            return partial(without, now, document, id)
    return None


def _may_have_members(now: Revision, members: dict[str, str], acceptor_set: AcceptorSet) -> bool:
    """Return whether no stop of a fenced resource prevents a step to these members."""
    leaving = {id: server for id, server in now.leaving.items() if id in members}
    outline = replace(now, members=members, leaving=leaving)  # quicker than the whole step
    return not stopping.obstructing(now, outline, acceptor_set.confirmed_down)


def _members_may_leave(now: Revision, acceptor_set: AcceptorSet) -> bool:
    """Return whether a majority of the desired members have joined and run this revision.

    No member leaves before that. Otherwise a file with wrong server names could leave a single node
    as the only acceptor.
    """
    away = {*acceptor_set.behind(now.wanted), *(now.wanted.keys() - now.members.keys())}
    return 2 * len(away) < len(now.wanted)
