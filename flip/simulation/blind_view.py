"""The view of a failure detector that errs as badly as can be."""

from __future__ import annotations

from collections.abc import Mapping

from flip.reconciler.cluster_view import NO_RIVALS, Candidates, ClusterView, RivalClaims
from flip.wire.eligibility import EligibilityState


class BlindView(ClusterView):
    """By this view nobody else is there, and nobody else claims anything."""

    def candidates(self, system: str) -> Candidates:
        return Candidates(frozenset(self.standings(system)))

    def standings(self, system: str) -> Mapping[str, EligibilityState]:
        me = self._roster.me
        return {id: word for id, word in super().standings(system).items() if id == me}

    def rivals(self, system: str, datum: str) -> RivalClaims:
        return NO_RIVALS
