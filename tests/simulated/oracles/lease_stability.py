"""The invariant for the renewal of the leases of exclusive systems."""

from __future__ import annotations

from flip.base.points import Point
from flip.process.programs.call import HookCall
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.reactor import WORK
from flip.simulation.world import World
from tests.simulated.oracles.former_leases import FormerLeases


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

    def __init__(self, world: World, truth: GroundTruth, former_leases: FormerLeases) -> None:
        super().__init__(world, truth)
        self._former_leases = former_leases
        self._failed: set[tuple[str, Point]] = set()  # (machine, point) whose release has failed

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Record whether the next `down` will be a retry."""
        key = machine.id, (call.system, call.datum)
        if call.event == "down" and not good:
            self._failed.add(key)
        elif call.event == "alive":  # a retry can follow the success of a step, or of the guard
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
        calm = self.truth.calm
        system = machine.config.systems[call.system]
        machines = self.world.machines.values()
        involved = (host for host in machines if host is machine or host.id in system.voters)
        quick = all(
            host.processes.slowness <= WORK for host in involved
        )  # `WORK` is the normal speed
        is_reliable = not self.truth.is_unreliable(machine.id, *system.voters)
        if calm > self._former_leases.lease(system) and is_reliable and quick:
            raise self.violated(
                f"{machine.id} releases {call.datum} because its lease was not renewed in time,"
                f" although nothing has changed for {calm:.3f} s"
            )
