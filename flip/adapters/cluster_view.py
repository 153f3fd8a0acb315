"""The released members of `ClusterView` that are now those of its `ConfigRanks`.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.outdated.config_ranks import Rank


def rank_of(self: ClusterView, id: str) -> Rank | None:
    """Return the rank of a node's configuration, or None if it is unknown."""
    return self.ranks.of(id)


def differing(self: ClusterView) -> list[str]:
    """Return the present nodes that run a different configuration."""
    return self.ranks.differing()


def behind(self: ClusterView) -> frozenset[str]:
    """Return the present peers whose configuration ranks below this node's."""
    return self.ranks.behind()


def planning(self: ClusterView) -> bool:
    """Return whether no present peer's configuration outranks this node's."""
    return self.ranks.planning()


own_rank = property(lambda self: self.ranks.own)
divided = property(
    lambda self: self.ranks.mismatch_persists,
    lambda self, to: setattr(self.ranks, "mismatch_persists", to),
)
