"""One change at a time: what must stay as it is while a change stops a fenced resource; pure.

The voters renew the lease of that resource for as long as the stop takes (E13 in
docs/internals/leases.md). A second change could make them reject the renewals, which resets a
healthy host, or could alter the votes that a barrier counts. So until the stop has ended, the
system's voters and resources do not change, and none of its voters is removed (E15).

Each such stop has a prolonged barrier in the committed revision. The rule thus depends on no
node's view of the stop, and two concurrent changes cannot both pass it.
"""

from __future__ import annotations

from collections.abc import Mapping, Set

from flip.cluster.consensus.revision import Barrier, Revision
from flip.config import System
from flip.config.build import layout
from flip.config.resources import ResourceSlot, slots


def obstructing(now: Revision, wanted: Revision, lost: Set[str]) -> list[Barrier]:
    """Return the barriers of `now` that must be lifted before `wanted` may follow it.

    :param lost: the members that are confirmed down, which may be removed at any time.
    """
    prolonged = [barrier for barrier in now.fences if barrier.prolonged]
    if not prolonged:
        return []
    before = layout(now.cluster_settings()).systems
    after = layout(wanted.cluster_settings()).systems
    unlisted = (now.wanted.keys() - wanted.wanted.keys()) & now.members.keys()
    departed = now.members.keys() - wanted.members.keys()
    removed = (unlisted | departed) - lost

    def is_changed(name: str) -> bool:
        has_other_voters = _voters(before, name) - lost != _voters(after, name) - lost
        return has_other_voters or _slots(before, name) != _slots(after, name)

    return [
        barrier
        for barrier in prolonged
        if removed.intersection(barrier.voters) or any(map(is_changed, _systems_of(barrier)))
    ]


def _systems_of(barrier: Barrier) -> set[str]:
    """Return the system that is stopping, and those to which its resources are moving."""
    return {barrier.system, *(name for name, _ in barrier.blocked)}


def _voters(systems: Mapping[str, System], name: str) -> set[str]:
    return set(systems[name].voters) if name in systems else set()


def _slots(systems: Mapping[str, System], name: str) -> set[ResourceSlot]:
    return set(slots(systems[name])) if name in systems else set()
