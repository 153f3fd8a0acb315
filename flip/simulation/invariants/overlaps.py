"""The invariant for how long two connected machines may serve the same data point."""

from __future__ import annotations

from collections import defaultdict
from itertools import combinations
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.membership.probe import TRIES
from flip.process.programs.call import HookCall
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import STRETCH, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World

SCHEDULING = 0.01  # seconds allowed for calls scheduled at the same instant
# A data point and two machines that both serve it.
_Pair = tuple[Point, str, str]


class _Awareness(NamedTuple):
    """The moment at which both machines of an overlap knew of it and could end it."""

    since: float
    backlog: float  # the longer `Overlaps._backlog` of the two at that moment, in seconds


class Overlaps(Invariant):
    """Invariant 5: two nodes that know of each other share a data point only briefly.

    Two running, connected machines may both serve a data point that has a single owner in the
    configuration of each for at most the sum of:

    - one round trip;
    - twice the time of one machine's hooks (the longest well-behaved hook, times the number of
      rounds that `hook_concurrency` needs for all data points of the system);
    - the system's `delay`;
    - the time that a slow machine needs for the calls queued when it noticed, and a few more.

    The time runs while, without interruption, both nodes may act (R1: they have quorum and are
    ready), each sees the other as present and reached it with its own last probe, and each knows
    the other's claim. The probe is required because an unsolicited message may be a late one from a
    node that has since died; the next round of probes detects a healed partition. The claim's
    phase is irrelevant: a node that is acquiring or releasing also serves.

    The check is suspended:

    - while their packets are lost at random or late, and until the node with the worst local health
      has resent a ping lost that way;
    - while an `alive` hook that `down` must wait for is running;
    - while a guard is starved of CPU, because it holds the guard lock until it is killed
      (`Exclusive` checks that case);
    - while a `down` hook fails, or any hook overruns and may delay others.

    :ivar longest: the longest time, in seconds, that two connected machines served the same data
        point, whether or not they knew.
    :ivar total: the sum of all such times.
    :ivar limit: a maximum for `longest` in seconds, for tests that expect a tighter bound; None for
        no limit.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self.longest = 0.0
        self.total = 0.0
        self.limit: float | None = None
        self._owners: defaultdict[Point, set[str]] = defaultdict(set)
        self._shared: set[Point] = set()  # single-owner data points with several owners
        self._epoch = -1  # the `GroundTruth.epoch` for which `_pairs` was computed
        self._changed = False  # whether an owner or a configuration has changed since then
        self._pairs: dict[_Pair, float] = {}  # the start time of each overlap
        # The start times of the running hooks, by machine.
        self._hooks: defaultdict[str, dict[Point, float]] = defaultdict(dict)
        self._aware: dict[_Pair, _Awareness] = {}  # the `_pairs` whose time is running
        self._unreliable: set[str] = set()  # the machines without time bounds in `_epoch`
        self._resent_by: dict[str, float] = {}  # when each machine's lost pings have been resent

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Track the owners of each data point."""
        owners = self._owners[point]
        if serves:
            owners.add(machine.id)
        else:
            owners.discard(machine.id)
        # Not the many owners of a replicated data point, which would be slow to pair.
        if len(owners) > 1 and (point in self._shared or self.truth.single(point, machine)):
            self._shared.add(point)
        else:
            self._shared.discard(point)
        self._changed = True

    def reconfigured(self, machine: Machine) -> None:
        """Recompute the overlaps, because a replicated system may have become single-owner."""
        self._aware = {
            pair: awareness for pair, awareness in self._aware.items() if machine.id not in pair
        }
        self._shared |= {
            point for point in machine.resources.served if len(self._rivals(point)) > 1
        }
        self._changed = True

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Record the hook's start time."""
        self._hooks[machine.id][call.system, call.datum] = self.world.now

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Forget the hook, which no longer delays others."""
        self._hooks[machine.id].pop((call.system, call.datum), None)

    def stepped(self, now: float) -> None:
        """Update and measure the current overlaps."""
        if self._epoch != self.truth.epoch:
            before = self._unreliable
            self._unreliable = set(filter(self.truth.is_unreliable, self.world.machines))
            resent_by = now + STRETCH * self.truth.configs.slowest.ping_timeout / TRIES
            self._resent_by |= dict.fromkeys(before - self._unreliable, resent_by)
        if self._changed or self._epoch != self.truth.epoch:
            self._changed = False
            self._epoch = self.truth.epoch
            self._find_pairs()
        if self._pairs:
            self._measure()

    def _find_pairs(self) -> None:
        before = self._pairs
        self._pairs = {
            (point, first, second): before.get((point, first, second), self.world.now)
            for point in sorted(self._shared)
            for first, second in combinations(self._rivals(point), 2)
            if self._both_run(first, second) and self.truth.mutual(first, second)
        }
        for pair in before.keys() - self._pairs.keys():
            self.total += self.world.now - before[pair]
            self._aware.pop(pair, None)

    def _rivals(self, point: Point) -> list[str]:
        """Return the owners whose own configuration allows no second one."""
        return sorted(id for id in self._owners[point] if self.truth.single(point, self.world[id]))

    def _both_run(self, first: str, second: str) -> bool:
        both = self.world.machines[first], self.world.machines[second]
        return all(machine.running and not machine.processes.guards_starve for machine in both)

    def _measure(self) -> None:
        now = self.world.now
        for pair, since in self._pairs.items():
            (_, datum), first, second = pair
            self.longest = max(self.longest, now - since)
            if self.limit is not None and now - since > self.limit:
                raise self.violated(
                    f"{first} and {second} have both served {datum} for {now - since:.3f} s"
                )
            is_resending = any(now < self._resent_by.get(id, 0.0) for id in (first, second))
            if self.truth.is_unreliable(first, second) or is_resending or not self._known(pair):
                self._aware.pop(pair, None)
                continue
            if pair not in self._aware:
                self._aware[pair] = _Awareness(now, max(map(self._backlog, (first, second))))
            awareness = self._aware[pair]
            known_for = now - awareness.since
            if known_for > self._bound(pair) + awareness.backlog:
                raise self.violated(
                    f"{first} and {second} both serve {datum} {known_for:.3f} s"
                    " after noticing the conflict"
                )

    def _known(self, pair: _Pair) -> bool:
        """Return whether both machines of an overlap know of it, and are able to end it."""
        point, first, second = pair
        return self._knows(first, second, point) and self._knows(second, first, point)

    def _knows(self, id: str, other: str, point: Point) -> bool:
        """Return whether the node `id` knows of the other's claim, and is able to act on it."""
        machine = self.world.machines[id]
        if machine.node is None or self._cannot_release(machine, point[1]):
            return False
        beliefs = machine.beliefs
        return (
            beliefs.manages(point[0])
            and beliefs.may_act
            and not beliefs.is_running_hook(point, "alive")
            and beliefs.knows_claim(other, point)
            and beliefs.reaches(other)
        )

    def _cannot_release(self, machine: Machine, datum: str) -> bool:
        """Return whether a fault or an overrunning hook may hold up a data point's `down`."""
        key = "down", datum
        if (
            key in machine.faults.failing_hooks
            or key in machine.faults.hanging_hooks
            or machine.beliefs.awaits_retry(datum)
        ):
            return True
        if machine.services.hindered:
            return True
        overrun_if_before = self.world.now - machine.hooks.duration.longest
        if not machine.hooks.running:
            return False
        return any(began < overrun_if_before for began in self._hooks[machine.id].values())

    def _backlog(self, id: str) -> float:
        """Return the seconds that a slow machine needs for its queued calls and a few more."""
        machine = self.world.machines[id]
        waiting = machine.reactor.waiting if machine.reactor is not None else 0
        return machine.processes.slowness * (waiting + CALLS)

    def _bound(self, pair: _Pair) -> float:
        """Return the seconds that two nodes have to end an overlap, without `_backlog`."""
        (name, _), first, second = pair
        both = self.world.machines[first], self.world.machines[second]
        found = (self.truth.configs.system(machine, name) for machine in both)
        systems = [system for system in found if system is not None]  # it may have been renamed
        rounds = max(1 + len(system.data) // system.hook_concurrency for system in systems)
        longest = max(machine.hooks.duration.longest for machine in both)
        delay = max(system.delay for system in systems)
        return self.truth.round_trip + 2 * rounds * longest + delay + SCHEDULING
