"""Everything that happened in a simulated world, written down while it happens."""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Set
from functools import partial
from itertools import combinations
from typing import NamedTuple

from flip.allocation.topology import TOPOLOGIES
from flip.config import Config, System
from flip.errors import BadFault
from flip.membership.roster import State
from flip.programs.runner import HookCall
from flip.reconciler.cluster_view import candidates
from flip.simulation.faults import Fault, read
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.placement import Point, provided
from flip.simulation.report.series import Series
from flip.simulation.world import World
from flip.wire.eligibility import EligibilityState


class ProcessState(enum.Enum):
    """What a machine's process does."""

    STOPPED = "stopped"
    RUNNING = "running"
    FROZEN = "frozen"
    LEAVING = "leaving"


class Sharing(enum.Enum):
    """How several machines come to serve one data point.

    TOGETHER: two of them run and reach each other, and could settle it.
    APART: two of them have a process, and cannot hear each other.
    LEFTOVER: all but one have no process: what a killed node left behind.
    """

    NONE = "none"
    LEFTOVER = "leftover"
    APART = "apart"
    TOGETHER = "together"


class FaultMark(NamedTuple):
    """A fault began, or (`began` False) ended."""

    at: float
    text: str
    began: bool

    @property
    def what(self) -> str:
        """The text without the time."""
        return self.text if self._fault is None else self._fault.what

    @property
    def word(self) -> str:
        """What it is called in capitals."""
        if not self.began:
            return "END OF"
        return Fault.word if self._fault is None else self._fault.word

    @property
    def _fault(self) -> Fault | None:
        try:
            return read(self.text)
        except BadFault:  # not of a schedule: somebody says in other words what happened
            return None


class View(NamedTuple):
    """The node `by` came to think something else of `member`."""

    at: float
    by: str
    member: str
    before: State
    after: State


class HookChange(NamedTuple):
    """A hook began (`good` None), or ended well or not."""

    at: float
    id: str
    event: str
    point: Point
    good: bool | None


class LinkMark(NamedTuple):
    """An interface with addresses came up, or (`up` False) went down or away."""

    at: float
    id: str
    interface: str
    up: bool


class EligibilityChange(NamedTuple):
    """What a node said of how well it can serve a system, from then on."""

    at: float
    id: str
    system: str
    standing: EligibilityState


class Lapse(NamedTuple):
    """A kernel ended the lifetime of an address of a data point."""

    at: float
    id: str
    point: Point


class Answer(NamedTuple):
    """A node goes by a new configuration, or says why not."""

    at: float
    id: str
    refusal: str | None


class Recording(WorldObserver):
    """Written while a world runs; times are those of its clock.

    :ivar configs: the newest configuration that any machine goes by.
    :ivar points: every data point that there ever was, with its system as it was last.
    :ivar life: per machine, what its process does.
    :ivar touch: per machine, whether its node believes to reach a quorum.
    :ivar sound: the ids of the machines whose process runs, is not about to leave, and
        in truth reaches a quorum directly and is reached by it. A witness counts for one more,
        and so does each server that is off by an operator's word.
    :ivar able: per system, those of them that are to be given its data, by what each says of
        how well it can serve: the fit ones, if there are any.
    :ivar served: per machine and data point, from the start of `alive` to the end of `down`.
    :ivar live: the same, from the good end of `alive` to the start of `down`, or to the end
        of the process, without the time in which a link is down: surely live.
    :ivar answering: the same for whoever asks that machine: it does not matter whether the process
        that made it live still runs.
    :ivar asked: per data point with one owner, the machine that its clients are sent to: the
        last that announced it, or whose `alive` ended well.
    :ivar sharing: per data point with one owner that ever had two owners.
    :ivar rates: per second of the run, datagrams and bytes sent by each machine in it.
    :ivar end: when the run ended.
    """

    def __init__(self, world: World) -> None:
        ids = world.machines
        self.configs: Series[Config] = Series(world.base)
        self.points: dict[Point, System] = {}
        self.answers: list[Answer] = []
        self.end = 0.0
        self.faults: list[FaultMark] = []
        self.views: list[View] = []
        self.hooks: list[HookChange] = []
        self.links: list[LinkMark] = []
        self.words: list[EligibilityChange] = []
        self.lapses: list[Lapse] = []
        self.life = {id: Series(ProcessState.STOPPED) for id in ids}
        self.has_quorum = {id: Series(False) for id in ids}
        self.sound: Series[frozenset[str]] = Series(frozenset())
        self.able: dict[str, Series[frozenset[str]]] = {}
        self.served: dict[tuple[str, Point], Series[bool]] = {}
        self.live: dict[tuple[str, Point], Series[bool]] = {}
        self.answering: dict[tuple[str, Point], Series[bool]] = {}
        self.asked: dict[Point, Series[str | None]] = {}
        self.sharing: dict[Point, Series[Sharing]] = {}
        self.sent: Counter[str] = Counter()
        self.sent_bytes: Counter[str] = Counter()
        self._world = world
        self._owners: dict[Point, set[str]] = {}
        self._shared: set[Point] = set()  # those with several owners
        self._touched: set[Point] = set()  # those whose owners changed in this step
        self._sure: set[tuple[str, Point]] = set()
        self._made: set[tuple[str, Point]] = set()  # the same, whatever became of the process
        self._by_hooks: set[str] = set()
        self._go_by(world.base)
        self._cuts = -1
        self._confirmed: Counter[str] = Counter()  # how many are off by that word, at each machine
        world.observe(self)

    @property
    def config(self) -> Config:
        """The newest configuration."""
        return self.configs.now

    def _go_by(self, config: Config) -> None:
        self.configs.set(self._world.now, config)
        for name, system in config.systems.items():
            self.able.setdefault(name, Series(frozenset()))
            self.points.update(((name, datum), system) for datum in system.data)
            (self._by_hooks.discard if provided(system) else self._by_hooks.add)(name)

    def reconfigured(self, machine: Machine) -> None:
        self._go_by(self._world.base)
        self._cuts = -1
        if machine.id in self.life:
            self.answers.append(Answer(self._world.now, machine.id, None))
        else:
            self.life[machine.id] = Series(ProcessState.STOPPED)
            self.has_quorum[machine.id] = Series(False)

    def refused(self, machine: Machine, why: str) -> None:
        self.answers.append(Answer(self._world.now, machine.id, why))

    def finish(self) -> None:
        """The run is over."""
        world = self._world
        self.end = world.now
        by_address = {machine.address: id for id, machine in world.machines.items()}
        for counts, found in (
            (world.network.sent, self.sent),
            (world.network.sent_bytes, self.sent_bytes),
        ):
            found.update({by_address[address]: count for address, count in counts.items()})

    def owners(self, point: Point, at: float) -> list[str]:
        """The machines that served a data point at a time."""
        return [
            id for (id, other), series in self.served.items() if other == point and series.at(at)
        ]

    def fault(self, text: str, began: bool) -> None:
        self.faults.append(FaultMark(self._world.now, text, began))
        self._cuts = -1

    def process_changed(self, machine: Machine) -> None:
        now = self._world.now
        self._cuts = -1
        if machine.node is not None and self.life[machine.id].now is ProcessState.STOPPED:
            machine.node.parts.membership.on_touch(partial(self._note_touch, machine))
        self.life[machine.id].set(now, _life(machine))
        if machine.node is None:
            for id, point in [*self._sure]:
                if id == machine.id:  # its next process has to make sure of it
                    self._be_sure(machine, point, False)
        self._note_touch(machine)

    def _note_touch(self, machine: Machine) -> None:
        in_touch = machine.node is not None and machine.node.parts.membership.in_touch
        self.has_quorum[machine.id].set(self._world.now, in_touch)

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        self.views.append(View(self._world.now, machine.id, member, before, after))
        confirmed = len(_confirmed(machine))
        if confirmed != self._confirmed[machine.id]:
            self._confirmed[machine.id] = confirmed
            self._cuts = -1

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        point = call.system, call.datum
        self.hooks.append(HookChange(self._world.now, machine.id, call.event, point, None))
        if call.event == "down":
            self._made.discard((machine.id, point))
            self._be_sure(machine, point, False)

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        point = call.system, call.datum
        self.hooks.append(HookChange(self._world.now, machine.id, call.event, point, good))
        if call.event == "alive":
            (self._made.add if good else self._made.discard)((machine.id, point))
            self._be_sure(machine, point, good and machine.node is not None)
            if good and call.system in self._by_hooks:
                self.announced(machine, point)

    def announced(self, machine: Machine, point: Point) -> None:
        """Whoever speaks last is believed."""
        self.asked.setdefault(point, Series(None)).set(self._world.now, machine.id)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        self._set(self.served, machine, point, serves)
        if not serves and point[0] in self._by_hooks:
            self._made.discard((machine.id, point))
        self._judge_live(machine, point)
        owners = self._owners.setdefault(point, set())
        (owners.add if serves else owners.discard)(machine.id)
        if TOPOLOGIES[self.points[point].type].single_owner:
            self._touched.add(point)  # to be judged at the end of the step

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        self.links.append(LinkMark(self._world.now, machine.id, interface, up))
        for point in sorted(machine.served):
            self._judge_live(machine, point)

    def standing_changed(self, machine: Machine, system: str, standing: EligibilityState) -> None:
        self.words.append(EligibilityChange(self._world.now, machine.id, system, standing))
        self._cuts = -1

    def lapsed(self, machine: Machine, point: Point) -> None:
        self.lapses.append(Lapse(self._world.now, machine.id, point))

    def _be_sure(self, machine: Machine, point: Point, sure: bool) -> None:
        (self._sure.add if sure else self._sure.discard)((machine.id, point))
        self._judge_live(machine, point)

    def _judge_live(self, machine: Machine, point: Point) -> None:
        key, is_there = (machine.id, point), point in machine.served and machine.whole(point)
        self._set(self.live, machine, point, is_there and key in self._sure)
        # The kernel answers for an address as soon as it is there.
        is_made = key in self._made or point[0] not in self._by_hooks
        self._set(self.answering, machine, point, is_there and is_made)

    def _set(
        self,
        where: dict[tuple[str, Point], Series[bool]],
        machine: Machine,
        point: Point,
        value: bool,
    ) -> None:
        key = machine.id, point
        if key in where or value:
            where.setdefault(key, Series(False)).set(self._world.now, value)

    def stepped(self, now: float) -> None:
        if self._world.network.changes != self._cuts:
            self._cuts = self._world.network.changes
            self.sound.set(now, frozenset(self._find_sound()))
            for name, able in self.able.items():
                able.set(now, self._find_able(name))
            self._judge(self._shared | self._touched)
        elif self._touched:
            self._judge(self._touched)

    def _find_sound(self) -> list[str]:
        machines = [
            machine
            for machine in self._world.machines.values()
            if machine.running and not machine.leaving
        ]
        return [
            machine.id
            for machine in machines
            if len(
                {other.id for other in machines if self._mutual(machine, other)}
                | _confirmed(machine)
            )
            >= self._world.needed(machine.id)
        ]

    def _find_able(self, name: str) -> frozenset[str]:
        if name not in self.config.systems:
            return frozenset()
        servers = [id for id in self.config.servers_of(name) if id in self.sound.now]
        standings = {id: self._world.machines[id].standing(name) for id in servers}
        return candidates(standings, self.config.systems[name].all_unfit).servers

    def _mutual(self, one: Machine, two: Machine) -> bool:
        return self._world.network.mutual(one.address, two.address)

    def _judge(self, points: Set[Point]) -> None:
        """Say how data points are shared; it stays so until owners, processes or cuts change."""
        for point in sorted(points):
            sharing = self._sharing_of(point)
            if sharing is not Sharing.NONE:
                self._shared.add(point)
            elif point in self._shared:
                self._shared.discard(point)
            else:
                continue
            self.sharing.setdefault(point, Series(Sharing.NONE)).set(self._world.now, sharing)
        self._touched.clear()

    def _sharing_of(self, point: Point) -> Sharing:
        owners = [self._world.machines[id] for id in sorted(self._owners[point])]
        if len(owners) < 2:
            return Sharing.NONE
        pairs = list(combinations(owners, 2))
        if any(a.running and b.running and self._mutual(a, b) for a, b in pairs):
            return Sharing.TOGETHER
        if any(a.node is not None and b.node is not None for a, b in pairs):
            return Sharing.APART
        return Sharing.LEFTOVER


def _confirmed(machine: Machine) -> Set[str]:
    """The servers of which this machine's node was told that they are off."""
    return machine.running_node.parts.membership.roster.confirmed


def _life(machine: Machine) -> ProcessState:
    if machine.node is None:
        return ProcessState.STOPPED
    if not machine.running:
        return ProcessState.FROZEN
    return ProcessState.LEAVING if machine.leaving else ProcessState.RUNNING
