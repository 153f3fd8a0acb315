"""Finds the next owners that a releasing peer does not tell, because its file lacks them (R7)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from flip.membership.roster import Change
from flip.reconciler.cluster_view import ClusterView, Point, rank
from flip.reconciler.system import SystemReconciler


def uninformed_next_owners(
    change: Change,
    touched: Iterable[Point],
    systems: Mapping[str, SystemReconciler],
    cluster_view: ClusterView,
) -> frozenset[str]:
    """Return the next owners of what a peer with a lower-ranked configuration has released."""
    if change.record is None or not rank(change.record) < cluster_view.own_rank:
        return frozenset()
    claims = change.claims or {}
    owners = (
        systems[name].owners.get(datum)
        for name, datum in touched
        if name in systems and datum not in claims.get(name, {})
    )
    return frozenset(id for id in owners if id is not None)
