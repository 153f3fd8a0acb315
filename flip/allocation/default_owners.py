"""Stable default owners across changes to the lists of servers and data points.

Round-robin assignment alone would move most data points when a server is added or a data point is
inserted. If the cluster has a map of default owners, the next map is derived from it, with the same
shares and the minimum number of moves.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from flip.allocation.preferences import PlacementPreferences
from flip.allocation.topology import shard


def assign_default_owners(
    data: Sequence[str],
    servers: Sequence[str],
    preferences: PlacementPreferences,
    old: Mapping[str, str],
) -> dict[str, str]:
    """Return the default owner of each data point, keeping the previous one where possible.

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
    known = frozenset(servers)
    free = [datum for datum in data if preferences.prefer.get(datum) not in known]
    quota = Counter(dealt[datum] for datum in free)
    owners, unassigned = dict(dealt), free
    for wanted in (old, dealt):  # if the previous owner has no room, try the computed one
        unassigned, waiting = [], unassigned
        for datum in waiting:
            owner = wanted.get(datum)
            if owner is not None and quota[owner] > 0:
                owners[datum] = owner
                quota[owner] -= 1
            else:
                unassigned.append(datum)
    left = (server for server in servers for _ in range(quota[server]))
    owners.update(zip(unassigned, left, strict=True))
    return owners
