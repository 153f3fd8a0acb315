"""Fences keep a resource exclusive while it moves to a different data point.

Leases are granted per system and data point, so a renamed, moved, regrouped or re-added resource
would get a second lease beside the old one. The revision that takes a resource out of an exclusive
data point therefore records a fence. Until a later revision lifts it, voters grant neither the
old data point nor any that has gained the resource. docs/internals/leases.md has the argument.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from flip.config.build import layout
from flip.config.resources import ResourceSlot, exclusive_slots
from flip.consensus.revision import Fence, Revision


def fences_after(before: Revision, now: Revision) -> tuple[Fence, ...]:
    """Return the fences of `now`, a revision that replaces the file of `before`."""
    old, new = (exclusive_slots(layout(one.file).systems) for one in (before, now))
    lost: dict[str, list[ResourceSlot]] = {}
    for one in sorted(old - new):
        lost.setdefault(one.system, []).append(one)
    fences = [*before.fences]
    if lost:
        servers, systems = layout(before.cluster_settings())
        remaining = {(one.system, one.datum) for one in new}
        for name in lost.keys() & systems.keys():
            fences.append(
                Fence(
                    since=now.number,
                    system=name,
                    lease=systems[name].lease,
                    voters=systems[name].voters,
                    # A node that no longer lists the system may not have released it yet.
                    owners=tuple(servers),
                    resources=tuple(one.resource for one in lost[name]),
                    blocked=_points(one for one in lost[name] if one[1:] in remaining),
                )
            )
    fences.sort(key=lambda fence: (fence.since, fence.system))
    return tuple(_blocking(fence, new - old) for fence in fences)


def _blocking(fence: Fence, gained: Iterable[ResourceSlot]) -> Fence:
    resources = {*fence.resources}
    blocked = _points(one for one in gained if one.resource in resources)
    return replace(fence, blocked=tuple(sorted({*fence.blocked, *blocked})))


def _points(slots: Iterable[ResourceSlot]) -> tuple[tuple[str, str], ...]:
    return tuple(sorted({(one.system, one.datum) for one in slots}))
