"""Which node goes on when several claim a data point at the same time (R2).

The node whose configuration ranks higher wins (`flip.reconciler.outdated.config_ranks`). Among
equal ranks, the earlier server of the system wins. This node never wins over a peer whose rank it
does not know.
"""

from __future__ import annotations

from collections.abc import Callable

from flip.cluster.membership.member import Change
from flip.cluster.membership.roster import Roster
from flip.reconciler.outdated.config_ranks import ConfigRanks, rank_if_known


class TieBreak:
    """Finds and caches the peers that lose a tie against this node.

    :param servers: returns the servers of a system, in the order of the configuration.
    """

    def __init__(
        self, roster: Roster, ranks: ConfigRanks, servers: Callable[[str], tuple[str, ...]]
    ) -> None:
        self._roster = roster
        self._ranks = ranks
        self._servers = servers
        self._losers: dict[str, frozenset[str]] = {}  # by system

    def clear_cache(self) -> None:
        """Discard the results, because the configuration has changed."""
        self._losers.clear()

    def learn(self, change: Change) -> None:
        """Discard the results if a peer's rank has changed."""
        if rank_if_known(change.record) != rank_if_known(change.record_before):
            self._losers.clear()

    def losers(self, system: str) -> frozenset[str]:
        """Return the peers of a lower rank, and those of the same rank that are later servers."""
        if system not in self._losers:
            self._losers[system] = self._find_losers(system)
        return self._losers[system]

    def _find_losers(self, system: str) -> frozenset[str]:
        servers = self._servers(system)
        me = self._roster.me
        later_servers = servers[servers.index(me) :] if me in servers else ()
        own_rank = self._ranks.own
        losers = set()
        for id in self._roster.others:
            peer_rank = self._ranks.of(id)
            if peer_rank is None:
                continue
            if peer_rank < own_rank or (peer_rank == own_rank and id in later_servers):
                losers.add(id)
        return frozenset(losers)
