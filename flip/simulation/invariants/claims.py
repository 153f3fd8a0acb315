"""Who may begin to hold something, and that claims and journals tell the truth about it."""

from __future__ import annotations

from flip.membership.detector import rotation
from flip.membership.roster import Change
from flip.node import Node
from flip.programs.runner import HookCall
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import STRETCH, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.placement import Point
from flip.simulation.world import World
from flip.wire.claims import Phase
from flip.wire.messages import Status

LATE = 0.1  # seconds after it stood still in which a guard starts what it was told before
CALM = 4.0  # seconds together after which members know of each other's claims


class Minority(Invariant):
    """Invariant 4, R1: a minority never starts to hold anything.

    A node whose `alive` hook starts for what it does not serve already is in touch
    and settled, unless the hook is a retry, or it claims that it holds the data point, and
    has served it in this life: it has told the others so since, and begins nothing. What
    it holds may have gone away without its doing, and R6 has `alive` run for what is kept:
    an interface was unplugged, or the node stood still, and the kernel, which counts whole
    seconds, has ended an exclusive address up to one before its grants. An ordinary address
    that ran out is no longer held.

    And the node is right about being in touch: it has not
    reached the same few, less than a quorum, itself included, directly or through
    one helper, for more than `rotation + 4 * ping_timeout` seconds (a rotation finds
    out that members are gone, a probe of the sickest node takes four timeouts).
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._served: dict[tuple[str, Point], Node | None] = {}  # the process that did, at last

    def lapsed(self, machine: Machine, point: Point) -> None:
        """Without grants nobody can say that it may come back."""
        if not machine.exclusive(point[0]):
            self._served.pop((machine.id, point), None)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Keep in whose life it came."""
        if serves:
            self._served[machine.id, point] = machine.node

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Judge what begins to be held."""
        point = call.system, call.datum
        if call.event != "alive":
            return
        parts = machine.running_node.parts
        holding = parts.reconciler.systems[call.system].holdings[call.datum]
        served = self._served.get((machine.id, point)) is machine.node
        held = served and (point in machine.served or holding.phase is Phase.HELD)
        self._served[machine.id, point] = machine.node  # what an earlier life left is there already
        if held or holding.error is not None:
            return
        if self.world.now - machine.guards_thawed < LATE:
            return  # it was ordered before; the grants that it has still count
        if not parts.membership.settled:
            raise self.violated(f"{machine.id} takes {call.datum} although it has not settled")
        config = self.truth.configs.slowest
        alone = self.truth.alone(machine.id)
        if alone > rotation(config) + STRETCH * config.ping_timeout:
            raise self.violated(
                f"{machine.id} takes {call.datum} although it has reached no quorum"
                f" for {alone:.3f} s"
            )


class BreakBeforeMake(Invariant):
    """R2: nobody takes what another one has.

    A node whose `alive` hook starts claims the data point. It knows of no member, neither
    down nor left, that claims what it begins to take, other than by taking it as well
    (exclusive systems ask voters in place of that). And no other running node serves a
    shard's data point that it begins to take, if the two have reached each other for `CALM`
    seconds without a break (`GroundTruth.together`): whatever became of others meanwhile, whoever
    was drained, fell ill or left, and whoever else began at the same moment.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._lives: dict[tuple[str, Point], Node | None] = {}  # in which each began it last

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Judge what begins to be held."""
        point = call.system, call.datum
        if call.event != "alive":
            return
        claims = machine.running_node.parts.membership.own.claims
        if call.datum not in claims.get(call.system, {}):
            raise self.violated(f"{machine.id} runs alive for {call.datum} without a claim")
        begun = self._lives.get((machine.id, point)) is machine.node
        self._lives[machine.id, point] = machine.node
        fresh = not (begun and point in machine.served) and self.truth.single(point)
        if fresh and not machine.exclusive(call.system):
            self._judge_knowledge(machine, point)
        if fresh:
            self._judge(machine, point)

    def _judge_knowledge(self, taker: Machine, point: Point) -> None:
        reconciler = taker.running_node.parts.reconciler
        if reconciler.systems[point[0]].holdings[point[1]].error is not None:
            return  # it began to take it before
        for id, phase in reconciler.cluster_view.claims(*point).items():
            if phase is not Phase.TAKING:
                name = phase.name if phase is not None else "perhaps"
                raise self.violated(f"{taker.id} takes {point[1]} that {id} claims ({name})")

    def _judge(self, taker: Machine, point: Point) -> None:
        for machine in self.truth.running():
            if (
                machine is not taker
                and point in machine.served
                and self.truth.together(taker.id, machine.id) > CALM
            ):
                raise self.violated(f"{taker.id} takes {point[1]} although {machine.id} has it")


class ClaimsPersisted(Invariant):
    """R3 and invariant 7: what a machine serves, its node claims and its journal names.

    After every step, and at the moment at which an `alive` hook starts: every data
    point that a machine serves while its process runs is claimed in that node's
    own record, and is in the journal on disk, or the journal on disk is known to
    be incomplete (then the next life counts everything as its own). So a crash
    between any two steps, or between the journal's write and the hook's start,
    makes no node forget what it may still hold. A node that says that it left
    serves nothing (R5). Not counted: what no file names any more, after the journal that did
    was lost.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._dirty: dict[str, Machine] = {}
        self._followed: dict[str, object] = {}

    def process_changed(self, machine: Machine) -> None:
        """Follow the claims of a new process."""
        node = machine.node
        if node is not None and self._followed.get(machine.id) is not node:
            self._followed[machine.id] = node

            def changed(change: Change) -> None:
                if change.member == machine.id:
                    self._dirty[machine.id] = machine
                    self._judge_farewell(machine)

            node.parts.membership.roster.subscribe(changed)
        self._dirty[machine.id] = machine

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Killed now, the node would have to know."""
        if call.event == "alive":
            self._judge_journal(machine, [(call.system, call.datum)])

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Look again after this step."""
        self._dirty[machine.id] = machine

    def stepped(self, now: float) -> None:
        """Judge the machines about which something changed."""
        if self._dirty:
            machines, self._dirty = self._dirty, {}
            for machine in machines.values():
                if machine.node is not None:
                    known = [one for one in sorted(machine.served) if not _forgotten(machine, one)]
                    self._judge_claims(machine, known)
                    self._judge_journal(machine, known)

    def _judge_farewell(self, machine: Machine) -> None:
        # Not after the step: the process ends with it.
        node = machine.node
        left = node is not None and node.parts.membership.own.record.status == Status.LEFT
        if left and machine.served:
            raise self.violated(f"{machine.id} leaves, and serves {sorted(machine.served)}")

    def _judge_claims(self, machine: Machine, points: list[Point]) -> None:
        claims = machine.running_node.parts.membership.own.claims
        for system, datum in points:
            if datum not in claims.get(system, {}):
                raise self.violated(f"{machine.id} serves {datum} and does not claim it")

    def _judge_journal(self, machine: Machine, points: list[Point]) -> None:
        recorded = machine.disk.recorded()
        missing = [] if recorded is None else [point for point in points if point not in recorded]
        if missing:
            raise self.violated(f"the journal of {machine.id} does not name {missing[0][1]}")


def _forgotten(machine: Machine, point: Point) -> bool:
    """Whether nothing is left that could tell this process of a data point."""
    system = machine.config.systems.get(point[0])
    named = system is not None and point[1] in system.data
    return not (named or machine.running_node.journal.clean)
