"""Which machines of a connected quorum must serve a data point while configurations differ (R7)."""

from __future__ import annotations

from collections.abc import Collection

from flip.base.points import Point
from flip.cluster.leases.lease import majority
from flip.cluster.wire.eligibility import EligibilityState
from flip.config import Config
from flip.simulation.invariants.outdated import is_unchanged, rank_of, supersedes
from flip.simulation.machine import Machine


class QuorumSide:
    """The machines of a connected quorum, and which of them must serve a data point.

    :ivar newest: the highest-ranking configuration among them.
    :ivar outdated: the machines for which a different one runs a superseding configuration.
    """

    def __init__(self, machines: Collection[Machine]) -> None:
        self.machines = machines
        self.newest = max((machine.config for machine in machines), key=rank_of)
        # Files of equal rank can differ in what the digest omits, so each of these may count.
        self._on_newest_rank = [
            machine for machine in machines if rank_of(machine.config) == rank_of(self.newest)
        ]
        ranks = {rank_of(machine.config) for machine in machines}
        self.outdated = [
            machine
            for machine in machines
            if any(supersedes(rank, machine.config) for rank in ranks)
        ]

    def acquirers(self, point: Point) -> list[Machine]:
        """Return the up-to-date servers that can serve, or else the outdated ones that may."""
        name = point[0]
        # The states are ordered from best (FIT) to worst. Normally only FIT counts, but beside
        # outdated nodes so does any state better than FAILING, of which DRAINED is the last (R7).
        worst_able = EligibilityState.DRAINED if self.outdated else EligibilityState.FIT
        able = [
            machine
            for machine in self.machines
            if name in machine.config.me.systems
            and machine.eligibility_state(name) <= worst_able
            and not machine.leaving
        ]
        up_to_date = [machine for machine in able if machine not in self.outdated]
        chosen = up_to_date or [machine for machine in able if self._may_serve(machine, point)]
        return [machine for machine in chosen if machine.placement.connected(name)]

    def _may_serve(self, outdated: Machine, point: Point) -> bool:
        return all(
            is_unchanged(outdated.config, peer.config, point) for peer in self._on_newest_rank
        )

    def is_obstructed(self, machine: Machine, point: Point) -> bool:
        """Return whether different configurations excuse a machine from acquiring a data point."""
        name, datum = point
        return (
            datum in self.newest.systems[name].fenced  # a lease barrier, not the watchdog `fence`
            or self._lacks_a_server(machine, name)
            or self._awaits_absent_server(machine, name)
            or (machine.exclusive(name) and not self._has_voters(machine, point))
        )

    def _lacks_a_server(self, machine: Machine, name: str) -> bool:
        """Return whether the newest configuration gives a system a server unknown to a machine."""
        return any(id not in machine.config.servers for id in self.newest.servers_of(name))

    def _awaits_absent_server(self, machine: Machine, name: str) -> bool:
        """Return whether a node sees a server of a system as present that is not on this side."""
        absent = {*machine.config.servers_of(name)} - {peer.id for peer in self.machines}
        return any(machine.beliefs.state(id).present for id in absent)

    def _has_voters(self, claimant: Machine, point: Point) -> bool:
        """Return whether the connected voters that would grant the request are a majority."""
        granting = [
            voter for voter in self.machines if _grants(voter.config, claimant.config, point)
        ]
        return len(granting) >= majority(len(claimant.config.systems[point[0]].voters))


def _grants(voter: Config, claimant: Config, point: Point) -> bool:
    """Return whether a voter's configuration admits a claimant's request (E9)."""
    name, datum = point
    requested = claimant.systems[name]
    offered = voter.systems.get(name)
    if (
        offered is None
        or voter.id not in offered.voters
        or claimant.id not in voter.servers_of(name)
    ):
        return False
    is_open = datum in offered.points and datum not in offered.fenced
    return is_open and offered.voters == requested.voters and offered.lease >= requested.lease
