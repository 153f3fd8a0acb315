"""The availability of exclusive systems in a partial partition, which `Served` does not check."""

from __future__ import annotations

from flip.cluster.leases.lease import kept, majority
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause, exclusion_cause
from flip.config.values import System
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.oracles.former_leases import FormerLeases


class GivesWay(Invariant):
    """A node that cannot reach a majority of the voters keeps no claim from a neighbour that can.

    Both must be ready, and the neighbour eligible. The time allowed is two leases, one to notice
    and one to wait, plus `GroundTruth.settling`. Nothing is checked while packets are lost,
    configurations differ, or a machine is slow or considers all its peers dead.

    Within the same time, a ready node that reaches a majority again must stop giving way.
    """

    def __init__(self, world: World, truth: GroundTruth, former_leases: FormerLeases) -> None:
        super().__init__(world, truth)
        self._former_leases = former_leases
        self._since: dict[tuple[str, str, int], float] = {}  # by machine, system and epoch
        self._next = 0.0

    def stepped(self, now: float) -> None:
        """Check all claimants periodically."""
        if now < self._next:
            return
        self._next = now + PACE
        before = self._since
        self._since = {}
        if not any(system.exclusive for system in self.world.base.systems.values()):
            return
        for machine in self.truth.running():
            for name in machine.config.me.systems:
                system = machine.config.systems[name]
                problem = self._problem(machine, system) if system.exclusive else None
                if problem is None or self.truth.is_disturbed(name):
                    continue
                key = machine.id, name, self.truth.epoch
                since = self._since[key] = before.get(key, now)
                lease = kept(self._former_leases.lease(system))
                if now - since > 2 * lease + self.truth.settling:
                    raise self.violated(
                        f"{machine.id} has {problem} {name} for {now - since:.3f} s"
                    )

    def _problem(self, machine: Machine, system: System) -> str | None:
        if has_given_way(machine, system.name):
            could_return = _is_ready(machine) and self._has_voters(machine, system)
            return "needlessly avoided" if could_return else None
        return "blocked" if not self.world.network.whole and self._blocks(machine, system) else None

    def _blocks(self, machine: Machine, system: System) -> bool:
        neighbours = self._neighbours(machine)
        needed = majority(len(system.voters))
        if sum(peer.id in system.voters for peer in neighbours) >= needed:
            return False
        wants = any(machine.beliefs.wants((system.name, datum)) for datum in system.data)
        if not (wants and _is_ready(machine)):
            return False
        return any(self._could_serve(peer, system) for peer in neighbours)

    def _could_serve(self, machine: Machine, system: System) -> bool:
        is_server = system.name in machine.config.me.systems and not machine.leaving
        is_fit = machine.eligibility_state(system.name) is EligibilityState.FIT
        if system.role_check or not (is_server and is_fit and _is_ready(machine)):
            return False  # with a role check, R11 chooses the owner
        return self._has_voters(machine, system)

    def _has_voters(self, machine: Machine, system: System) -> bool:
        voters = (peer for peer in self._neighbours(machine) if peer.id in system.voters)
        granting = sum(
            voter.beliefs.can_grant
            and voter.disk.working
            and machine.beliefs.state(voter.id).present
            for voter in voters
        )
        return granting >= majority(len(system.voters))

    def _neighbours(self, machine: Machine) -> list[Machine]:
        return [self.world[id] for id in self.truth.ids(self.truth.neighbours(machine.id))]


def has_given_way(machine: Machine, name: str) -> bool:
    """Return whether a running node advertises that the voters of a system do not answer it."""
    is_excluded = machine.eligibility_state(name) is EligibilityState.EXCLUDED
    return is_excluded and exclusion_cause(machine.beliefs.record, name) is ExclusionCause.NO_VOTERS


def _is_ready(machine: Machine) -> bool:
    return machine.running_node.parts.membership.ready
