"""The invariant that an undisturbed owner in an exclusive system keeps its lease."""

from __future__ import annotations

from flip.programs.runner import HookCall
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.placement import Point
from flip.simulation.reactor import WORK
from flip.simulation.world import World


class LeaseStability(Invariant):
    """A lease does not expire while nothing disturbs its renewal (E8).

    A system that kept acquiring and releasing would be safe but useless. An owner is undisturbed if
    no fault has started or ended anywhere and no node has switched configuration for a whole lease,
    no packet can be lost or late, and neither its machine nor a voter's is slow (queued calls could
    delay a response too long).

    Earlier faults and changes have taken effect by then: an owner that reaches no quorum of voters,
    or only voters in hold-down (E4) or with a different voter list, releases within one lease. A
    retry of `down` is not a new release.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._failed: set[tuple[str, Point]] = set()  # (machine, point) whose last `down` failed

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Record whether the next `down` will be a retry."""
        key = machine.id, (call.system, call.datum)
        if call.event == "down" and not good:
            self._failed.add(key)
        else:
            self._failed.discard(key)

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that a release is not caused by an unexplained lease expiry."""
        if call.event != "down" or machine.node is None:
            return
        if (machine.id, (call.system, call.datum)) in self._failed:
            return
        if not machine.beliefs.lease_expired((call.system, call.datum)):
            return
        if not machine.exclusive(call.system):
            return
        calm, system = self.truth.calm, machine.config.systems[call.system]
        machines = self.world.machines.values()
        involved = (one for one in machines if one is machine or one.id in system.voters)
        quick = all(one.slowness <= WORK for one in involved)
        if calm > system.lease and not self.truth.lossy and quick:
            raise self.violated(
                f"{machine.id} releases {call.datum} because its lease was not renewed in time,"
                f" although nothing has changed for {calm:.3f} s"
            )
