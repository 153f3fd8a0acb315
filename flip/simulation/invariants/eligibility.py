"""What follows when a node cannot serve a system, or says that it should not."""

from __future__ import annotations

from functools import partial

from flip.config import Config
from flip.config.values import Check
from flip.node import Node
from flip.programs.runner import HookCall
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import CALLS, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.placement import Point
from flip.simulation.world import World
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState

SLACK = 1.0  # seconds in which the calls of several moments are made
LOOK = 0.25  # seconds from one look at what operators said to the next
CHANCES = 3  # times that others let go of something for a server that cannot hold it
PACE = 1.1  # times as long as it should, that a check takes at most to end once more


def diagnosis_bound(check: Check) -> float:
    """Seconds after which a node knows that its check fails, or does not any more."""
    ends = max(check.rise, check.fall) + 1  # the first one had begun before
    return ends * PACE * max(check.interval, check.timeout) + SLACK


def _bounds(config: Config) -> dict[str, float]:
    return {
        name: SLACK if system.check is None else diagnosis_bound(system.check)
        for name, system in config.systems.items()
        if system.check is not None or system.provider is not None
    }


class FailureDetected(Invariant):
    """A check that fails for long, or a link that is down, makes a node unfit, and nothing else.

    A running node whose check has failed, or hung, every time for `diagnosis_bound`, or one of
    whose addresses' links has been down for `SLACK`, says that it is not fit; one whose check
    has ended well every time, and whose links have been up, for as long does not. Where its
    configuration has no check, what one would find counts for nothing.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._bounds = dict.fromkeys(world.machines, _bounds(world.base))
        self._changes: dict[str, int] = {}  # how many there were on each machine
        self._went: dict[str, object] = {}  # how checks and clocks went there

    def reconfigured(self, machine: Machine) -> None:
        """Other checks take another time."""
        self._bounds[machine.id] = _bounds(machine.config)
        self._changed(machine)

    def process_changed(self, machine: Machine) -> None:
        """Look again when it has run for long enough."""
        self._changed(machine)

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        """The kernel tells it at once."""
        self._changed(machine)

    def fault(self, text: str, began: bool) -> None:
        """Checks may go otherwise, or their machine's clock, as soon as it is imposed."""
        if any(self._bounds.values()):
            self.world.schedule(0.0, self._compare)

    def _compare(self) -> bool:
        for machine in self.world.machines.values():
            goes = repr(machine.ailing), machine.drift, machine.slowness
            if self._went.get(machine.id) != goes:
                self._went[machine.id] = goes
                self._changed(machine)
        return False

    def _changed(self, machine: Machine) -> None:
        self._changes[machine.id] = change = self._changes.get(machine.id, 0) + 1
        for name, bound in self._bounds[machine.id].items():
            if name in machine.config.me.systems:
                after = bound / (1 + min(machine.drift, 0.0)) + CALLS * machine.slowness
                self.world.schedule(after, partial(self._look, machine, name, change))

    def _look(self, machine: Machine, name: str, change: int) -> bool:
        if self._changes[machine.id] == change and machine.running and not machine.leaving:
            ailing, says = machine.ailing, machine.standing(name)
            connected = machine.placement.connected(name)
            checked = machine.config.systems[name].check is not None
            fails = checked and (name in ailing.fails or name in ailing.hangs)
            flaps = checked and name in ailing.flaps
            if (fails or not connected) and says < EligibilityState.UNFIT:
                raise self.violated(f"{machine.id} says that it can serve {name}: {says.name}")
            well = connected and not fails and not flaps
            if well and says >= EligibilityState.UNFIT:
                raise self.violated(f"{machine.id} says that it cannot serve {name}: {says.name}")
        return False


class DrainHonoured(Invariant):
    """`flip drain`: a node that was told to serve nothing says so, over restarts too.

    And one that was told to serve again does not. Of a lost disk nothing is known.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._next = 0.0

    def stepped(self, now: float) -> None:
        """Look now and then."""
        if now < self._next:
            return
        self._next = now + LOOK
        for machine in self.world.machines.values():
            for name, drained in machine.told.items():
                says = machine.standing(name)
                if name not in machine.config.me.systems:
                    continue
                if machine.running and (
                    says < EligibilityState.DRAINED if drained else says is EligibilityState.DRAINED
                ):
                    told = "serve nothing" if drained else "serve again"
                    raise self.violated(
                        f"{machine.id} was told to {told} of {name}, and says {says.name}"
                    )


class NoNeedlessMove(Invariant):
    """While nobody is fit, data stays where it is; who waits takes nothing.

    By what a node itself knows: where all present servers of a system have said that they are
    unfit (and `all_unfit` is "stay"), it does not start `down` for what it holds alone; and
    one that is drained, or waits after it was away, begins to take nothing while another one
    is fit. Not counted: the `delay` in which several changes become one plan, and `alive` of an
    exclusive system, which its guard may start some time after it was told to.
    """

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Judge what moves."""
        name, point = call.system, (call.system, call.datum)
        settings = machine.config.systems.get(name)
        node = machine.node
        if (
            settings is None
            or node is None
            or machine.leaving
            or not node.parts.reconciler.readiness.open
        ):
            return
        reconciler = node.parts.reconciler.systems.get(name)
        if reconciler is None or reconciler.division.waiting:
            return  # of a newer plan, for `delay`
        if not begins(machine, call):
            return
        words = set(node.parts.reconciler.cluster_view.standings(name).values())
        if call.event == "down" and settings.all_unfit == "stay":
            if words == {EligibilityState.UNFIT} and releases_alone(machine, point):
                raise self.violated(f"{machine.id} lets go of {call.datum}, and nobody is fit")
        elif call.event == "alive" and point not in machine.served and not settings.exclusive:
            waits = machine.standing(name) in (EligibilityState.RETURNED, EligibilityState.DRAINED)
            if waits and EligibilityState.FIT in words:
                raise self.violated(f"{machine.id} takes {call.datum} although it is drained")


class FailbackRespected(Invariant):
    """`failback`: nothing moves back by itself, or not before its time.

    A node that has held a data point, and acted, and been fit, since before another one
    started or became fit again, or thawed and heard that it was voted down, does not start
    `down` for it in favour of that one within `failback` of that, unless an operator's command
    was taken by one of the two meanwhile, or packets were lost before the one that came back had
    the time to hear of the other (`GroundTruth.settling`), or before it was let in; nor before the
    one that lets go has heard of the other's new life at all.

    What counts is when a process takes the command, not when it is typed: who is dead or
    frozen then comes back first, and is told to serve at once only afterwards.

    Who has not acted yet in this life, because it waits for others, is unsure of what an
    earlier one held: whoever comes then starts with it. A node that thaws may refute the first
    vote that it finds, and never hear that there was a quorum of them; for all that it knows
    it was not away.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._waits: dict[str, float] = {}
        self._go_by()
        self._back: dict[tuple[str, str], float] = {}  # since when a node can serve a system
        self._lives: dict[str, Node] = {}
        self._acts: dict[str, float] = {}  # since when it has acted in this life
        self._thawed: dict[str, tuple[float, int]] = {}  # when, and what it knew of its downs
        self._since: dict[tuple[str, Point], float] = {}  # what is held, since when
        self._said: dict[tuple[str, str], EligibilityState] = {}
        self._let_in: dict[tuple[str, str], float] = {}  # when each had waited for long enough
        self._rough = 0.0  # when packets may have been lost last

    def _go_by(self) -> None:
        configs = self.truth.configs
        self._waits = {
            name: configs.systems[name].failback
            for name in configs.single - configs.altered
            if configs.systems[name].failback
        }

    def reconfigured(self, machine: Machine) -> None:
        """Who comes back is judged only where the rules for it have always been the same."""
        self._go_by()

    def process_changed(self, machine: Machine) -> None:
        """Who starts comes back; who thaws may have been away."""
        node = machine.node
        if not self._waits or node is None or not machine.running:
            return
        if self._lives.get(machine.id) is not node:
            self._lives[machine.id] = node
            self._acts.pop(machine.id, None)
            self._thawed.pop(machine.id, None)
            for name in self._waits:
                self._back[machine.id, name] = self.world.now
                self._said.pop((machine.id, name), None)
        else:
            known = node.parts.membership.roster.buried
            self._thawed[machine.id] = self.world.now, known

    def stepped(self, now: float) -> None:
        """Keep since when each acts."""
        if self._waits and len(self._acts) < len(self.world.machines):
            for machine in self.world.machines.values():
                node = machine.node
                if (
                    node is not None
                    and machine.id not in self._acts
                    and node.parts.reconciler.readiness.open
                ):
                    self._acts[machine.id] = now

    def standing_changed(self, machine: Machine, system: str, standing: EligibilityState) -> None:
        """Who can serve again comes back; who waited, and need not any more, was back before."""
        before = self._said.get((machine.id, system), EligibilityState.FIT)
        self._said[machine.id, system] = standing
        if before is EligibilityState.RETURNED and standing is EligibilityState.FIT:
            self._let_in[machine.id, system] = self.world.now
        if system in self._waits and before >= EligibilityState.UNFIT > standing:
            self._back[machine.id, system] = self.world.now

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Keep since when each holds what it holds."""
        if point[0] in self._waits:
            if serves:
                self._since[machine.id, point] = self.world.now
            else:
                self._since.pop((machine.id, point), None)

    def fault(self, text: str, began: bool) -> None:
        """Keep when packets may have been lost."""
        if self._waits and (self.truth.lossy or not self.world.network.whole):
            self._rough = self.world.now

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Judge for whom something is let go of."""
        point, failback = (call.system, call.datum), self._waits.get(call.system)
        held = self._since.get((machine.id, point))
        if failback is None or held is None or call.event != "down" or not begins(machine, call):
            return
        if not releases_alone(machine, point):
            return
        heir = machine.running_node.parts.reconciler.systems[call.system].owners.get(call.datum)
        if heir is None or heir == machine.id:
            return
        if not _knows_life(machine, self.world.machines[heir]):
            return
        if machine.standing(call.system) is not EligibilityState.FIT:
            return
        acts = self._acts.get(machine.id, self.world.now)
        thawed, _ = self._thawed.get(machine.id, (0.0, 0))
        came = self._back[machine.id, call.system]
        told = max(one.obeyed.get(call.system, 0.0) for one in (machine, self.world.machines[heir]))
        back = self._came_back(heir, call.system)
        here = max(held, acts, thawed, came, told, self._unheard(heir, call.system, back)) + SLACK
        if here < back and self.world.now < back + failback - SLACK:
            raise self.violated(
                f"{machine.id} lets go of {call.datum} for {heir}, which came back"
                f" {self.world.now - back:.3f} s ago"
            )

    def _unheard(self, heir: str, system: str, back: float) -> float:
        """When packets were lost last, if that kept the heir from hearing who serves.

        Later it has heard of them, and is kept out, unless it was let in since.
        """
        knew = self._rough > back + self.truth.settling
        return 0.0 if knew and self._let_in.get((heir, system), 0.0) < back else self._rough

    def _came_back(self, heir: str, system: str) -> float:
        back = self._back.get((heir, system), 0.0)
        thawed, known = self._thawed.get(heir, (0.0, 0))
        node = self.world.machines[heir].node
        if node is not None and node.parts.membership.roster.buried > known:
            return max(back, thawed)
        return back


class HealthyOwnerKept(Invariant):
    """Who serves well is not silenced for one that cannot.

    A fit node whose `alive` ended well does not start `down` for what it holds alone in favour of
    one whose `alive` has failed for it `CHANCES` times since it last ended well there, and would
    fail now, while nothing else was broken or mended. To find that out takes one try, that it
    held it before is worth another one, and so is a new start.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._in_vain: dict[tuple[str, Point], int] = {}
        self._given: set[tuple[str, Point]] = set()  # what was let go of in favour of whom
        self._well: set[tuple[str, Point]] = set()  # where `alive` ended well last

    def fault(self, text: str, began: bool) -> None:
        """What was broken or mended may have to do with it."""
        self._in_vain.clear()

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        """So may a link."""
        self._in_vain.clear()

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Keep what failed after somebody had let go of it."""
        tried = machine.id, (call.system, call.datum)
        if call.event != "alive":
            return
        if good:
            self._in_vain.pop(tried, None)
            self._well.add(tried)
        else:
            self._well.discard(tried)
            if tried in self._given:
                self._in_vain[tried] = self._in_vain.get(tried, 0) + 1
        self._given.discard(tried)

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Judge for whom something is let go of."""
        point = call.system, call.datum
        if call.event != "down" or not self.truth.single(point) or not begins(machine, call):
            return
        if machine.node is None:
            return  # the guard lets go by itself
        if (
            not releases_alone(machine, point)
            or machine.standing(call.system) is not EligibilityState.FIT
        ):
            return
        heir = machine.running_node.parts.reconciler.systems[call.system].owners.get(call.datum)
        if heir is None or heir == machine.id or (machine.id, point) not in self._well:
            return
        self._given.add((heir, point))
        fails = {("alive", member) for member in (call.datum, *call.members)}
        other = self.world.machines[heir]
        if self._in_vain.get((heir, point), 0) >= CHANCES and fails & (
            other.failing | other.hanging
        ):
            raise self.violated(f"{machine.id} lets go of {call.datum} for {heir}, which cannot")


def begins(machine: Machine, call: HookCall) -> bool:
    """Whether this is the first program of a call: a group has more."""
    system = machine.config.systems.get(call.system)
    known = system is not None and call.datum in system.points
    members = system.points[call.datum].members if system and known else call.members
    first = members[-1] if call.event == "down" else members[0]
    return call.members in (members, (first,))


def releases_alone(machine: Machine, point: Point) -> bool:
    """Whether a node that serves something lets go of it of its own accord.

    Where its right to it has run out, or its configuration has another place for it or none, it
    has no choice.
    """
    parts = machine.running_node.parts
    reconciler = parts.reconciler.systems.get(point[0])
    if reconciler is None:
        return False  # an earlier life left it, and this one's file has no such system
    holding = reconciler.holdings.get(point[1])
    right = parts.grants.rights.get(point[0])
    return (
        point in machine.served
        and not reconciler.ending
        and not machine.leaving
        and holding is not None
        and holding.phase is Phase.RELEASING
        and not holding.failures
        and holding.outdated is None
        and point[1] in reconciler.points
        and not parts.reconciler.cluster_view.claims(*point)
        and not (right is not None and right.lapsed(point[1]))
    )


def _knows_life(machine: Machine, other: Machine) -> bool:
    """Whether a node has heard of the present incarnation of another one."""
    if other.node is None:
        return True
    known = machine.running_node.parts.membership.roster[other.id].heard
    return known >= other.node.parts.membership.own.record.incarnation
