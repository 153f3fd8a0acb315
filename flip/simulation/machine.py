"""A machine of the simulation: its disk, its clock, its processes, and what is live on it."""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import Any

from twisted.internet.defer import Deferred

from flip.config import Config
from flip.guard.takeover import OrphanedHook
from flip.kernel.interface import AddAddress, Address, Assigned, Link, RemoveAddress
from flip.membership.roster import Change, State
from flip.node import Node
from flip.programs.call import HookCall
from flip.simulation.clock import Clock
from flip.simulation.disk import MemoryDisk
from flip.simulation.distributions import Distribution, Uniform
from flip.simulation.environment import Environment
from flip.simulation.placement import Placement, Point, interfaces
from flip.simulation.reactor import WORK, VirtualReactor
from flip.simulation.stack import Stack
from flip.wire.eligibility import EligibilityState, standing

START = 1_700_000_000.0  # the wall clock when the virtual clock shows 0
DAEMON = "flip"  # the process that runs the node
HOOK_TIME = Uniform(0.005, 0.04)  # of a hook that sets an address


@dataclass
class FailingSystems:
    """The systems that a machine cannot serve well: how their checks go."""

    fails: set[str] = field(default_factory=set)
    hangs: set[str] = field(default_factory=set)
    flaps: set[str] = field(default_factory=set)


class Machine:
    """A host: its disk and what it serves outlive the processes that run on it.

    :ivar served: the data points of which anything is live here: what hooks made so, counted
        from the start of `alive` to the end of `down`, or addresses that are in the `stack`.
        Changed by `serve` and `cease` only.
    :ivar ailing: whose health checks go wrong.
    :ivar drained: what an operator last said of each system.
    :ivar obeyed: per system, when a process last took what an operator said of it.
    :ivar told: and what that was, for as long as its disk is kept.
    :ivar overruns: the chance that what the stack tells a process does not fit its socket.
    :ivar uplink: the interface that the gossip goes over, too; None: one of its own.
    :ivar processes: the reactor of each process that runs, by the process's name.
    :ivar retired: it is no server of the cluster, not yet or no more, and nobody starts it.
    :ivar node: what the daemon runs, None while there is none; `reactor` is its reactor.
    :ivar failing: (event, datum) whose hook fails; also `hanging` ones, and `slow`
        ones, which end well just before their timeout.
    :ivar state_calls: by system and member, the last state hook call.
    :ivar file: its configuration file; None if its node takes no part in the consensus.
    :ivar interfaces: all that it has had; `lacks`: those that it will never have.
    :ivar pids: the process ids that are to be given out.
    :ivar guards_starve: the guards get no processor, nor does one that starts.
    :ivar guards_thawed: when they went on last, or a daemon did whose guard had died: with what
        they were told before.
    :ivar turn: which process has its turn to run hooks: a guard, or the daemon in its place.
    :ivar left_running: the hooks that a guard leaves behind should it be killed now.
    :ivar guarded_hooks: the process ids of those that run, of all guards.
    :ivar running_hooks: what ends each hook of an ordinary system, well or not, and who ran it.
    """

    def __init__(self, world: Environment[Machine], config: Config, disk: MemoryDisk) -> None:
        self.id = config.id
        self.config = config
        self.disk = disk
        self.world = world
        self.clock = Clock(world.agenda)
        self.rng = random.Random(f"{world.seed} {self.id}")
        self.served: set[Point] = set()
        self._members: dict[Point, set[str]] = {}  # of what is served by hooks: what is live
        self.ailing = FailingSystems()
        self.drained: dict[str, bool] = {}
        self.obeyed: dict[str, float] = {}
        self.told: dict[str, bool] = {}
        self.overruns = 0.0
        self.uplink: str | None = None
        self.processes: dict[str, VirtualReactor] = {}
        self.node: Node | None = None
        self.reactor: VirtualReactor | None = None
        self.hook_time: Distribution = HOOK_TIME
        self.failing: set[tuple[str, str]] = set()
        self.hanging: set[tuple[str, str]] = set()
        self.slow: set[tuple[str, str]] = set()
        self.state_calls: dict[tuple[str, str], str] = {}
        self.runs: list[tuple[float, str, str]] = []
        self.wall_offset = 0.0
        self.leaving = self.retired = False
        self.stopped = False  # the node ended by itself
        self.file: Mapping[str, Any] | None = None
        self.disks_lost = 0
        self.pids = count(1)
        self.guards_starve = False
        self.guards_thawed = -math.inf
        self.turn: str | None = None
        self.left_running: dict[Point, OrphanedHook] = {}
        self.guarded_hooks: set[int] = set()
        self.running_hooks: dict[Callable[[bool], None], VirtualReactor] = {}
        self.stack = Stack(
            world.agenda,
            self.clock,
            random.Random(f"{world.seed} {self.id} stack"),
            (),
            len(world.machines),
        )
        self.interfaces: set[str] = set()
        self.lacks: set[str] = set()
        self._equip(config)
        self.stack.watch(self)
        self.stack.lapsing = self._lapsing
        self.stack.refuses = self._refuses
        self.placement = Placement(config, self.stack)
        self._slowness = WORK
        self._standings: dict[str, EligibilityState] = {}
        self._lives = 0

    @property
    def address(self) -> str:
        return self.config.me.ip

    @property
    def running(self) -> bool:
        """Whether the daemon runs and is not frozen."""
        return self.reactor is not None and not self.reactor.frozen

    @property
    def has_left(self) -> bool:
        """Whether the daemon has announced its departure, but still runs."""
        return self.leaving and self.node is not None and self.state(self.id) is State.LEFT

    def exclusive(self, system: str) -> bool:
        """Whether a system is exclusive by this machine's configuration."""
        systems = self.config.systems
        return system in systems and systems[system].exclusive

    @property
    def guards(self) -> dict[str, VirtualReactor]:
        """The guards that run, by name: of this daemon, and maybe of an earlier one."""
        return {name: one for name, one in self.processes.items() if name != DAEMON}

    @property
    def guarded(self) -> bool:
        """Whether anything runs here that lets go of exclusive data points in time."""
        return self.running or any(not guard.frozen for guard in self.guards.values())

    @property
    def running_node(self) -> Node:
        """The node of this machine's daemon, also while that is frozen.

        :raises AssertionError: none runs here.
        """
        if self.node is None:
            raise AssertionError(f"no process runs on {self.id}")
        return self.node

    @property
    def slowness(self) -> float:
        """Seconds that every call of this machine's processes takes: each timer, each packet."""
        return self._slowness

    @slowness.setter
    def slowness(self, seconds: float) -> None:
        self._slowness = seconds
        for reactor in self.processes.values():
            reactor.work = seconds

    @property
    def drift(self) -> float:
        """Seconds that the machine's clocks gain in a second."""
        return self.clock.drift

    @drift.setter
    def drift(self, drift: float) -> None:
        self.clock.drift = drift
        self.stack.replan()
        for reactor in self.processes.values():
            reactor.plan()

    def wall(self) -> float:
        """The wall clock: the same crystal as the monotonic one, and steps."""
        return START + self.clock.seconds() + self.wall_offset

    def spawn(self, name: str) -> VirtualReactor:
        """The reactor of a new process, which ends with `end` or with the machine."""
        world = self.world
        reactor = VirtualReactor(self.address, world.network, world.agenda, self.clock)
        reactor.work = self._slowness
        self.processes[name] = reactor
        return reactor

    def end(self, name: str, *, silently: bool = False) -> None:
        """End a process at once.

        :param silently: its peers hear nothing of it.
        """
        self.processes.pop(name).die(silently=silently)
        if self.turn == name:
            self.turn = None

    def start(self, config: Config | None = None) -> None:
        """Start the daemon, unless nobody would."""
        if self.retired:
            return
        self.adopt(config or self.config)
        self.leaving = self.stopped = False
        self._standings.clear()
        self._lives += 1
        self.reactor = self.spawn(DAEMON)
        self.node = self.world.daemon(self, self.reactor, self._lives)
        self.world.note(f"{self.id} starts")
        self.node.startService()
        self.node.parts.membership.roster.subscribe(self._member_changed)
        self._process_changed()
        self._judge_standings()  # it may have been drained before

    def adopt(self, config: Config) -> None:
        """Have another configuration, for a node that runs or the next one."""
        if config != self.config:
            self.config = config
            self._equip(config)
            self.placement.adopt(config)
            for reconfigured in self.world.observers.reconfigured:
                reconfigured(self)

    def _equip(self, config: Config) -> None:
        """Have all interfaces that a configuration names."""
        for name in interfaces(config):
            if name not in self.interfaces | self.lacks:  # it may be pulled out at the moment
                self.interfaces.add(name)
                self.stack.plug_in(name)

    def stop(self) -> None:
        """The node ends by itself."""
        self.stopped = True
        self.kill()

    def kill(self) -> None:
        """SIGKILL of the daemon: the machine goes on, and so do the hooks that run."""
        assert self.reactor is not None
        self._end_daemon(f"{self.id} is killed", silently=False)

    def _end_daemon(self, text: str, *, silently: bool) -> None:
        self.world.note(text)
        self.end(DAEMON, silently=silently)
        self.reactor = self.node = None
        self._process_changed()

    def reboot(self) -> None:
        """The machine's power fails: what it served is gone."""
        if self.reactor is not None:
            self._end_daemon(f"{self.id} loses its power", silently=True)
        self.guarded_hooks.clear()
        self.state_calls = {}
        for name in list(self.processes):
            self.end(name, silently=True)
        self.disk.lose_power(self.rng)
        self.stack.lose_power()
        for point in sorted(self.served):
            self.cease(point)

    def lose_disk(self) -> None:
        """The disk is replaced by an empty one."""
        self.told.clear()
        self.disks_lost += 1
        self.disk.lose()

    def leave(self) -> Deferred[None]:
        """SIGTERM; fires when the process has ended."""
        node = self.running_node
        self.world.note(f"{self.id} is asked to leave")
        self.leaving = True
        self._process_changed()
        return node.stopService().addCallback(lambda _: self.kill())

    def freeze(self, name: str = DAEMON) -> None:
        """SIGSTOP of a process."""
        self.world.note(f"{self.id} freezes")
        self.processes[name].freeze()
        self._process_changed()

    def thaw(self, name: str = DAEMON) -> None:
        """SIGCONT."""
        self.world.note(f"{self.id} thaws")
        reactor = self.processes[name]
        reactor.frozen = False
        if not self.guards:
            self.guards_thawed = self.world.now
        self._process_changed()
        reactor.thaw(sockets_first=self.rng.random() < 0.5)

    def kill_guard(self) -> None:
        """SIGKILL of the guard; of all of them, should one of an earlier daemon be left."""
        self.world.note(f"{self.id}: its guard is killed")
        for name in self.guards:
            self.end(name)
        self._process_changed()

    def freeze_guard(self) -> None:
        """SIGSTOP of the guard."""
        for name in self.guards:
            self.freeze(name)

    def starve_guards(self) -> None:
        """Other work takes the whole processor from the guard, and from one that starts."""
        self.guards_starve = True
        self.freeze_guard()

    def feed_guards(self) -> None:
        """They get their processor back."""
        self.guards_starve = False
        self.thaw_guard()

    def thaw_guard(self) -> None:
        """SIGCONT of the guard, unless it was replaced in the meantime."""
        self.guards_thawed = self.world.now
        for name in self.guards:
            self.thaw(name)

    def hook_started(self, call: HookCall) -> None:
        """A hook begins to run here."""
        self.runs.append((self.world.now, call.event, call.datum))
        self.world.note(f"{self.id}: {call.event} {call.datum}")
        for hook_started in self.world.observers.hook_started:
            hook_started(self, call)

    def hook_ended(self, call: HookCall, good: bool) -> None:
        """A hook has ended here; its process may be gone by now."""
        self.world.note(f"{self.id}: {call.event} {call.datum} {'done' if good else 'failed'}")
        for hook_ended in self.world.observers.hook_ended:
            hook_ended(self, call, good)

    def serve(self, point: Point, member: str | None = None) -> None:
        """Make a data point live here, or a member of it, as an `alive` hook does."""
        self._members.setdefault(point, set()).add(point[1] if member is None else member)
        if point not in self.served:
            self.served.add(point)
            for served_changed in self.world.observers.served_changed:
                served_changed(self, point, True)

    def cease(self, point: Point, member: str | None = None) -> None:
        """A data point, or a member of it, is no longer live here, as after a `down` hook."""
        left = self._members.get(point, set())
        left.discard(member) if member is not None else left.clear()
        if point in self.served and not left:
            self.served.discard(point)
            for served_changed in self.world.observers.served_changed:
                served_changed(self, point, False)

    def whole(self, point: Point) -> bool:
        """Whether all members of a data point are live here, and can be reached."""
        if self.placement.addresses_of(point):
            return self.placement.whole(point)
        system, datum = self.config.systems.get(point[0]), point[1]
        if system is None or datum not in system.points:
            return True  # what is left of it is all that there ought to be
        return self._members.get(point, set()).issuperset(system.points[datum].members)

    def has(self, point: Point, member: str) -> bool:
        """Whether a member of a data point is live here, by its hooks."""
        return member in self._members.get(point, ())

    def take_away(self, point: Point) -> None:
        """Somebody ends a data point here by hand."""
        for address in self.placement.addresses_of(point):
            self.stack.remove(address)
        self.cease(point)

    def announce(self, address: Address) -> None:
        """Tell the neighbours, who are always reached, that an address is here."""
        point = self.placement.point_of(address)
        if point is not None:
            for announced in self.world.observers.announced:
                announced(self, point)

    def assigned(self, address: Address, assigned: Assigned) -> None:
        """An address is there: what it belongs to is served, also while the link is down.

        Part of `flip.simulation.stack.Watcher`, as the next two.
        """
        point = self.placement.point_of(address)
        if point is not None:
            self.serve(point)

    def vanished(self, address: Address) -> None:
        point = self.placement.point_of(address)
        if point is not None and self.placement.gone(point):
            self.cease(point)

    def link_changed(self, name: str, link: Link | None) -> None:
        up = link is not None and link.up
        if name == self.uplink:
            self.world.network.attach(self.address, up)
        for link_changed in self.world.observers.link_changed:
            link_changed(self, name, up)

    def _lapsing(self, address: Address) -> None:
        point = self.placement.point_of(address)
        if point is not None:
            for lapsed in self.world.observers.lapsed:
                lapsed(self, point)

    def _refuses(self, change: AddAddress | RemoveAddress) -> bool:
        """Whether the kernel fails where a hook would."""
        point = self.placement.point_of(change.address)
        event = "alive" if isinstance(change, AddAddress) else "down"
        return point is not None and (event, point[1]) in self.failing

    def _process_changed(self) -> None:
        for process_changed in self.world.observers.process_changed:
            process_changed(self)

    def _member_changed(self, change: Change) -> None:
        if change.member == self.id:
            self._judge_standings()
        if change.state is not change.state_before:
            for member_changed in self.world.observers.member_changed:
                member_changed(self, change.member, change.state_before, change.state)

    def standing(self, system: str) -> EligibilityState:
        """What this machine's node says of how well it can serve a system."""
        return self._standings.get(system, EligibilityState.FIT)

    def _judge_standings(self) -> None:
        record = self.running_node.parts.membership.own.record
        for system in self.config.me.systems:
            says = standing(record, system)
            if says is not self.standing(system):
                self._standings[system] = says
                for standing_changed in self.world.observers.standing_changed:
                    standing_changed(self, system, says)

    def state(self, member: str) -> State:
        """What this node thinks of a member."""
        roster = self.running_node.parts.membership.roster
        return roster.state(member) if member in roster else State.LEFT

    def held(self, system: str = "ip") -> set[str]:
        """What is served here of one system."""
        return {datum for name, datum in self.served if name == system}
