"""What this node may and must do with all data points of one system.

The flags are derived again in every pass. They are not stages: several can be true at once.

============  ==========================================  ================================
flag          true if this node                           effect
============  ==========================================  ================================
`has_quorum`  has quorum                                  it may announce again
`isolated`    has had no quorum for too long              a start loses its early VIPs
`ready`       has quorum, and has finished its sync       leftovers yield to an owner (R4)
`acting`      is ready, and knows its own health          it may acquire and release (R1)
`ending`      must stop the system; see below             it releases everything
`excluded`    must not serve, even without a next owner   the same
`releases`    must release due to the placement or R7     the same, but only while acting
`giving_way`  has no quorum, but is relayed               it hands over without acting
============  ==========================================  ================================

A node must stop a system if it is leaving, if it releases because it is isolated, if the system is
disabled, or if its stop needs a lease from voters that are exiting (E17).
"""

from __future__ import annotations

import enum

from flip.base.abbreviation import few
from flip.base.log import Logger
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.config import System
from flip.reconciler.candidacy.readiness import Readiness
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.outdated.whole_systems import SERVING
from flip.reconciler.per_system.placement import SystemPlacement

_log = Logger("flip.reconciler.per_system.system")  # JSON logs show this name as `module`


class GivingWay(enum.Enum):
    """What a node hands over although it has no quorum; see `flip.reconciler.relay_watch`."""

    NOTHING = "nothing"
    UNSERVED = "unserved"  # what it claims, but does not hold
    EVERYTHING = "everything"

    def covers(self, phase: Phase | None) -> bool:
        """Return whether that includes a claim in `phase`."""
        if self is GivingWay.UNSERVED:
            return phase is not Phase.HELD
        return self is GivingWay.EVERYTHING


class SystemGates:
    """The flags of the table above; all are false until the first `update`."""

    def __init__(
        self, cluster_view: ClusterView, placement: SystemPlacement, journal: Journal
    ) -> None:
        self.has_quorum = False
        self.isolated = False
        self.ready = False
        self.acting = False
        self.ending = False
        self.excluded = False
        self.releases = False
        self.giving_way = GivingWay.NOTHING
        self._cluster_view = cluster_view
        self._placement = placement
        self._journal = journal

    def update(
        self,
        system: System,
        readiness: Readiness,
        state: EligibilityState,
        giving_way: GivingWay = GivingWay.NOTHING,
    ) -> bool:
        """Derive the flags from the updated placement.

        :param state: this node's eligibility state for the system.
        :returns: whether every data point needs a new decision.
        """
        before = self._decision_inputs()
        self.giving_way = giving_way
        self._update_permission(system.name, readiness, state)
        self._update_releases(system.name, state)
        self._update_ending(system, readiness)
        return self._decision_inputs() != before

    def _decision_inputs(self) -> tuple[object, ...]:
        return self.ready, self.acting, self.ending, self.releases, self.excluded, self.giving_way

    def _update_permission(self, name: str, readiness: Readiness, state: EligibilityState) -> None:
        """Update whether this node may change anything (R1)."""
        # This node's health must be known, and reflected in the placement.
        health_known = state is not EligibilityState.UNKNOWN and not self._placement.without_me
        # An owner whose role check gets no answer goes on acting (R11).
        keeps_primary = self._cluster_view.keeps_unconfirmed(name)
        self.ready = readiness.open
        self.acting = self.ready and (health_known or keeps_primary)
        self.has_quorum = readiness.has_quorum
        self.isolated = readiness.isolated

    def _update_releases(self, name: str, state: EligibilityState) -> None:
        """Update whether this node must release the system without waiting for a next owner."""
        self.excluded = state is EligibilityState.EXCLUDED
        yields_to_caretaker = self._cluster_view.precedence.yields_system(name)
        all_owners_release = self._placement.candidates.releases
        self.releases = (all_owners_release or yields_to_caretaker) and not self.excluded

    def _update_ending(self, system: System, readiness: Readiness) -> None:
        """Update whether this node must stop the system, and report an unrequested cause."""
        isolated = readiness.isolated and system.on_isolation == "release"
        if isolated and not self.ending:
            text = f"{system.name}: this node is isolated (no quorum)"
            if self._serves(system.name):
                text += "; releasing all resources, unless quorum returns first"
                _log.warn("{text}", text=text)
            else:
                text += ", and serves nothing"
                _log.info("{text}", text=text)
            self._journal.note_event("isolated", text, EventDetails(system.name))
        is_requested = readiness.leaves(system.name) or system.disabled
        exiting_voters = self._cluster_view.needed_exiting_voters(system)
        if exiting_voters and not (self.ending or is_requested) and self._serves(system.name):
            _log.info(
                "{system}: stopping, because the shutdown of {voters} leaves no majority of the"
                " lease voters; it starts again when they have a majority",
                system=system.name,
                voters=few(exiting_voters),
            )
        self.ending = isolated or is_requested or bool(exiting_voters)

    def _serves(self, name: str) -> bool:
        # The journal records the cleanup of a starting node as taking, although it is a release.
        claims = self._cluster_view.own_claims(name)
        records = (held for held in self._journal.held() if held.system == name)
        return any(
            held.phase in SERVING and claims.get(held.datum) is not Phase.RELEASING
            for held in records
        )
