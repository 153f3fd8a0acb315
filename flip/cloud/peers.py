"""What the peers' records and answers say about the addresses in a cloud."""

from __future__ import annotations

import math
from itertools import takewhile

from flip.base.points import Point
from flip.cluster.leases.lease import majority
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause, exclusion_cause
from flip.cluster.wire.impairments import fails_cloud, reported
from flip.reconciler.cluster.cluster_view import ClusterView


class CloudPeers:
    """Reads the cluster's state, and changes none of it."""

    def __init__(self, membership: Membership, view: ClusterView) -> None:
        self._membership = membership
        self._view = view

    def holders(self, point: Point) -> list[str]:
        """Return the present peers that hold a data point."""
        claims = self._view.present_claimants(*point)
        return [id for id, phase in claims.items() if phase is Phase.HELD]

    def servers(self, point: Point) -> set[str]:
        """Return those of the `holders` to which the cloud routes it, as far as they know."""
        roster = self._membership.roster
        return {
            id
            for id in self.holders(point)
            if point not in reported(roster[id].record, points=[point]).defects.without_route
        }

    def report_diversion(self, point: Point) -> bool:
        """Return whether a present peer has found that the cloud routes a data point to it."""
        roster = self._membership.roster
        records = (roster[id].record for id in roster.others if roster.present(id))
        return any(point in reported(record, points=[point]).defects.diverted for record in records)

    def is_absent(self, id: str) -> bool:
        """Return whether a server is down, has left, or has not been heard from."""
        roster = self._membership.roster
        return id in roster and (not roster.present(id) or roster[id].claims is None)

    def absent_holders(self, point: Point) -> set[str]:
        """Return the absent peers that held a data point when they were last heard from."""
        system, datum = point
        roster = self._membership.roster
        claims = {id: roster[id].claims or {} for id in roster.others if not roster.present(id)}
        return {id for id in claims if claims[id].get(system, {}).get(datum) is Phase.HELD}

    def undecided_predecessors(self, system: str) -> set[str]:
        """Return the present peers that placement prefers, and that await a first result."""
        roster = self._membership.roster
        servers = self._membership.config.servers_of(system)
        return {
            id
            for id in takewhile(lambda id: id != roster.me, servers)
            if roster.present(id)
            and (record := roster[id].record)
            and exclusion_cause(record, system) is ExclusionCause.UNCHECKED
        }

    def best_state(self, system: str, *, holds: bool) -> EligibilityState:
        """Return the best eligibility among the peers that have not failed to use the API.

        One that has failed still counts while it precedes this node and is undecided. Otherwise all
        would become eligible at the same moment, and each would take itself for the only one.
        So does one that holds the system while this node does not, because its VIPs may work.
        """
        roster = self._membership.roster
        states = self._view.eligibility_states(system)
        counted = self.undecided_predecessors(system)
        if not holds:
            data = self._membership.config.systems[system].data
            counted.update(id for datum in data for id in self.holders((system, datum)))
        able = [
            state
            for id, state in states.items()
            if id != roster.me and (id in counted or not fails_cloud(roster[id].record))
        ]
        can_serve = [state for state in able if state <= EligibilityState.DRAINED]
        if not can_serve and EligibilityState.UNKNOWN in able:
            return EligibilityState.UNKNOWN
        return min(able, default=EligibilityState.EXCLUDED)

    def failing(self) -> set[str]:
        """Return the present peers that cannot use the API."""
        roster = self._membership.roster
        return {id for id in roster.others if roster.present(id) and fails_cloud(roster[id].record)}

    def has_majority(self, since: float) -> bool:
        """Return whether a majority is known not to serve elsewhere; if not, probe the others.

        A witness does not count, because it answers both sides of a partition. A peer counts if it
        has answered since a given time, has stopped, or was confirmed down.
        """
        membership = self._membership
        roster = membership.roster
        answers = membership.quorum_tracker.last_any_ack
        doubtful = [
            id
            for id in roster.others
            if answers.get(id, -math.inf) < since
            and id not in roster.left
            and id not in roster.confirmed
        ]
        total = len(membership.config.servers)
        if total - len(doubtful) >= majority(total):
            return True
        membership.detector.probe_soon(filter(roster.present, doubtful))
        return False
