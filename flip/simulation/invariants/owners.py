"""Invariants on how many machines serve a data point, for how long, and under which lease.

A `Point` is a system's name and a data point's ID, and a *guard* is the lease watchdog process. The
scheduled methods return False, which tells the world's agenda that they have changed nothing.
"""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from itertools import combinations
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.leases.lease import DRIFT
from flip.cluster.membership.probe import TRIES
from flip.config import System
from flip.guard.takeover import EVICTION
from flip.process.programs.call import HookCall
from flip.simulation.invariants.configurations import resources
from flip.simulation.invariants.fencing import is_fenced
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import STRETCH, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.reactor import WORK
from flip.simulation.world import World

SLACK = 1.0  # seconds allowed for a guard to start and receive its state
SCHEDULING = 0.01  # seconds allowed for calls scheduled at the same instant

# A data point and two machines that both serve it.
_Pair = tuple[Point, str, str]
_Holding = tuple[str, Point]  # a machine and a data point that it serves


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
        self._shared |= {point for point in machine.served if len(self._rivals(point)) > 1}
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
        return all(machine.running and not machine.guards_starve for machine in both)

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
        if key in machine.failing or key in machine.hanging or machine.beliefs.awaits_retry(datum):
            return True
        if machine.services.hindered:
            return True
        overrun_if_before = self.world.now - machine.hook_time.longest
        if not machine.running_hooks:
            return False
        return any(began < overrun_if_before for began in self._hooks[machine.id].values())

    def _backlog(self, id: str) -> float:
        """Return the seconds that a slow machine needs for its queued calls and a few more."""
        machine = self.world.machines[id]
        waiting = machine.reactor.waiting if machine.reactor is not None else 0
        return machine.slowness * (waiting + CALLS)

    def _bound(self, pair: _Pair) -> float:
        """Return the seconds that two nodes have to end an overlap, without `_backlog`."""
        (name, _), first, second = pair
        both = self.world.machines[first], self.world.machines[second]
        found = (self.truth.configs.system(machine, name) for machine in both)
        systems = [system for system in found if system is not None]  # it may have been renamed
        rounds = max(1 + len(system.data) // system.hook_concurrency for system in systems)
        longest = max(machine.hook_time.longest for machine in both)
        delay = max(system.delay for system in systems)
        return self.truth.round_trip + 2 * rounds * longest + delay + SCHEDULING


class Neighbours(WorldObserver):
    """The machine to which network neighbours send each data point's traffic (R6).

    Every run of an `alive` hook announces the address, and flip announces the addresses that it
    manages itself. Neighbours send to the machine that announced last.
    """

    def __init__(self) -> None:
        self.pointing: dict[Point, str] = {}

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Record an announcement, because an `alive` hook may announce as soon as it starts."""
        if call.event == "alive" and _announces(machine, call):
            self.announced(machine, (call.system, call.datum))

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Record an announcement, because an `alive` hook may also announce just before exit."""
        if call.event == "alive" and good and _announces(machine, call):
            self.announced(machine, (call.system, call.datum))

    def announced(self, machine: Machine, point: Point) -> None:
        """Direct the data point's traffic to this machine; the latest announcement wins."""
        self.pointing[point] = machine.id


def _announces(machine: Machine, call: HookCall) -> bool:
    """Return whether a hook announces: a service has no address, and flip announces its VIPs."""
    return not (call.hook.provided or machine.is_service(call))


class Exclusive(Invariant):
    """Invariant 6: at most one machine ever holds a data point of an exclusive system.

    A machine holds it from the start of `alive` until `down` ends or the machine goes down. The
    guarantee requires that the owner's machine runs flip or its guard. A data point served while
    neither was running is exempt until the machine stops serving it, or until one of them has run
    long enough for every `down` hook (a restarted owner releases first). The time with two owners
    under this exemption is `unguarded`. For addresses that flip manages itself, the kernel enforces
    the lease and there is no exemption, unless they have a service (`ExclusiveParts`). Nor is there
    one in a fenced system.

    Each machine is judged by its own configuration, and a resource keeps its identity when a change
    renames or regroups it. A data point that a machine held when its system became exclusive there
    is exempt until it is released, or until the node has run for a lease and long enough for every
    `down` hook.

    Each exemption ends by a timer, which carries its start time and does nothing if the recorded
    start has changed since:

    ======================  ==================  =====================  ================
    exemption               holdings in         timer started by       timer calls
    ======================  ==================  =====================  ================
    neither flip nor guard  `_exempt`           `_start_cleanup_time`  `_end_exemption`
    newly exclusive         `_ungranted_since`  `_await_grant`         `_require_grant`
    ======================  ==================  =====================  ================
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # Three indexes of the same holdings: those in exclusive systems. Only `_add` and `_drop`
        # change them.
        self._owners: defaultdict[Point, set[str]] = defaultdict(set)
        self._holdings_of: defaultdict[str, set[_Holding]] = defaultdict(set)  # by resource
        self._resources: dict[_Holding, frozenset[str]] = {}  # the resources of each holding

        # Subsets of those holdings, from which `_drop` removes them too.
        self._kernel_enforced: set[_Holding] = set()  # by address lifetime or fence
        self._exempt: set[_Holding] = set()  # served while neither flip nor its guard ran
        # The holdings from before their system became exclusive, and when their timer started.
        self._ungranted_since: dict[_Holding, float] = {}

        self._guarded_since: dict[
            str, float
        ] = {}  # since when each exempt machine is guarded again
        self._unguarded_since: dict[Point, float] = {}  # the start of each present overlap
        self._unguarded = 0.0  # the seconds of the overlaps that have ended

    def reconfigured(self, machine: Machine) -> None:
        """Follow the machine's data points into and out of exclusive systems."""
        for point in sorted(machine.served):
            system = self.truth.configs.system(machine, point[0])
            if system is None or not system.exclusive:
                self._drop(machine, point)
            elif (machine.id, point) not in self._resources:
                self._add(machine, point, system)
                self._await_grant(machine, point)

    def _await_grant(self, machine: Machine, point: Point) -> None:
        """Exempt a data point that has become exclusive until its node has had time to react."""
        self._ungranted_since[machine.id, point] = since = self.world.now
        system = self._system(machine, point[0])
        allowed = system.lease / (1 - DRIFT) + self._cleanup_time(machine, point[0])
        self.world.schedule(allowed, partial(self._require_grant, machine, point, since))

    def _require_grant(self, machine: Machine, point: Point, since: float) -> bool:
        """End the exemption that `_await_grant` began at `since`, unless it has begun again."""
        if self._ungranted_since.get((machine.id, point)) == since and machine.running:
            if machine.hindered or machine.guards_starve:
                self._await_grant(machine, point)
            else:
                del self._ungranted_since[machine.id, point]
                self._check(point)
        return False

    def _system(self, machine: Machine, name: str) -> System:
        system = self.truth.configs.system(machine, name)
        assert system is not None
        return system

    @property
    def unguarded(self) -> float:
        """The seconds with several owners, of which all but one ran neither flip nor a guard."""
        open_ended = (self.world.now - since for since in self._unguarded_since.values())
        return self._unguarded + sum(open_ended)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Check the owners immediately, not at the end of the step."""
        system = self.truth.configs.system(machine, point[0])
        if not serves:
            self._drop(machine, point)
        elif system is not None and system.exclusive:
            self._add(machine, point, system)
            self._check(point)
            self._check_other_names(machine, point)

    def _add(self, machine: Machine, point: Point, system: System) -> None:
        holding = machine.id, point
        self._owners[point].add(machine.id)
        self._resources[holding] = resources(system, point[1])
        for resource in self._resources[holding]:
            self._holdings_of[resource].add(holding)
        if not system.runs_programs or is_fenced(self.truth, machine, point[0]):
            self._kernel_enforced.add(holding)
        if not self._is_enforced(machine, point):
            self._exempt.add(holding)

    def _drop(self, machine: Machine, point: Point) -> None:
        holding = machine.id, point
        if holding in self._resources:
            self._owners[point].discard(machine.id)
            for resource in self._resources.pop(holding):
                self._holdings_of[resource].discard(holding)
            self._kernel_enforced.discard(holding)
            self._exempt.discard(holding)
            self._ungranted_since.pop(holding, None)
            self._check(point)

    def _check_other_names(self, machine: Machine, point: Point) -> None:
        """Check that no machine holds a new owner's resource under a former or later name.

        A name that the new owner's own configuration gives the resource is left to `_check`.
        """
        for resource in sorted(self._resources[machine.id, point]):
            for id, (name, datum) in sorted(self._holdings_of[resource]):
                system = machine.config.systems.get(name)
                listed = system is not None and datum in system.points
                is_current_name = listed and resource in resources(system, datum)
                if id == machine.id or is_current_name:
                    continue
                if self._has_no_exemption(id, (name, datum)) and self._has_no_exemption(
                    machine.id, point
                ):
                    raise self.violated(
                        f"split brain: {machine.id} holds {point[1]} of {point[0]} while {id} holds"
                        f" it as {datum} of {name}"
                    )

    def process_changed(self, machine: Machine) -> None:
        """Exempt a machine's data points for as long as neither flip nor its guard runs.

        Any process event also restarts the machine's `_await_grant` timers.
        """
        for id, point in list(self._ungranted_since):
            if id == machine.id:
                self._await_grant(machine, point)
        if machine.guarded:
            self._start_cleanup_time(machine)
        else:
            self._exempt_unenforced(machine)

    def _start_cleanup_time(self, machine: Machine) -> None:
        """Schedule the end of the exemptions of a machine that runs flip or a guard again."""
        exempt = {point for id, point in self._exempt if id == machine.id}
        if not exempt or machine.id in self._guarded_since:
            return
        self._guarded_since[machine.id] = since = self.world.now
        for name in {name for name, _ in exempt}:
            end_exemption = partial(self._end_exemption, machine, name, since)
            self.world.schedule(self._cleanup_time(machine, name), end_exemption)

    def _exempt_unenforced(self, machine: Machine) -> None:
        """Exempt the holdings that nothing ends, on a machine with neither flip nor a guard."""
        self._guarded_since.pop(machine.id, None)
        for point in sorted(machine.served):
            if (machine.id, point) in self._resources and not self._is_enforced(machine, point):
                self._exempt.add((machine.id, point))
                self._check(point)

    def _cleanup_time(self, machine: Machine, name: str) -> float:
        """Return the seconds that a guard needs to release everything, by the slowest clock."""
        system = self._system(machine, name)
        rounds = 1 + len(system.data) // system.hook_concurrency
        hooks = 2 * rounds * system.hook_timeout  # a hook of an earlier run may still be running
        # That run's guard must first be evicted if it is starved of CPU.
        eviction = system.hook_timeout + EVICTION
        return (eviction + hooks + SLACK) / (1 - DRIFT) + CALLS * machine.slowness

    def _end_exemption(self, machine: Machine, name: str, since: float) -> bool:
        """End a system's exemption on a machine that has been guarded from `since` until now.

        If a fault hinders its hooks at this moment, the exemption stays.
        """
        if self._guarded_since.get(machine.id) == since and not machine.hindered:
            for point in sorted(machine.served):
                if point[0] == name:
                    self._exempt.discard((machine.id, point))
                    self._check(point)
        return False

    def _is_enforced(self, machine: Machine, point: Point) -> bool:
        """Return whether flip, its guard or the kernel would end a holding with its lease."""
        return machine.guarded or (machine.id, point) in self._kernel_enforced

    def _check(self, point: Point) -> None:
        """Check that at most one owner is not exempt, and measure the exempt overlaps."""
        owners = self._owners[point]
        liable = [id for id in sorted(owners) if self._has_no_exemption(id, point)]
        if len(liable) > 1:
            raise self.violated(
                f"split brain: {' and '.join(liable)} hold {point[1]} of {point[0]}"
            )
        if len(owners) > 1:
            self._unguarded_since.setdefault(point, self.world.now)
        else:
            since = self._unguarded_since.pop(point, self.world.now)
            self._unguarded += self.world.now - since

    def leases(self, id: str, point: Point) -> bool:
        """Return whether a machine serves a data point that needs a lease."""
        return (id, point) in self._resources and (id, point) not in self._ungranted_since

    def binds(self, id: str, point: Point) -> bool:
        """Return whether a machine serves a data point under a lease, and is not exempt."""
        return self.leases(id, point) and self._has_no_exemption(id, point)

    def _has_no_exemption(self, id: str, point: Point) -> bool:
        """Return whether neither exemption applies to a holding."""
        return (id, point) not in self._exempt and (id, point) not in self._ungranted_since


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
        quick = all(host.slowness <= WORK for host in involved)  # `WORK` is the normal speed
        is_reliable = not self.truth.is_unreliable(machine.id, *system.voters)
        if calm > self.truth.former_leases.lease(system) and is_reliable and quick:
            raise self.violated(
                f"{machine.id} releases {call.datum} because its lease was not renewed in time,"
                f" although nothing has changed for {calm:.3f} s"
            )
