"""Invariants for resets and kills; `flip.simulation.invariants.exclusive.Exclusive` has the rest.

While a fenced system has an active data point, the host's watchdog device is armed, and resets the
host unless the lease is renewed. Without a fence, the guard (lease watchdog) kills the units of an
exclusive system instead (E18).
"""

from __future__ import annotations

import math

from flip.base.points import Point
from flip.process.programs.call import HookCall
from flip.reconciler.exits.voter_exit import LIMIT
from flip.simulation.faults.facts import ALL_FAULTS, FaultFacts
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.reactor import WORK
from flip.simulation.services import SimulatedUnit, UnitState
from flip.simulation.world import World

NOTICE = 0.5  # seconds for a running process to disarm a device that protects nothing
SWITCH = 1.0  # seconds after a change in which an `alive` of the earlier configuration may start
# The kinds of fault that must never cause a reset or a kill.
PLANNED: tuple[str, ...] = (
    "drain",
    "leave",
    "poweroff",
    "disable",
    "reload",
    "deploy",
    "upgrade",
    "apply",
    "move",
    "pause",
    "slow-hook",
    "no-watchdog",
    "slow-start",
    "slow-stop",
    "fail-start",
    "crash-unit",
    "hang-unit",
    "start-unit",
)
# The kinds that do their harm when they begin or end, or else through `GroundTruth.is_unreliable`.
_MOMENTARY = ("kill", "reboot", "latency")


class Fenced(Invariant):
    """The watchdog device is armed for every fenced data point, and resets no host needlessly.

    - A fenced data point becomes active only on a machine whose device is armed.
    - A machine is not reset if nothing fenced is active on it, once a daemon or guard has been able
      to learn that. A new daemon learns it by running `down`.
    - A machine is not reset by planned work: if for two leases there was no fault other than
      those in `PLANNED`, its daemon and guard ran, and it reached a majority of the voters.
    - A voter that has shut down counts as reached, and neither its exit nor its return is a fault
      (E17). That does not hold if it was killed meanwhile, or has waited for its whole `LIMIT`.
    - A shutdown does not end while something fenced is active, unless the stop has failed.
    - Planned work gets no unit killed either, except for a change of configuration: without a
      fence, voters do not renew a claim that a change has ended.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # The lease and the voters of each fenced data point that is active on a machine.
        self._active: dict[Machine, dict[Point, tuple[float, tuple[str, ...]]]] = {}
        self._changed: dict[Machine, float] = {}  # when its processes or hooks last changed
        self._shut_down: set[Machine] = set()  # in order, and not started since
        self._failed_stops: set[tuple[Machine, Point]] = set()  # of what is still active
        self._disturbed = -math.inf  # the time of the last unplanned fault or process change
        self._reconfigured = -math.inf  # when any machine last changed its configuration
        self._any_endless = False  # whether one has no end time, so that `ALL_FAULTS` may end it
        self._unplanned = 0  # the unplanned faults that have begun, and have an end time to come

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Record a fault that may keep an owner from renewing."""
        if fault.kind in PLANNED or (fault == ALL_FAULTS and not self._any_endless):
            return
        self._disturbed = self.world.now
        if not fault.has_end:
            self._any_endless = True
        elif fault.kind not in _MOMENTARY:
            self._unplanned += 1 if began else -1

    def process_changed(self, machine: Machine) -> None:
        """Record a start or a failure, which counts on all machines, and check a shutdown."""
        self._changed[machine] = self.world.now
        if machine.shutdown_time is not None and machine.shutdown_time < LIMIT:
            self._shut_down.add(machine)
            self._check_exit(machine)
        elif machine in self._shut_down:
            self._shut_down.remove(machine)
        elif not (machine.running and (machine.leaving or self.world.now == 0)):
            self._disturbed = self.world.now

    def _check_exit(self, machine: Machine) -> None:
        """Check for a reset that a poweroff would hide."""
        for point in self._active.get(machine, ()):
            if (machine, point) not in self._failed_stops:
                raise self.violated(f"{machine.id} exits without having stopped {point[1]}")

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Record that the machine may have just learnt of a release, or of its failure."""
        if call.event == "down" and not good:
            self._failed_stops.add((machine, (call.system, call.datum)))
        self._changed[machine] = self.world.now

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Check that the device is armed."""
        active = self._active.setdefault(machine, {})
        if not serves:
            self._failed_stops.discard((machine, point))
            if active.pop(point, None):
                self._changed[machine] = self.world.now
        elif is_fenced(self.truth, machine, point[0]):
            if not machine.watchdog.armed and machine.node is not None:
                raise self.violated(f"{machine.id} acquires {point[1]} without an armed watchdog")
            system = machine.config.systems[point[0]]
            active[point] = system.lease, system.voters
        elif machine.watchdog.arming is not None and point in machine.watchdog.arming.points:
            # Acquired while the configuration changed. With these values, any reset is allowed.
            active[point] = float("inf"), ()

    def reset(self, machine: Machine) -> None:
        """Check that the reset has a reason."""
        active = self._active.get(machine)
        if not active and self._could_disarm(machine):
            raise self.violated(f"{machine.id} is reset although it holds nothing fenced")
        if active and all(
            self._could_renew(machine, lease, voters) for lease, voters in active.values()
        ):
            raise self.violated(f"{machine.id} is reset although nothing has failed")

    def reconfigured(self, machine: Machine) -> None:
        """Record a change that may end a claim."""
        self._reconfigured = self.world.now

    def unit_changed(
        self, machine: Machine, unit: SimulatedUnit, point: Point | None, call: HookCall | None
    ) -> None:
        """Check that a kill has a reason."""
        is_killed = unit.state is UnitState.FAILED and call is not None and call.kills
        system = machine.config.systems.get(point[0]) if is_killed and point else None
        if system is None or self.world.now - self._reconfigured <= 2 * system.lease:
            return
        if self._could_renew(machine, system.lease, system.voters):
            raise self.violated(f"{machine.id} kills {unit.name} although nothing has failed")

    def _could_disarm(self, machine: Machine) -> bool:
        """Return whether a machine has had the time and the means to disarm its device."""
        if (
            not machine.running
            or machine.processes.guards_starve
            or machine.faults.failing_hooks
            or machine.faults.hanging_hooks
        ):
            return False
        if machine.hooks.guarded or machine.hooks.running or machine.watchdog.arming is None:
            return False  # a `down` is still running, or the record was lost with the disk
        waited = self.world.now - max(
            self._changed.get(machine, 0.0), machine.processes.guards_thawed
        )
        frozen = any(guard.frozen for guard in machine.processes.guards.values())
        return waited > NOTICE + CALLS * machine.processes.slowness and not frozen

    def _could_renew(self, machine: Machine, lease: float, voters: tuple[str, ...]) -> bool:
        """Return whether nothing has kept a machine from renewing a lease with these voters."""
        world = self.world
        truth = self.truth
        is_unreliable = truth.is_unreliable(machine.id, *voters)
        if self._unplanned or is_unreliable or world.now - self._disturbed <= 2 * lease:
            return False
        if not machine.running or any(guard.frozen for guard in machine.processes.guards.values()):
            return False
        reached = [world[id] for id in truth.ids(truth.neighbours(machine.id)) if id in voters]
        gone = (host for host in self._shut_down if host.id in voters)
        reached += (host for host in gone if truth.mutual(machine.id, host.id))
        quick = all(host.processes.slowness <= WORK for host in (machine, *reached))
        return quick and 2 * len(reached) > len(voters)


def is_fenced(truth: GroundTruth, machine: Machine, name: str) -> bool:
    """Return whether whatever a machine acquires now in a system must be fenced.

    It must if the system has had a fence in each configuration of the last `SWITCH` seconds.
    """
    periods = truth.configs.periods(machine)
    recent = (period.config for period in periods if period.until > truth.world.now - SWITCH)
    return all(
        name in config.systems and config.systems[name].fence is not None for config in recent
    )
