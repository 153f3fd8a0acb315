"""Invariants for services, judged by the state of each unit on each host.

A service is a stack of systemd units, with the data point's VIPs on top. In `unit_changed`, `call`
is the hook that has caused the change; it is None for a fault or an operator. A `Point` is a
system's name and a data point's ID.

The `_verify` methods run from the world's agenda. They raise a violation, or return False to tell
the agenda that they have changed nothing.
"""

from __future__ import annotations

import math
from functools import partial

from flip.base.points import Point
from flip.cluster.wire.claims import Phase
from flip.process.programs.call import HookCall
from flip.reconciler.local.hook_state import Activity
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.placement import provided, units_of
from flip.simulation.reactor import WORK
from flip.simulation.services import SimulatedUnit, UnitState
from flip.simulation.world import World

SLACK = 1.0  # seconds allowed for scheduling delays
_INTERVAL_MARGIN = 1.1  # maximum ratio of the actual to the nominal time between verifications


class ServiceOrder(Invariant):
    """Units start in order and then the VIPs come up; a release goes in reverse.

    flip starts a unit only while the earlier ones are active, and adds a VIP only while all are.
    It stops a unit only while the later ones and the VIPs are gone, and never to run `alive` for a
    service that works. The exceptions are:

    - After a unit has crashed, hung or been stopped by hand, and until all work again, anything may
      be missing below a start, and `alive` may stop units under the VIPs.
    - A unit that an operator has started does not count as a later one.
    - A node that has lost its state database cannot know the order of a former data point.
    - In an exclusive system, the guard does not wait for the kernel to expire the VIPs of a daemon
      that is dead or frozen, or whose lease has run out.
    - Services that are killed at the end of a lease go all at once (E18).

    With `vip_first`, the VIPs may be present in a start and a stop, and these rules apply instead:

    - A node does not rest with a unit that has started while a VIP was absent. It may restart the
      units that were running when the VIPs came up.
    - The VIPs go within `SLACK` if a stop under them ends or fails, or if the node loses its quorum
      or its claim, or learns that a peer holds them.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # The first item of each pair is a machine's ID.
        self._damaged: set[tuple[str, Point]] = set()  # a unit has crashed, hung or been stopped
        self._abandoned: set[tuple[str, Point]] = set()  # released by the guard on its own
        self._orphans: set[tuple[str, str]] = set()  # by name, the guards whose daemon has died
        self._unbound: set[tuple[str, str]] = set()  # by name, units that started without a VIP
        self._predating: set[tuple[str, Point]] = set()  # units ran before the VIPs came up

    def _orders(self, machine: Machine, point: Point) -> set[bool]:
        """Return the values that `vip_first` has had since the last hook of a data point began."""
        holding = None if machine.node is None else machine.beliefs.holding(point)
        began = -math.inf if holding is None else holding.hook.began
        if began > -math.inf:  # convert it from the node's time
            age = machine.running_node.reactor.seconds() - began
            began = self.world.now - age * _INTERVAL_MARGIN - SLACK
        is_outdated = holding is not None and holding.outdated is not None
        systems = (
            period.config.systems.get(point[0])
            for period in self.truth.configs.periods(machine)
            if is_outdated or period.until >= began
        )
        return {system.vip_first and provided(system) for system in systems if system}

    def process_changed(self, machine: Machine) -> None:
        """Record the guards that outlive their daemon."""
        if machine.node is None:
            self._orphans.update((machine.id, name) for name in machine.processes.guards)

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Record whether the guard begins a release on its own."""
        point = call.system, call.datum
        if call.event == "down" and not call.hook.provided:
            system = self.truth.configs.system(machine, call.system)
            guarded = system is not None and system.exclusive
            daemon_cannot_renew = not machine.running or machine.beliefs.lease_expired(point)
            is_orphan = (machine.id, machine.processes.guard_lock_holder) in self._orphans
            if is_orphan:  # its daemon may have had a different configuration than the present one
                periods = self.truth.configs.periods(machine)
                systems = (period.config.systems.get(call.system) for period in periods)
                guarded = any(former and former.exclusive for former in systems)
            if guarded and (daemon_cannot_renew or is_orphan):
                self._abandoned.add((machine.id, point))
            else:
                self._abandoned.discard((machine.id, point))

    def unit_changed(
        self, machine: Machine, unit: SimulatedUnit, point: Point | None, call: HookCall | None
    ) -> None:
        """Check a job that flip begins, and track the damage by faults."""
        if unit.state is not UnitState.ACTIVE:
            self._unbound.discard((machine.id, unit.name))
        if point is None:
            return
        if call is None:
            by_hand = unit.state is UnitState.DEACTIVATING
            # A failed unit with leftover processes is the result of a failed stop.
            crashed = unit.state is UnitState.FAILED and not unit.leftover
            if unit.hung or by_hand or crashed:
                self._damaged.add((machine.id, point))
            return
        if call.kills and unit.name.endswith(".service"):
            return
        # After a change, a hook of one data point can reach a unit that ran for a different one.
        ran_for_former_point = (call.system, call.datum) != point
        if ran_for_former_point and not _remembers(machine):
            return
        if unit.state is UnitState.ACTIVATING:
            self._check_start(machine, unit, point)
        else:
            self._check_stop(machine, unit, point, call)

    def _check_start(self, machine: Machine, unit: SimulatedUnit, point: Point) -> None:
        earlier = unit.stack[: unit.stack.index(unit.name)]
        missing = [name for name in earlier if not machine.services[name].works]
        if missing and (machine.id, point) not in self._damaged:
            raise self.violated(f"{machine.id} starts {unit.name} without {missing[0]}")
        if point not in machine.resources.addressed:
            self._note_unbound(machine, unit, point)

    def _note_unbound(self, machine: Machine, unit: SimulatedUnit, point: Point) -> None:
        """Begin to watch a unit that is starting without its VIPs, if it needs them."""
        if self._orders(machine, point) == {True}:
            self._unbound.add((machine.id, unit.name))
            self.world.schedule(PACE, partial(self._verify_restart, machine, unit.name, point))

    def _verify_restart(self, machine: Machine, unit: str, point: Point) -> bool:
        if (machine.id, unit) not in self._unbound or self._orders(machine, point) != {True}:
            return False
        holding = machine.beliefs.holding(point) if machine.running else None
        if holding is not None and holding.phase is Phase.HELD:
            is_repairing = holding.claim.again or holding.hook.activity is Activity.ALIVE
            if not is_repairing and machine.services[unit].works:
                raise self.violated(f"{machine.id} keeps {unit}, which started without its VIP")
        self.world.schedule(PACE, partial(self._verify_restart, machine, unit, point))
        return False

    def _verify_removal(self, machine: Machine, point: Point, since: float) -> bool:
        """Watch the VIPs of a stopping service; `since` is when they last had a reason to stay."""
        if (
            point not in machine.resources.addressed
            or not machine.running
            or machine.faults.failing_hooks
        ):
            return False
        beliefs = machine.beliefs
        if not beliefs.manages(point[0]) or beliefs.claim(point) not in (None, Phase.RELEASING):
            return False
        is_stopping = beliefs.is_running_hook(point, "down") and not beliefs.is_retry(point)
        has_rival = self.truth.single(point, machine) and not machine.exclusive(point[0])
        has_rival = has_rival and Phase.HELD in beliefs.rival_claims(point).values()
        may_stay = beliefs.has_quorum and beliefs.claim(point) is not None and not has_rival
        if is_stopping and may_stay:
            since = self.world.now
        if (
            min(self.world.now - since, self.truth.calm)
            > SLACK + CALLS * machine.processes.slowness
        ):
            raise self.violated(f"{machine.id} keeps the VIP of {point[1]} in an unplanned stop")
        self.world.schedule(PACE, partial(self._verify_removal, machine, point, since))
        return False

    def _check_stop(
        self, machine: Machine, unit: SimulatedUnit, point: Point, call: HookCall
    ) -> None:
        """Check that nothing runs above a unit that flip stops, unless `alive` is repairing it."""
        position = unit.stack.index(unit.name)  # the stack lists the units in their start order
        services = machine.services
        above = [name for name in unit.stack[position + 1 :] if services[name].point == point]
        if above:
            raise self.violated(f"{machine.id} stops {unit.name} beneath {above[0]}")
        if call.event == "alive":
            damaged = (machine.id, point) in self._damaged | self._predating
            if not damaged and all(services[name].works for name in unit.stack[:position]):
                raise self.violated(f"{machine.id} restarts {unit.name} without a reason")
        elif point in machine.resources.addressed and (machine.id, point) not in self._abandoned:
            if True not in self._orders(machine, point):
                raise self.violated(f"{machine.id} stops {unit.name} under the VIP of {point[1]}")
            self.world.schedule(PACE, partial(self._verify_removal, machine, point, self.world.now))

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Forget the damage of a data point that has been repaired or released."""
        point = call.system, call.datum
        if not (self._damaged or self._predating) or not good:
            return
        if call.hook.provided or call.event == "check":
            return  # neither the VIPs' hook nor a verification changes a unit
        if call.event == "down" or machine.resources.service_works(point):
            self._damaged.discard((machine.id, point))
            self._predating.discard((machine.id, point))

    def addressed_changed(self, machine: Machine, point: Point, has: bool) -> None:
        """Check that a VIP comes up on top of its whole service, unless that is damaged."""
        if True in self._orders(machine, point):
            self._note_running_units(machine, point, has)
            return
        if not has or (machine.id, point) in self._damaged:
            return
        # The stack with which the units were started counts; without any, the configured one.
        stacks = (unit.stack for unit in machine.services.of(point))
        system = machine.config.systems.get(point[0])
        stack = next(stacks, () if system is None else units_of(system, point[1]))
        missing = [name for name in stack if not machine.services[name].works]
        if (
            missing
            and not machine.placement.gone(point)
            and not self._predates_service(machine, point)
        ):
            raise self.violated(f"{machine.id} adds the VIP of {point[1]} without {missing[0]}")

    def _note_running_units(self, machine: Machine, point: Point, has: bool) -> None:
        """Record the units that may miss a VIP that comes or goes, even those started by hand."""
        system = self.truth.configs.system(machine, point[0])
        if system is None:
            return
        for name in units_of(system, point[1]):
            unit = machine.services[name]
            if has and unit.runs:
                self._predating.add((machine.id, point))
            elif not has and unit.state is UnitState.ACTIVATING:
                self._note_unbound(machine, unit, point)

    def _predates_service(self, machine: Machine, point: Point) -> bool:
        """Return whether a VIP was acquired before its system had a service, and awaits release."""
        awaits_release = machine.node is not None and machine.beliefs.is_outdated(point)
        return awaits_release and not machine.services.of(point)


def _remembers(machine: Machine) -> bool:
    """Return whether a machine's journal can still know its former data points."""
    return not machine.disks_lost or (
        machine.node is not None and machine.beliefs.journal_was_complete
    )


class PatientStart(Invariant):
    """A slow start is no failure: flip does not give up on a unit that is still starting.

    It may give up in these cases:

    - The hook ends with its daemon or guard.
    - The lease may have been lost: within a lease of any fault or change, or while packets are lost
      or a machine is slow.
    - The node is leaving, or must release the whole system.
    - The data point is reassigned, must be released because of a change, or is being acquired by a
      peer with a newer revision.
    """

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Check a failed `alive` once the reason for its end is known."""
        if call.event == "alive" and not good and call.hook.units:
            for unit in machine.services.of((call.system, call.datum)):
                if unit.state is UnitState.ACTIVATING:
                    self.world.schedule(0.0, partial(self._verify, machine, call, unit))

    def _verify(self, machine: Machine, call: HookCall, unit: SimulatedUnit) -> bool:
        system = self.truth.configs.system(machine, call.system)
        if system is None or self._may_give_up(machine, (call.system, call.datum)):
            return False
        # A system that has just ceased to be exclusive is released under its former lease.
        former = self.truth.configs.previous(machine).systems.get(call.system, system)
        lease = max(settings.lease if settings.exclusive else 0.0 for settings in (system, former))
        if self.truth.calm > lease:
            raise self.violated(f"{machine.id} gives up on {unit.name}, which is still starting")
        return False

    def _may_give_up(self, machine: Machine, point: Point) -> bool:
        """Return whether the present state of the node or the cluster justifies ending a start."""
        if not machine.running or machine.leaving or self.truth.is_system_unreliable(point[0]):
            return True
        beliefs = machine.beliefs
        return (
            beliefs.must_not_serve(point[0])
            or beliefs.is_outdated(point)
            or beliefs.next_owner(point) != machine.id
            or self._is_taken_under_newer_revision(machine, point)
            # `WORK` is the time that a call takes on a machine that is not slow.
            or any(host.processes.slowness > WORK for host in self.world.machines.values())
        )

    def _is_taken_under_newer_revision(self, machine: Machine, point: Point) -> bool:
        """Return whether a peer's claim may have told a node that it is outdated (R7)."""
        for peer in self.world.machines.values():
            newer = peer.running and peer.config.revision > machine.config.revision
            if newer and peer.beliefs.claim(point) is Phase.TAKING:
                return True
        return False


class ServiceRestarted(Invariant):
    """The owner restarts or releases a service that has failed, if it can find out.

    It has one `check_interval` for each failure that `verify` needs, one more, and `SLACK`. The
    time restarts with any fault or change, while a hook for the data point runs or awaits a retry,
    and while the node is frozen, is leaving, may not act or is paused. Nothing is required while
    the machine's jobs may fail or be slow, nor once the node has exited or ceased to hold the data
    point.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # When the time of each watched data point last restarted. Each entry has exactly one
        # pending `_verify`.
        self._since: dict[tuple[Machine, Point], float] = {}

    def unit_changed(
        self, machine: Machine, unit: SimulatedUnit, point: Point | None, call: HookCall | None
    ) -> None:
        """Begin to watch a data point whose unit has crashed or hung."""
        if point is not None and (unit.hung or unit.state is UnitState.FAILED):
            if (machine, point) not in self._since:
                self.world.schedule(PACE, partial(self._verify, machine, point))
            self._since[machine, point] = self.world.now

    def _verify(self, machine: Machine, point: Point) -> bool:
        """End the watch, or check the time limit and schedule the next call."""
        name, datum = point
        system = machine.config.systems.get(name)
        now = self.world.now
        if system is None or machine.node is None or machine.resources.service_is_whole(point):
            del self._since[machine, point]
            return False
        beliefs = machine.beliefs
        if beliefs.claim(point) is not Phase.HELD:
            del self._since[machine, point]
            return False
        busy = beliefs.is_running_hook(point, "alive") or beliefs.awaits_retry(datum)
        if busy or not machine.running or not beliefs.may_act or machine.leaving:
            self._since[machine, point] = now
        if name in machine.faults.checks.paused:
            self._since[machine, point] = now
        check = system.verify_check
        failures_needed = 1 if check is None else check.fall
        rounds = failures_needed + 1
        slow_calls = CALLS * machine.processes.slowness
        bound = rounds * system.check_interval * _INTERVAL_MARGIN + SLACK + slow_calls
        waited = min(now - self._since[machine, point], self.truth.calm)
        if waited > bound and not machine.services.hindered:
            raise self.violated(f"{machine.id} has not restarted {datum} for {waited:.3f} s")
        self.world.schedule(PACE, partial(self._verify, machine, point))
        return False
