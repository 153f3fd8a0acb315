"""How many machines serve the same data point, and for how long."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from itertools import combinations

from flip.exclusive.lease import DRIFT
from flip.guard.takeover import EVICTION
from flip.membership.probe import TRIES
from flip.programs.runner import HookCall
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import CALLS, STRETCH, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.placement import Point, provided
from flip.simulation.world import World

# One and two serve a point.
_Pair = tuple[Point, str, str]


class Overlaps(Invariant):
    """Invariant 5: two that know of each other do not both serve a data point for long.

    Two running machines that reach each other both serve a shard's data point for at
    most one round trip plus one `down` hook (the longest that a well-behaved hook
    takes here, times the rounds that `hook_concurrency` makes of all hooks that
    one machine may have to run), plus the system's `delay`, plus what a slow machine needs
    for the calls that waited when it came to know, and a few more, counted from the
    moment from which, without a break, both may act (R1: in touch and settled),
    both count each other as present and reach each other by their own last probes (a
    word that comes without an answer may be a late one of somebody who has died since,
    M6: a cut that heals has been noticed with the next round of probes), and each knows
    that the other claims it. In which phase does not matter: who says that it lets go, or
    begins, serves. Not counted: while packets are lost at random or late, and until the
    sickest node, whose last question got lost so, has asked again; while an `alive` hook,
    which `down` must wait for, still runs; while a guard gets no processor, whose turn it is until
    it is ended (`Exclusive` judges that); and where a `down` hook fails, or any hook takes
    longer than a well-behaved one, for which others may wait.

    :ivar longest: seconds for which any two that reach each other have served the
        same point, whatever they knew.
    :ivar total: the sum of all such times.
    :ivar limit: seconds that `longest` may not exceed, for tests that know more;
        None for no limit.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self.longest = 0.0
        self.total = 0.0
        self.limit: float | None = None
        self._owners: defaultdict[Point, set[str]] = defaultdict(set)
        self._shared: set[Point] = set()
        self._epoch = -1
        self._changed = False
        self._pairs: dict[_Pair, float] = {}  # since when
        # Since when each runs, by machine.
        self._hooks: defaultdict[str, dict[Point, float]] = defaultdict(dict)
        self._aware: dict[_Pair, tuple[float, float]] = {}  # since when, seconds of what waited
        self._broken = self._lossy = False  # something was broken or mended in this step
        self._asked_again = 0.0  # when every question that got lost has been repeated

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Keep who serves what."""
        owners = self._owners[point]
        (owners.add if serves else owners.discard)(machine.id)
        if len(owners) > 1 and self.truth.single(point):
            self._shared.add(point)
        else:
            self._shared.discard(point)
        self._changed = True

    def reconfigured(self, machine: Machine) -> None:
        """What several may have by one configuration belongs to one by another."""
        self._aware.clear()
        self._changed = True
        self._shared = {
            point
            for point, owners in self._owners.items()
            if len(owners) > 1 and self.truth.single(point)
        }

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Keep since when it runs."""
        self._hooks[machine.id][call.system, call.datum] = self.world.now

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Nothing waits for it any more."""
        self._hooks[machine.id].pop((call.system, call.datum), None)

    def fault(self, text: str, began: bool) -> None:
        """Look whether packets may be lost from now on, or are no longer."""
        self._broken = True

    def stepped(self, now: float) -> None:
        """Measure what two machines serve."""
        if self._broken:
            self._broken = False
            was, self._lossy = self._lossy, self.truth.lossy
            if was and not self._lossy:
                self._asked_again = now + STRETCH * self.truth.configs.slowest.ping_timeout / TRIES
        if self._changed or self._epoch != self.truth.epoch:
            self._changed = False
            self._epoch = self.truth.epoch
            self._find_pairs()
        if self._pairs:
            self._measure()

    def _find_pairs(self) -> None:
        before = self._pairs
        self._pairs = {
            (point, one, two): before.get((point, one, two), self.world.now)
            for point in sorted(self._shared)
            for one, two in combinations(sorted(self._owners[point]), 2)
            if self._both_run(one, two) and self.truth.mutual(one, two)
        }
        for pair in before.keys() - self._pairs.keys():
            self.total += self.world.now - before[pair]
            self._aware.pop(pair, None)

    def _both_run(self, one: str, two: str) -> bool:
        both = self.world.machines[one], self.world.machines[two]
        return all(machine.running and not machine.guards_starve for machine in both)

    def _measure(self) -> None:
        now = self.world.now
        for pair, since in self._pairs.items():
            (_, datum), one, two = pair
            self.longest = max(self.longest, now - since)
            if self.limit is not None and now - since > self.limit:
                raise self.violated(f"{one} and {two} both serve {datum} for {now - since:.3f} s")
            if self.truth.lossy or now < self._asked_again or not self._known(pair):
                self._aware.pop(pair, None)
                continue
            if pair not in self._aware:
                self._aware[pair] = now, max(map(self._waits, (one, two)))
            since_known, waits = self._aware[pair]
            known = now - since_known
            if known > self._bound(pair) + waits:
                raise self.violated(
                    f"{one} and {two} both serve {datum} and have known it for {known:.3f} s"
                )

    def _known(self, pair: _Pair) -> bool:
        point, one, two = pair
        return self._knows(one, two, point) and self._knows(two, one, point)

    def _knows(self, id: str, other: str, point: Point) -> bool:
        system, datum = point
        machine = self.world.machines[id]
        if machine.node is None or self._fails(machine, datum):
            return False
        reconciler, membership = machine.node.parts.reconciler, machine.node.parts.membership
        roster = membership.roster
        claims = roster[other].claims
        if system not in reconciler.systems:
            return False
        holding = reconciler.systems[system].holdings.get(datum)
        return (
            reconciler.readiness.open
            and membership.quorum_tracker.reachable.get(other) is not False
            and (holding is None or holding.running != "alive")
            and roster.present(other)
            and claims is not None
            and datum in claims.get(system, {})
        )

    def _fails(self, machine: Machine, datum: str) -> bool:
        key = "down", datum
        if key in machine.failing or key in machine.hanging:
            return True
        reconcilers = machine.running_node.parts.reconciler.systems.values()
        if any(datum in one.holdings and one.holdings[datum].retry for one in reconcilers):
            return True  # it has failed, and is tried again soon
        latest = self.world.now - machine.hook_time.longest
        return (
            bool(machine.running_hooks)
            and min(self._hooks[machine.id].values(), default=latest) < latest
        )

    def _waits(self, id: str) -> float:
        machine = self.world.machines[id]
        waiting = machine.reactor.waiting if machine.reactor is not None else 0
        return machine.slowness * (waiting + CALLS)

    def _bound(self, pair: _Pair) -> float:
        (name, _), one, two = pair
        system = self.truth.configs.systems[name]
        rounds = 1 + len(system.data) // system.hook_concurrency
        longest = max(self.world.machines[id].hook_time.longest for id in (one, two))
        return self.truth.round_trip + 2 * rounds * longest + system.delay + SCHEDULING


SLACK = 1.0  # seconds in which a guard starts and hears of everything
SCHEDULING = 0.01  # seconds in which the calls of one moment are made


class Neighbours(WorldObserver):
    """Where the neighbours' traffic for each data point goes (R6).

    An `alive` hook announces an address to them, again whenever it is run again, and
    flip does so itself for the addresses that it sets: they send to whichever machine
    announced it last.
    """

    def __init__(self) -> None:
        self.pointing: dict[Point, str] = {}

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """An `alive` hook may announce as soon as it runs."""
        if call.event == "alive" and not call.hook.provided:
            self.announced(machine, (call.system, call.datum))

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """It may do so at its very end as well."""
        if call.event == "alive" and good and not call.hook.provided:
            self.announced(machine, (call.system, call.datum))

    def announced(self, machine: Machine, point: Point) -> None:
        """Whoever speaks last is believed."""
        self.pointing[point] = machine.id


class Exclusive(Invariant):
    """Invariant 6: at most one machine holds a data point of an exclusive system, ever.

    Counted from the start of `alive` to the end of `down`, or of the machine.
    The promise is made for a holder whose machine runs flip or its guard: what
    a machine went on serving while neither of them ran is excused until it serves
    it no more, or until one of them has run for the time of every `down` hook in turn: a
    restarted holder lets go first. The time for which it made two owners is `unguarded`.
    Where flip sets the addresses the kernel is the guard, and nothing is excused.

    A system counts while it is exclusive by every configuration in force that has it, and what
    was begun before that does not.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._owners: defaultdict[Point, set[str]] = defaultdict(set)
        self._excused: set[tuple[str, Point]] = set()
        self._ungranted: set[tuple[str, Point]] = set()  # begun when the system was ordinary
        self._guarded: dict[str, float] = {}  # since when each is again, while that counts
        self._unguarded_since: dict[Point, float] = {}
        self._unguarded = 0.0
        self._systems: frozenset[str] = frozenset()
        self._kernels: set[str] = set()
        self._go_by()

    def _go_by(self) -> None:
        configs = self.truth.configs
        self._systems = configs.exclusive
        self._kernels = {name for name in self._systems if provided(configs.systems[name])}

    def reconfigured(self, machine: Machine) -> None:
        """What was begun without grants is let go of first."""
        before = self._systems
        self._go_by()
        for one in self.world.machines.values():
            for point in one.served:
                if point[0] in self._systems - before:
                    self._owners[point].add(one.id)
                    self._ungranted.add((one.id, point))
        for point, owners in self._owners.items():
            if point[0] not in self._systems:
                owners.clear()
                self._judge(point)

    @property
    def unguarded(self) -> float:
        """Seconds with two owners, of which all but one had neither flip nor guard."""
        open_ended = (self.world.now - since for since in self._unguarded_since.values())
        return self._unguarded + sum(open_ended)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Count at once, not after the step."""
        if point[0] not in self._systems:
            return
        owners = self._owners[point]
        (owners.add if serves else owners.discard)(machine.id)
        if serves and not self._promised(machine, point):
            self._excused.add((machine.id, point))
        if not serves:
            self._excused.discard((machine.id, point))
            self._ungranted.discard((machine.id, point))
        self._judge(point)

    def process_changed(self, machine: Machine) -> None:
        """Excuse what neither flip nor its guard looks after, as long as that is so."""
        if not self._systems:
            return
        if machine.guarded:
            excused = {point for id, point in self._excused if id == machine.id}
            if excused and machine.id not in self._guarded:
                self._guarded[machine.id] = since = self.world.now
                for name in {name for name, _ in excused}:
                    look = partial(self._excuse_no_more, machine, name, since)
                    self.world.schedule(self._cleaned(machine, name), look)
            return
        self._guarded.pop(machine.id, None)
        for point in sorted(machine.served):
            if point[0] in self._systems and not self._promised(machine, point):
                self._excused.add((machine.id, point))
                self._judge(point)

    def _cleaned(self, machine: Machine, name: str) -> float:
        """Seconds within which a guard has run `down` for everything, by the slowest clock."""
        system = self.truth.configs.systems[name]
        rounds = 1 + len(system.data) // system.hook_concurrency
        hooks = 2 * rounds * system.hook_timeout  # one of an earlier life may run
        evicted = system.hook_timeout + EVICTION  # a guard of that life which gets no processor
        return (evicted + hooks + SLACK) / (1 - DRIFT) + CALLS * machine.slowness

    def _excuse_no_more(self, machine: Machine, name: str, since: float) -> bool:
        fails = machine.failing or machine.hanging
        if self._guarded.get(machine.id) == since and not fails:
            for point in sorted(machine.served):
                if point[0] == name:
                    self._excused.discard((machine.id, point))
                    self._judge(point)
        return False

    def _promised(self, machine: Machine, point: Point) -> bool:
        return machine.guarded or point[0] in self._kernels

    def _judge(self, point: Point) -> None:
        owners = self._owners[point]
        bound = list(self._bound_by(point))
        if len(bound) > 1:
            raise self.violated(f"{' and '.join(bound)} hold {point[1]} of {point[0]}")
        if len(owners) > 1:
            self._unguarded_since.setdefault(point, self.world.now)
        else:
            since = self._unguarded_since.pop(point, self.world.now)
            self._unguarded += self.world.now - since

    def _bound_by(self, point: Point) -> Iterator[str]:
        excused = self._excused | self._ungranted
        return (id for id in sorted(self._owners[point]) if (id, point) not in excused)
