"""The invariant for nodes without quorum."""

from __future__ import annotations

import math

from flip.base.points import Point
from flip.cluster.membership.detector import rotation
from flip.process.programs.call import HookCall
from flip.simulation.invariants.bounds import queueing
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import STRETCH, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World

SLACK = 0.1  # seconds allowed for scheduling delays


class Isolated(Invariant):
    """R1 and `on_isolation`: a node notices that it lost quorum, and releases if so configured.

    Two bounds apply while a running node reaches the same minority, even with indirect probes:

    1. It must know that it has no quorum after the time to probe every peer once (`rotation`), plus
       one probe (`ping_timeout * stretch`), plus the time in which acks may still arrive.
    2. After a further `ping_timeout` and the time for the hooks (`queueing`), its machine must
       serve nothing of a system that releases on isolation, unless `down` fails there. A `down`
       that a fault has made slow may run until its timeout, even if that fault has ended.

    `stretch` is the factor by which a node's poor local health lengthens its probes. The bounds use
    the largest stretch and the slowest rate of the node's clock since the isolation began. They
    begin only when restarting peers no longer make up its quorum, and the node is not overloaded.

    Acks may still arrive because an earlier probe can succeed: packets sent before a partition are
    delivered, and an ack does not show what has happened since. This lasts `2 * ping_timeout`, or
    the longest round trip of the run (indirect probes included) if that is longer, but not past the
    end of the probe (`ping_timeout * stretch`), after which acks are ignored.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._epoch = -1  # `GroundTruth.epoch` at the last check
        self._due = 0.0  # the earliest deadline
        self._since: dict[str, float] = {}  # when each machine's process last changed
        self._stretch: dict[str, int] = {}  # each machine's largest probe stretch while isolated
        self._slowdown: dict[str, float] = {}  # real seconds per second of each machine's clock
        self._longest_answer = 0.0  # the longest possible wait for an ack so far, in seconds
        self._slow_downs: dict[tuple[str, Point], float] = {}  # when each running one times out

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Record the timeout of a `down` that a fault makes slow."""
        is_slow = any(
            ("down", name) in machine.faults.slow_hooks for name in (call.datum, *call.members)
        )
        if call.event == "down" and is_slow:
            timeout = call.timeout / (1 + machine.drift)
            self._slow_downs[machine.id, (call.system, call.datum)] = self.world.now + timeout

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """End the allowance for a slow `down`."""
        if call.event == "down":
            self._slow_downs.pop((machine.id, (call.system, call.datum)), None)

    def process_changed(self, machine: Machine) -> None:
        """Restart the timer of a process that has just started or resumed."""
        self._since[machine.id] = self.world.now

    def stepped(self, now: float) -> None:
        """Check again after a change, or when the earliest deadline has passed."""
        if self._epoch != self.truth.epoch or now > self._due:
            self._epoch = self.truth.epoch
            # An indirect probe needs two round trips.
            self._longest_answer = max(self._longest_answer, 2 * self.truth.answer_time)
            self._check_all()

    def _check_all(self) -> None:
        self._due = math.inf
        for id, machine in self.world.machines.items():
            if machine.running and self.truth.isolated(id) and not machine.leaving:
                alone = self.truth.noticeably_alone(id)
                working = min(self._running_for(machine), self.truth.slow.keeping_up_for(id))
                self._check(machine, min(alone, working))

    def _running_for(self, machine: Machine) -> float:
        return self.world.now - self._since.get(machine.id, 0.0)

    def _hindered(self, machine: Machine, name: str) -> bool:
        """Return whether a release may fail, or wait for a unit or for the retry of a stop."""
        beliefs = machine.beliefs
        units = bool(machine.services.units) and beliefs.manages(name)
        return machine.hindered or (units and beliefs.is_busy(name))

    def _check(self, machine: Machine, alone: float) -> None:
        """Check a machine that has been isolated for `alone` seconds, and set the next deadline."""
        self._record_worst_conditions(machine, alone)
        notice_bound = self._notice_bound(machine)
        if alone > notice_bound and machine.beliefs.has_quorum:
            raise self.violated(
                f"{machine.id} reports quorum although it has been isolated for {alone:.3f} s"
            )
        ping_timeout = self.truth.configs.slowest.ping_timeout
        bounds = [notice_bound]
        for system in machine.config.systems.values():
            if system.on_isolation == "release" and not self._hindered(machine, system.name):
                release_time = ping_timeout + queueing(system, (machine,))
                release_bound = notice_bound + release_time * self._slowdown[machine.id]
                if alone > release_bound:
                    self._check_released(machine, system.name, alone)
                bounds.append(release_bound)
        # Check again at the next bound; after the last one, keep checking periodically.
        later = [seconds for seconds in bounds if seconds >= alone]
        wait = min(later) - alone if later else ping_timeout
        self._due = min(self._due, self.world.now + wait + SLACK)

    def _record_worst_conditions(self, machine: Machine, alone: float) -> None:
        """Update a machine's `_stretch` and `_slowdown`; a new isolation starts them afresh."""
        stretch = machine.beliefs.probe_multiplier
        slowdown = 1 / (1 + machine.drift)
        if alone >= SLACK:
            # If no stretch was recorded, assume the largest possible one.
            stretch = max(stretch, self._stretch.get(machine.id, STRETCH))
            slowdown = max(slowdown, self._slowdown.get(machine.id, slowdown))
        self._stretch[machine.id] = stretch
        self._slowdown[machine.id] = slowdown

    def _notice_bound(self, machine: Machine) -> float:
        """Return the seconds of isolation after which a node must know that it has no quorum."""
        config = self.truth.configs.slowest
        slowdown = self._slowdown[machine.id]
        probe_time = config.ping_timeout * self._stretch[machine.id] * slowdown
        slowest_ack = min(self._longest_answer, probe_time)  # a later one is ignored
        last_ack = max(2 * config.ping_timeout * slowdown, slowest_ack)
        return rotation(config) * slowdown + probe_time + last_ack + SLACK

    def _stops_slowly(self, machine: Machine, point: Point) -> bool:
        return self.world.now < self._slow_downs.get((machine.id, point), -math.inf)

    def _check_released(self, machine: Machine, system: str, alone: float) -> None:
        overdue = (
            point for point in machine.resources.served if not self._stops_slowly(machine, point)
        )
        held = [datum for name, datum in overdue if name == system]
        if held:
            raise self.violated(
                f"{machine.id} still serves {held} after {alone:.3f} s of isolation"
            )
