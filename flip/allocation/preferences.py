"""Sharded placement with server weights and preferred servers.

This generalizes `flip.allocation.topology.shard`, and gives the same result when there are no
weights or preferences.

The ring, positions and items are those of `flip.allocation.topology`.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from heapq import heapify, heapreplace

from flip.config import Config


def walk(waiting: list[list[int]], room: list[int]) -> list[list[int]]:
    """Return the items that each ring position takes.

    Walk around the ring twice with a stack: push the items that wait at a position, then pop as
    many as the position has room for. This is equivalent to moving every item forward until it
    finds room, nearest first, because the top item has travelled the shortest distance.

    :param waiting: the items that start at each position, in configuration order.
    :param room: the number of items that each position can take.
    """
    taken: list[list[int]] = [[] for _ in waiting]
    stack: list[int] = []
    for lap in range(2):
        for place, items in enumerate(waiting):
            if lap == 0:
                stack += reversed(items)
            count = min(room[place] - len(taken[place]), len(stack))
            if count:
                taken[place] += stack[-count:]
                del stack[-count:]
    return taken


@dataclass(frozen=True, slots=True)
class PlacementPreferences:
    """The weights and preferences of a system; false if there are none.

    :ivar weights: the positive integer weight of each server; empty if all are equal.
    :ivar prefer: the default owner of each data point that has a fixed one.
    """

    weights: Mapping[str, int] = field(default_factory=dict)
    prefer: Mapping[str, str] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.weights or self.prefer)


NO_PREFERENCES = PlacementPreferences()


def preferences_of(config: Config, system: str) -> PlacementPreferences:
    """Return the placement preferences that a configuration defines for a system."""
    weights = {id: config.servers[id].weight for id in config.servers_of(system)}
    settings = config.systems[system]
    points = settings.special.values()
    prefer = {point.id: point.prefer for point in points if point.prefer is not None}
    weights_differ = len(set(weights.values())) > 1
    return PlacementPreferences(weights if weights_differ else {}, {**settings.homes, **prefer})


def weighted_shard(
    data: Sequence[str],
    servers: Sequence[str],
    eligible: Collection[str],
    preferences: PlacementPreferences,
) -> dict[str, list[str]]:
    """Place data points by weight and preference; see `flip.allocation.topology.shard`.

    A data point's preferred server is its default owner, if that is in `servers`. Each remaining
    data point goes to the server with the lowest load relative to its weight. O(data log servers).
    """
    ring = len(servers)
    weights = [preferences.weights.get(server, 1) for server in servers]
    live = [place for place, server in enumerate(servers) if server in eligible]
    if not live:
        return {server: [] for server in servers}
    owners, load = _default_owners(data, servers, weights, preferences.prefer)
    placement: dict[str, list[str]] = {server: [] for server in servers}
    if len(live) == ring:
        shares = [*placement.values()]
        for datum, owner in zip(data, owners, strict=True):
            shares[owner].append(datum)
        return placement
    is_live = [server in eligible for server in servers]
    waiting = _displaced(owners, is_live)
    extra = Counter(_deal(sum(map(len, waiting)), load, weights, live))
    taken = walk(waiting, [extra[place] for place in range(ring)])
    for datum, owner in zip(data, owners, strict=True):
        if is_live[owner]:
            placement[servers[owner]].append(datum)
    for server, items in zip(servers, taken, strict=True):
        placement[server] += [data[item] for item in sorted(items)]
    return placement


def _displaced(owners: Sequence[int], is_live: Sequence[bool]) -> list[list[int]]:
    """Return the items of ineligible servers, by the position at which each starts its walk.

    A server's first item starts at the next position, its second one further, and so on.
    """
    ring = len(is_live)
    waiting: list[list[int]] = [[] for _ in range(ring)]
    spread = [0] * ring  # by owner, the number of its items so far
    for item, owner in enumerate(owners):
        if not is_live[owner]:
            distance = 1 + spread[owner] % (ring - 1)
            waiting[(owner + distance) % ring].append(item)
            spread[owner] += 1
    return waiting


def _default_owners(
    data: Sequence[str],
    servers: Sequence[str],
    weights: Sequence[int],
    prefer: Mapping[str, str],
) -> tuple[list[int], list[int]]:
    """Return each data point's default owner as a ring position, and each position's load."""
    ring = range(len(servers))
    places: dict[str | None, int] = dict(zip(servers, ring, strict=True))
    preferred = [*map(places.get, map(prefer.get, data))]
    preferred_counts = Counter(preferred)
    load = [preferred_counts[place] for place in ring]
    dealt = _deal(preferred.count(None), load, weights, ring)
    owners = [next(dealt) if place is None else place for place in preferred]
    counts = Counter(owners)
    return owners, [counts[place] for place in ring]


def _deal(
    count: int, load: Sequence[int], weights: Sequence[int], candidates: Sequence[int]
) -> Iterator[int]:
    """Yield the positions for the next `count` items, by lowest (load + 1/2) / weight.

    This is the Sainte-Laguë method; ties go to the first position. With equal weights and no
    initial load, it is plain round robin.

    :param load: the number of items that each position already has.
    :param candidates: the positions that can receive items.
    """
    # Scale the quotients to integers, because fractions would be slow.
    scale = 2 * math.lcm(*(weights[place] for place in candidates))
    steps = {place: scale // weights[place] for place in candidates}
    heap = [(load[place] * steps[place] + steps[place] // 2, place) for place in candidates]
    heapify(heap)
    for _ in range(count):
        quotient, place = heap[0]
        yield place
        heapreplace(heap, (quotient + steps[place], place))
