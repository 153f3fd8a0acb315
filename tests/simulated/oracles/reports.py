"""The invariant that compares the outages in move events with the true ones."""

from __future__ import annotations

import math
from collections import defaultdict
from functools import partial
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.journal.store import EventDetails
from flip.cluster.membership.detector import rotation
from flip.cluster.wire.eligibility import EligibilityState
from flip.monitoring.movement.move_messages import TAKEN
from flip.process.programs.call import HookCall
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.invariants.bounds import DRIFT
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.oracles.true_health import has_dead_port, true_health

RECENT = 10.0  # seconds after an outage within which an event can be about it


class _Outage(NamedTuple):
    source: str
    target: str
    start: float
    end: float


def _is_unhealthy(machine: Machine, system: str) -> bool:
    return true_health(machine, system)[0].unhealthy or has_dead_port(machine, system)


class OutagesReported(Invariant):
    """No `taken` event gives a figure below the true outage; it may give none.

    The true outage begins when the last owner starts `down`, loses power, or lets an address
    expire. If that node has found itself unhealthy, it begins when the check, the link or its
    port really failed. It ends when the next owner's `alive` has succeeded, or the last owner has
    restored an address without a hook. A disabled system has no outage.

    A figure may fall short by the time that news takes: one rotation of probes and their timeout.
    No bound holds if packets were lost or late during the outage, or the reporting node was
    overloaded.

    :ivar compared: the number of figures that were compared so far.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self.compared = 0
        self._runs: dict[Machine, object] = {}  # the node whose events are observed
        self._owners = defaultdict[Point, dict[str, float]](dict)  # each with its start
        self._vacant: dict[Point, tuple[str, float]] = {}  # the last owner, and the outage's start
        self._repaired: set[Point] = set()  # vacant ones that their last owner has restored
        self._last_left: dict[Point, float] = {}  # when any owner last stopped
        self._outages = defaultdict[Point, list[_Outage]](list)
        self._unhealthy_since: dict[tuple[str, str], float] = {}  # by machine and system
        self._faults_changed = False
        self._last_unreliable: dict[str, float] = {}  # by system

    def process_changed(self, machine: Machine) -> None:
        """Observe the events of a new run."""
        if machine.node is not None and self._runs.get(machine) is not machine.node:
            self._runs[machine] = machine.node
            machine.beliefs.on_move(partial(self._compare, machine))

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Read the true health again after this step."""
        self._faults_changed = True
        for name in filter(self.truth.is_system_unreliable, self.world.base.systems):
            self._last_unreliable[name] = self.truth.arrived

    def reconfigured(self, machine: Machine) -> None:
        """Forget a dead port from which a change takes the VIPs away."""
        for system in machine.config.me.systems:
            if self.world.network.lans is not None and not _is_unhealthy(machine, system):
                self._unhealthy_since.pop((machine.id, system), None)

    def stepped(self, now: float) -> None:
        """Record since when each machine is truly unhealthy."""
        if not self._faults_changed:
            return
        self._faults_changed = False
        self._unhealthy_since = {
            (machine.id, system): self._unhealthy_since.get((machine.id, system), now)
            for machine in self.world.machines.values()
            for system in machine.config.me.systems
            if _is_unhealthy(machine, system)
        }

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Count a release as an outage from its start."""
        if call.event != "down":
            return
        point = call.system, call.datum
        if self._is_last_owner(machine, point) and point in self._repaired:
            self._owners[point].setdefault(machine.id, self.world.now)
        self._stopped(machine, point)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Count what a machine loses while its node cannot act."""
        if not serves and not machine.running:
            self._stopped(machine, point)
        elif serves and self._is_last_owner(machine, point):
            self._repaired.add(point)

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """End an outage."""
        if call.event != "alive" or not good:
            return
        point = call.system, call.datum
        now = self.world.now
        self._owners[point].setdefault(machine.id, now)
        if point in self._vacant:
            source, start = self._vacant.pop(point)
            self._outages[point].append(_Outage(source, machine.id, start, now))

    def _is_last_owner(self, machine: Machine, point: Point) -> bool:
        return point in self._vacant and self._vacant[point][0] == machine.id

    def _stopped(self, machine: Machine, point: Point) -> None:
        acquired = self._owners[point].pop(machine.id, None)
        if acquired is None:
            return
        self._repaired.discard(point)
        system, _ = point
        start = self.world.now
        if machine.eligibility_state(system) is EligibilityState.UNFIT:
            failed = self._unhealthy_since.get((machine.id, system), start)
            start = max(failed, acquired, self._last_left.get(point, -math.inf))
        self._last_left[point] = self.world.now
        if not self._owners[point] and not machine.config.is_disabled(system):
            self._vacant[point] = machine.id, start

    def _compare(self, machine: Machine, kind: str, about: EventDetails) -> None:
        if kind != TAKEN or about.unserved is None or about.system is None:
            return
        if self.truth.is_system_unreliable(about.system):
            return
        slowest = self.truth.configs.slowest
        tolerance = rotation(slowest) + slowest.ping_timeout
        for datum in about.data:
            outage = self._described(about, datum, tolerance)
            if outage is None or outage.start <= self._last_unreliable.get(about.system, -math.inf):
                continue
            if self.truth.slow.keeping_up_for(machine.id) < self.world.now - outage.start:
                continue  # the reporting node has read its news late
            self.compared += 1
            seconds = outage.end - outage.start
            if about.unserved + tolerance < seconds * (1 - DRIFT):
                raise self.violated(
                    f"{machine.id} reports up to {about.unserved:.1f} s without {datum}"
                    f" ({about.reason}), but the outage from {outage.source} to {outage.target}"
                    f" lasted {seconds:.1f} s"
                )

    def _described(self, about: EventDetails, datum: str, tolerance: float) -> _Outage | None:
        """Return the shortest recent outage that an event can be about."""
        horizon = RECENT
        if about.source == about.target and about.reason == "down":
            # An owner can be voted down without any outage. The figure begins at the last news
            # from it, and so can include the end of an outage that preceded its silence.
            figure = about.unserved or 0.0
            horizon = max(figure - tolerance, figure / 2)
        matching = (
            outage
            for outage in self._outages.get((about.system or "", datum), ())
            if (outage.source, outage.target) == (about.source, about.target)
            and outage.end > self.world.now - horizon
        )
        return min(matching, key=lambda outage: outage.end - outage.start, default=None)
