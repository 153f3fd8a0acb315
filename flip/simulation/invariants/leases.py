"""What the holder of an exclusive system's data point owes to its users: it stays."""

from __future__ import annotations

from flip.programs.runner import HookCall
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.placement import Point
from flip.simulation.reactor import WORK
from flip.simulation.world import World


class LeaseStability(Invariant):
    """Nobody lets go because a lease ends while nothing disturbs its renewal (E8).

    Undisturbed is a holder when for a whole lease nothing has been broken or made whole
    anywhere, all have gone by one configuration (two lists of voters grant one another
    nothing), no packet may be lost or late, and neither its machine nor a voter's is slow:
    behind what waits there, an answer may come too late. What happened before that has had
    its effect: who reaches no quorum of voters, or only voters that are silent (E4), lets go
    within a lease. A safe system that takes and lets go in turn would be of no use. A
    `down` that is tried again lets go of nothing new.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._failed: set[tuple[str, Point]] = set()  # whose last `down` did, by machine

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Remember what is tried again."""
        key = machine.id, (call.system, call.datum)
        if call.event == "down" and not good:
            self._failed.add(key)
        else:
            self._failed.discard(key)

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Ask why it lets go."""
        if call.event != "down" or machine.node is None:
            return
        if (machine.id, (call.system, call.datum)) in self._failed:
            return
        right = machine.node.parts.grants.rights.get(call.system)
        if right is None or not right.lapsed(call.datum):
            return
        if not (self.truth.configs.alike and machine.exclusive(call.system)):
            return
        calm, system = self.truth.calm, self.truth.configs.systems[call.system]
        involved = (machine, *(self.world.machines[voter] for voter in system.voters))
        quick = all(one.slowness <= WORK for one in involved)
        if calm > system.lease and not self.truth.lossy and quick:
            raise self.violated(
                f"{machine.id} lets go of {call.datum} because it was not granted in time,"
                f" and nothing has happened for {calm:.3f} s"
            )
