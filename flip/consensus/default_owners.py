"""The default owner of each data point, carried from one revision to the next."""

from __future__ import annotations

from collections.abc import Container, Mapping

from flip.allocation.default_owners import assign_default_owners
from flip.allocation.preferences import PlacementPreferences
from flip.config.build import Layout, layout
from flip.consensus.revision import Revision


def default_owners_after(before: Revision, now: Revision) -> dict[str, dict[str, str]]:
    """Return the default owners of each sharded system that differs from a fresh placement.

    Newcomers get no share yet, because nodes that have not heard of them consider them down.
    """
    owners, former, current = {}, layout(before.file), layout(now.file)
    for name, system in current.systems.items():
        if system.type != "shard" or name not in former.systems:
            continue
        if former.systems[name].type != "shard":
            continue
        if _is_reordered(former, current, name):
            continue
        old = before.homes.get(name) or _default_owners(former, before.members, name, {})
        found = _default_owners(current, now.members.keys() - {*now.newcomers}, name, old)
        if found != _default_owners(current, now.members, name, {}):
            owners[name] = found
    return owners


def _is_reordered(former: Layout, current: Layout, name: str) -> bool:
    """Return whether a new `order` rearranges the servers, which asks for a fresh placement."""
    old, new = (one.systems[name].placement_order(one.servers) for one in (former, current))
    common = {*old} & {*new}
    moved = [id for id in old if id in common] != [id for id in new if id in common]
    return moved and former.systems[name].order != current.systems[name].order


def _default_owners(
    cluster: Layout, members: Container[str], name: str, old: Mapping[str, str]
) -> dict[str, str]:
    system, servers = cluster.systems[name], cluster.servers
    weights = {id: servers[id].weight for id in system.placement_order(servers) if id in members}
    if not weights:
        return {}
    prefer = {id: one.prefer for id, one in system.special.items() if one.prefer in weights}
    preferences = PlacementPreferences(weights if len({*weights.values()}) > 1 else {}, prefer)
    return assign_default_owners(system.data, [*weights], preferences, old)
