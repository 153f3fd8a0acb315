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


def rehome(
    data: Sequence[str],
    servers: Sequence[str],
    wishes: PlacementPreferences,
    old: Mapping[str, str],
) -> dict[str, str]:
    """Return the default owner of each data point, keeping the previous one where possible.

    :param wishes: the weights and preferences, excluding the previous default owners.
    :param old: the previous default owners; entries for removed servers are ignored.
    """
    dealt = {
        datum: server
        for server, share in shard(data, servers, frozenset(servers), wishes).items()
        for datum in share
    }
    if not old:
        return dealt
    known = frozenset(servers)
    free = [datum for datum in data if wishes.prefer.get(datum) not in known]
    quota = Counter(dealt[datum] for datum in free)
    homes, unassigned = dict(dealt), free
    for wanted in (old, dealt):  # if the previous owner has no room, try the computed one
        unassigned, waiting = [], unassigned
        for datum in waiting:
            home = wanted.get(datum)
            if home is not None and quota[home] > 0:
                homes[datum] = home
                quota[home] -= 1
            else:
                unassigned.append(datum)
    left = (server for server in servers for _ in range(quota[server]))
    homes.update(zip(unassigned, left, strict=True))
    return homes
