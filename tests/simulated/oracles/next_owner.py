"""The invariant for the target of a handover."""

from __future__ import annotations

from flip.cluster.membership.detector import rotation
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Status
from flip.process.programs.call import HookCall
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.oracles.detection import detection_bound


class LiveNextOwner(Invariant):
    """A node never hands a data point over to a dead peer.

    If a node that has quorum and is not leaving starts `down` for a single-owner data point because
    its placement selects a peer, that peer must already serve the data point, be running, or have
    been running within the last `detection_bound` plus one rotation. A claim by a node that has
    been dead for longer does not justify a release either.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._ended: dict[str, float] = {}  # since when each daemon has been dead or frozen

    def process_changed(self, machine: Machine) -> None:
        """Record when each machine stopped running."""
        if machine.running:
            self._ended.pop(machine.id, None)
        else:
            self._ended.setdefault(machine.id, self.world.now)

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that the next owner of a released data point is alive."""
        point = call.system, call.datum
        if call.event != "down" or point not in machine.resources.served:
            return
        if not self.truth.single(point, machine) or machine.node is None or machine.leaving:
            return
        beliefs = machine.beliefs
        if not beliefs.has_quorum or not beliefs.is_handing_over(point):
            return  # a release without quorum is not a handover
        next_owner = beliefs.next_owner(point)
        if next_owner in (None, machine.id) or next_owner not in self.world.machines:
            return
        slowest = self.truth.configs.slowest
        bound = detection_bound(slowest, beliefs.probe_multiplier) + rotation(slowest)
        if self._dead_for(next_owner) > bound and not self._yields(machine, call, bound):
            raise self.violated(
                f"{machine.id} releases {call.datum} to {next_owner}, which has been dead for"
                f" {self._dead_for(next_owner):.3f} s"
            )

    def _dead_for(self, id: str) -> float:
        """Return the seconds since a machine stopped running; 0 if it is running."""
        return self.world.now - self._ended.get(id, self.world.now)

    def _yields(self, machine: Machine, call: HookCall, bound: float) -> bool:
        """Return whether the node is leaving, ineligible, or yielding to a live peer's claim.

        :param bound: the seconds for which a dead peer may still be taken for a live one.
        """
        claims = machine.beliefs.rival_claims((call.system, call.datum))
        record = machine.beliefs.record
        claimants = (id for id, phase in claims.items() if phase is not Phase.UNSURE)
        if any(self._dead_for(id) <= bound for id in claimants):
            return True
        return record.status == Status.LEAVING or call.system in record.ineligible
