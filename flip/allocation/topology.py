"""The placement policies (topologies) that distribute a system's data points among servers.

A topology takes the data points in configuration order, the system's servers in priority order and
the set of eligible servers, and returns the data points that each server should hold. It is a pure
function, with no clock, randomness or state, so nodes with the same membership view agree. To add a
topology, write the function and register it in `TOPOLOGIES`.

In `shard`, the servers form a ring. A `position` or `place` is the index of a server in it, and an
`item` that of a data point.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from flip.allocation.preferences import NO_PREFERENCES, PlacementPreferences, walk, weighted_shard

Placement = dict[str, list[str]]


def assign_default_owners(
    data: Sequence[str],
    servers: Sequence[str],
    preferences: PlacementPreferences,
    old: Mapping[str, str],
) -> dict[str, str]:
    """Return the default owner of each data point, keeping the previous one where possible.

    Round-robin assignment alone would move most data points when a server is added or a data point
    is inserted. The result has the same shares, with the minimum number of moves.

    :param preferences: the weights and preferences, excluding the previous default owners.
    :param old: the previous default owners; entries for removed servers are ignored.
    """
    dealt = {
        datum: server
        for server, share in shard(data, servers, frozenset(servers), preferences).items()
        for datum in share
    }
    if not old:
        return dealt
    listed = frozenset(servers)
    without_preference = [datum for datum in data if preferences.prefer.get(datum) not in listed]
    quota = Counter(dealt[datum] for datum in without_preference)
    owners = dict(dealt)
    unassigned = without_preference
    for wanted in (old, dealt):  # if the previous owner has no room, try the computed one
        waiting = unassigned
        unassigned = []
        for datum in waiting:
            owner = wanted.get(datum)
            if owner is not None and quota[owner] > 0:
                owners[datum] = owner
                quota[owner] -= 1
            else:
                unassigned.append(datum)
    openings = (server for server in servers for _ in range(quota[server]))
    owners.update(zip(unassigned, openings, strict=True))
    return owners


class PlacementFunction(Protocol):
    """The signature of a topology's placement function."""

    def __call__(
        self,
        data: Sequence[str],
        servers: Sequence[str],
        eligible: Collection[str],
        preferences: PlacementPreferences = ...,
    ) -> Placement: ...


@dataclass(frozen=True)
class Topology:
    """The placement policy selected by a system's ``type``.

    :ivar place: the placement function. Its result includes every server, even with no data
        points.
    :ivar single_owner: whether a data point is assigned to at most one server at a time.
    """

    name: str
    place: PlacementFunction
    single_owner: bool


def shard(
    data: Sequence[str],
    servers: Sequence[str],
    eligible: Collection[str],
    preferences: PlacementPreferences = NO_PREFERENCES,
) -> Placement:
    """Distribute data points evenly, keeping each on its default owner while that is eligible.

    Data points are assigned round robin to all servers, which determines their default owners. An
    eligible server's fair share is what round robin over only the eligible servers would give it.
    The data points of an ineligible server are spread around the ring of servers: the first starts
    at the next server, the second at the one after that, and so on. Each then moves forward until
    it reaches a server that is below its fair share. If several compete for a slot, the one that
    has travelled the shortest distance wins.

    Shares differ by at most one, and the first servers get the larger shares. Each server's list
    has its own data points first, then those it took over, both in configuration order. O(data +
    servers).

    With `preferences`, a preferred server is the default owner, and shares follow the weights.
    """
    if preferences:
        return weighted_shard(data, servers, eligible, preferences)
    ring = len(servers)
    live = [place for place, server in enumerate(servers) if server in eligible]
    if not live:
        return {server: [] for server in servers}
    placement = {server: list(data[place::ring]) for place, server in enumerate(servers)}
    if len(live) < ring:
        dead = [place for place, server in enumerate(servers) if server not in eligible]
        waiting = _displaced(len(data), ring, dead)
        taken = walk(waiting, _room(len(data), ring, live))
        for place in dead:
            placement[servers[place]] = []
        for place in live:
            placement[servers[place]] += [data[item] for item in sorted(taken[place])]
    return placement


def _room(count: int, ring: int, live: Sequence[int]) -> list[int]:
    """Return each ring position's spare capacity: its fair share minus its own items."""
    room = [0] * ring
    for rank, place in enumerate(live):
        room[place] = _dealt(count, rank, len(live)) - _dealt(count, place, ring)
    return room


def _dealt(count: int, place: int, positions: int) -> int:
    """Return how many of `count` items round robin gives to one of several positions."""
    return (count - place + positions - 1) // positions


def _displaced(count: int, ring: int, dead: Sequence[int]) -> list[list[int]]:
    """Return the displaced items that start at each ring position, in configuration order."""
    waiting: list[list[int]] = [[] for _ in range(ring)]
    for row, first in enumerate(range(0, count, ring)):
        step = 1 + row % (ring - 1)  # each row starts one further, but never at its own owner
        for owner in dead:
            if first + owner < count:
                waiting[(owner + step) % ring].append(first + owner)
    return waiting


def failover(
    data: Sequence[str],
    servers: Sequence[str],
    eligible: Collection[str],
    preferences: PlacementPreferences = NO_PREFERENCES,
) -> Placement:
    """Assign all data points to the first eligible server."""
    first = next((server for server in servers if server in eligible), None)
    return {server: list(data) if server == first else [] for server in servers}


def replicate(
    data: Sequence[str],
    servers: Sequence[str],
    eligible: Collection[str],
    preferences: PlacementPreferences = NO_PREFERENCES,
) -> Placement:
    """Assign all data points to every eligible server."""
    return {server: list(data) if server in eligible else [] for server in servers}


# Indexed by canonical type name; `flip.config.declarations.TYPES` resolves the aliases.
TOPOLOGIES: Mapping[str, Topology] = {
    topology.name: topology
    for topology in (
        Topology("shard", shard, single_owner=True),
        Topology("failover", failover, single_owner=True),
        Topology("replicate", replicate, single_owner=False),
    )
}
