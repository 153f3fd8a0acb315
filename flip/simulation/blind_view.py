"""The cluster view of a worst-case failure detector.

The `mistrust` fault (`faults.detector`) installs it in a running node, which then acts as if it
were the only server.
"""

from __future__ import annotations

from collections.abc import Mapping

from flip.cluster.candidates import Candidates
from flip.cluster.wire.eligibility import EligibilityState
from flip.reconciler.cluster.cluster_view import NO_RIVALS, ClusterView, RivalClaims


class BlindView(ClusterView):
    """A cluster view that ignores all peers and their claims."""

    def candidates(self, system: str) -> Candidates:
        return Candidates(frozenset(self.eligibility_states(system)))

    def eligibility_states(self, system: str) -> Mapping[str, EligibilityState]:
        me = self._roster.me
        return {id: state for id, state in super().eligibility_states(system).items() if id == me}

    def rivals(self, system: str, datum: str) -> RivalClaims:
        return NO_RIVALS
