"""Homes that stay where they are while data points and servers come and go.

The deal alone would give most data points another home when a server is added, or a data point
in front of others. Where the cluster keeps a map of homes, the next one follows from it: shares
are as fair as ever, and no more moves than that takes.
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
    """The home of each data point.

    :param wishes: without the homes.
    :param old: the homes until now; those of servers that are none any more do not count.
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
    homes, homeless = dict(dealt), free
    for wanted in (old, dealt):  # who cannot stay has the home of the deal, if that is free
        homeless, waiting = [], homeless
        for datum in waiting:
            home = wanted.get(datum)
            if home is not None and quota[home] > 0:
                homes[datum] = home
                quota[home] -= 1
            else:
                homeless.append(datum)
    left = (server for server in servers for _ in range(quota[server]))
    homes.update(zip(homeless, left, strict=True))
    return homes
