"""A simulated host: its disk, clock and processes, and the resources that it serves.

A `Machine` is the ground truth about one server. Faults act on it, simulated hooks and the
simulated kernel record their effects in it, and it reports each change to the world's observers.
Its processes are the daemon, which runs the node, and the guards (lease watchdogs). A `Point` is a
pair of a system's name and a data point's ID. Its members are the resources that it groups; a plain
data point is its own only member.

A data point's service is its systemd units, or its hooks if it also has VIPs. Such hooks are
simulated as one unit with the data point's name. Hooks alone activate a plain resource.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import Any

from twisted.internet.defer import Deferred

from flip.base.boot_records import MemoryRecord
from flip.base.points import Point
from flip.cluster.membership.member import Change, State
from flip.cluster.wire.eligibility import EligibilityState, eligibility_state
from flip.config import Config
from flip.config.resources import system_origins
from flip.config.unsafe import UnsafeKind
from flip.guard.takeover import OrphanedHook
from flip.kernel.interface import AddAddress, Address, Assigned, Link, RemoveAddress, is_macvlan
from flip.node.node import Node
from flip.process.programs.call import HookCall
from flip.reconciler.restart_ticket import RestartTicket
from flip.simulation.beliefs import Beliefs
from flip.simulation.clock import Clock
from flip.simulation.disk import MemoryDisk
from flip.simulation.distributions import Distribution, Uniform
from flip.simulation.environment import Environment
from flip.simulation.placement import Placement, interfaces, units_of
from flip.simulation.reactor import WORK, VirtualReactor
from flip.simulation.services import Services, SimulatedUnit, UnitState
from flip.simulation.stack import Stack
from flip.simulation.watchdog import Watchdog

START = 1_700_000_000.0  # wall-clock time when the virtual clock reads 0
DAEMON = "flip"  # the process that runs the node
BOOT_TIME = 10.0  # seconds from a reset by the watchdog device to the start of the daemon
HOOK_TIME = Uniform(0.005, 0.04)  # duration of a hook that adds an address


@dataclass
class FailingSystems:
    """The systems whose health checks fail, hang or flap on a machine, and those that are paused.

    An entry of the four sets is SYSTEM, or SYSTEM/CHECK for a single check.

    :ivar silent: those whose service does not react to a plain TCP check; other checks ignore it.
    :ivar paused: maps the current name of each paused system to its name when it was paused.
    """

    fails: set[str] = field(default_factory=set)
    hangs: set[str] = field(default_factory=set)
    flaps: set[str] = field(default_factory=set)
    silent: set[str] = field(default_factory=set)
    paused: dict[str, str] = field(default_factory=dict)


class Machine:
    """A simulated host, whose disk and served resources outlive its processes.

    Its fields are grouped and described in `__init__`. Most are public, because faults and the
    simulated hooks and guards write them, and the invariants read them.

    Three collections describe what is active here, and only `serve`, `cease` and a change of a unit
    update them. A data point is in `addressed` exactly while it has an entry in `_members` that is
    not empty. It is in `served` exactly while it is in `addressed` or a unit runs for it.
    """

    def __init__(self, world: Environment[Machine], config: Config, disk: MemoryDisk) -> None:
        self.id = config.id
        self.config = config
        # The configuration file; None if the node does not take part in consensus.
        self.file: Mapping[str, Any] | None = None
        self.disk = disk
        self.disks_lost = 0
        self.world = world
        self.clock = Clock(world.agenda)
        self.rng = random.Random(f"{world.seed} {self.id}")

        # The resources.
        self.served: set[Point] = set()  # at least partly active
        # With an address in `stack`, or, for plain hooks, from `alive`'s start to `down`'s end.
        self.addressed: set[Point] = set()
        self._members: dict[Point, set[str]] = {}  # the active members of each data point
        # Released, but with addresses that stay while a cloud switches; since when, by `clock`.
        self.lingering: dict[Point, float] = {}
        self.services = Services(
            self.clock, random.Random(f"{world.seed} {self.id} services"), self._unit_changed
        )

        # The processes. `node` and `reactor` are the daemon's, and both are None without one.
        self.processes: dict[str, VirtualReactor] = {}  # by process name
        self.pids = count(1)  # the source of new process IDs
        self.node: Node | None = None
        self.reactor: VirtualReactor | None = None
        self.leaving = False  # the latest daemon has received SIGTERM
        self.stopped = False  # the latest daemon has exited on its own
        self.started_at = -math.inf  # when the latest daemon started
        # The seconds that its shutdown took; None if it runs, was killed or is being replaced.
        self.shutdown_time: float | None = None
        self.retired = False  # the machine is outside the cluster, so `start` does nothing
        self.ticket: RestartTicket | None = None  # for the next run, after a graceful restart
        self.primary_exemptions = MemoryRecord()  # for the next run in the same boot
        self._starts = 0  # how often a daemon has started
        self._eligibility: dict[str, EligibilityState] = {}  # by system, as observers were told

        # The guards.
        self.guards_starve = False  # guards, including newly started ones, get no CPU time
        # When the guards, or a daemon without one, last resumed with stale state; -inf if never.
        self.guards_thawed = -math.inf
        self.guard_lock_holder: str | None = None  # a guard's name, or `DAEMON` as a fallback
        self.left_running: dict[Point, OrphanedHook] = {}  # orphaned if the guard were killed now

        # The hooks.
        self.hook_time: Distribution = HOOK_TIME
        self.current_hooks: dict[Point, HookCall] = {}  # started during this run, and not ended
        self.guarded_hooks: set[int] = set()  # the process IDs of running hooks of any guard
        # For each other running hook: the function that ends it, and its parent's reactor.
        self.running_hooks: dict[Callable[[bool], None], VirtualReactor] = {}
        self.runs: list[tuple[float, str, str]] = []  # time, event and data point of each hook
        # By system and member: the event of the last state hook call since the boot.
        self.state_calls: dict[tuple[str, str], str] = {}
        self.state_hook_time = 0.0  # the total seconds of successful state hooks

        # Faults. The three sets of hooks hold pairs of an event and a data point's ID or a member.
        self.failing: set[tuple[str, str]] = set()
        self.hanging: set[tuple[str, str]] = set()
        self.slow: set[tuple[str, str]] = set()  # these succeed just before their timeout
        self.unsafe_units: dict[str, UnsafeKind] = {}  # by unit
        # Whether the operator runs `flip force-start`, as for a cluster that already exists.
        self.forces_start = True
        self.guards_key = False  # nobody can reach a simulated network, so any key will do
        self.has_readable_key = False
        self.check_faults = FailingSystems()
        self.script_calls: list[str] = []  # the command lines of the notify scripts that have run
        self.lacks: set[str] = set()  # the missing programs, secrets, units and interfaces
        self.overruns = 0.0  # the probability that a kernel notification overruns its socket
        self.blind = False  # the running node ignores its peers
        self.cannot_switch = False  # a running node fails to activate any other configuration
        self.wall_offset = 0.0  # seconds by which the wall clock has jumped
        self._slowness = WORK

        # The operator's commands, by system; `faults.operators` retries them until they succeed.
        self.pausing: set[str] = set()  # the systems that the operator wants to be paused
        self.drained: dict[str, bool] = {}  # wanted: drained or undrained; absent if never asked
        self.drained_node = False  # the wanted drain is for the whole node
        self.drain_commanded_at: dict[str, float] = {}  # when a node last got either command
        # The state that a node has confirmed as durable; absent while that state is unknown.
        self.drain_acknowledged: dict[str, bool] = {}

        # The devices and the kernel.
        self.uplink: str | None = None  # also carries gossip; None if gossip has its own interface
        self.watchdog = Watchdog(self.clock, self._reset)
        self.stack = Stack(
            world.agenda,
            self.clock,
            random.Random(f"{world.seed} {self.id} stack"),
            interfaces=(),
            number=len(world.machines),
        )
        self.interfaces: set[str] = set()  # all ever created, including unplugged ones
        self._create_interfaces(config)
        self.placement = Placement(config, self.stack)
        self.stack.watch(self)  # only now, because its notifications need `placement`
        self.stack.lapsing = self._lapsing
        self.stack.refuses = self._refuses

    @property
    def address(self) -> str:
        return self.config.me.ip

    @property
    def running(self) -> bool:
        """True if the daemon is running and not frozen."""
        return self.reactor is not None and not self.reactor.frozen

    @property
    def has_left(self) -> bool:
        """True if the daemon has announced its departure but is still running."""
        return self.leaving and self.node is not None and self.state(self.id) is State.LEFT

    @property
    def is_exiting(self) -> bool:
        """True if the daemon has stopped all its work, and only waits for its last disk write."""
        return self.leaving and self.node is not None and not self.beliefs.gossips

    def exclusive(self, system: str) -> bool:
        """Return whether a system is exclusive in this machine's configuration."""
        systems = self.config.systems
        return system in systems and systems[system].exclusive

    @property
    def guards(self) -> dict[str, VirtualReactor]:
        """The running guards by name, including any left by an earlier daemon."""
        return {name: reactor for name, reactor in self.processes.items() if name != DAEMON}

    @property
    def guarded(self) -> bool:
        """True if an unfrozen daemon or guard can release exclusive data points in time."""
        return self.running or any(not guard.frozen for guard in self.guards.values())

    @property
    def hindered(self) -> bool:
        """True if a fault makes hooks fail or hang, or makes units fail or slow."""
        return bool(self.failing or self.hanging) or self.services.hindered

    @property
    def running_node(self) -> Node:
        """The daemon's node, even while the daemon is frozen.

        :raises AssertionError: no daemon is running.
        """
        if self.node is None:
            raise AssertionError(f"no process runs on {self.id}")
        return self.node

    @property
    def beliefs(self) -> Beliefs:
        """What `running_node` believes, as opposed to what is true of this machine."""
        return Beliefs(self.running_node)

    @property
    def slowness(self) -> float:
        """Seconds that this machine's processes spend on each timer and each packet."""
        return self._slowness

    @slowness.setter
    def slowness(self, seconds: float) -> None:
        self._slowness = seconds
        for reactor in self.processes.values():
            reactor.work = seconds

    @property
    def drift(self) -> float:
        """Seconds that the machine's clocks gain per second."""
        return self.clock.drift

    @drift.setter
    def drift(self, drift: float) -> None:
        self.clock.drift = drift
        self.stack.replan()
        for reactor in self.processes.values():
            reactor.plan()

    def wall(self) -> float:
        """Return the wall-clock time, which drifts with the monotonic clock and can also jump."""
        return START + self.clock.seconds() + self.wall_offset

    def spawn(self, name: str) -> VirtualReactor:
        """Create a process and return its reactor; it runs until `end` or a power loss."""
        world = self.world
        reactor = VirtualReactor(self.address, world.network, world.agenda, self.clock)
        reactor.work = self._slowness
        self.processes[name] = reactor
        return reactor

    def end(self, name: str, *, silently: bool = False) -> None:
        """Terminate a process immediately.

        :param silently: do not reset its TCP connections.
        """
        self.processes.pop(name).die(silently=silently)
        if self.guard_lock_holder == name:
            self.guard_lock_holder = None

    def start(self, config: Config | None = None) -> None:
        """Start the daemon, unless the machine is retired."""
        if self.retired:
            return
        self.adopt(config or self.config)
        self.leaving = self.stopped = self.blind = False
        self.started_at = self.world.now
        self.shutdown_time = None
        self.current_hooks.clear()
        self._eligibility.clear()
        if self.ticket is None:  # only a graceful restart keeps a pause
            self.check_faults.paused.clear()
        self.disk.resume()  # no process starts on a hung disk
        self._starts += 1
        self.reactor = self.spawn(DAEMON)
        # `node` is set before the service starts, because observers of its first hooks read it.
        self.node = self.world.daemon(self, self.reactor, self._starts)
        self.world.note(f"{self.id} starts")
        self.node.startService()
        self.node.parts.membership.roster.subscribe(self._roster_changed)
        self._process_changed()
        self._update_eligibility()  # the node may start out drained

    def adopt(self, config: Config) -> None:
        """Set the configuration for the running node or for the next start."""
        if config == self.config:
            return
        self._carry_pauses_over(config)
        self.config = config
        self._create_interfaces(config)
        self.placement.adopt(config)
        for reconfigured in self.world.observers.reconfigured:
            reconfigured(self)

    def _carry_pauses_over(self, config: Config) -> None:
        """Move each pause to the systems that continue the paused one in a new configuration."""
        paused = self.check_faults.paused
        if not paused:
            return
        origins = system_origins(self.config.systems, config.systems)
        self.check_faults.paused = {
            name: paused[former_name]
            for name in config.me.systems
            for former_name in origins[name]
            if former_name in paused
        }

    def _create_interfaces(self, config: Config) -> None:
        """Create the interfaces that a configuration names."""
        for name in interfaces(config):
            if name not in self.interfaces | self.lacks:  # do not restore an unplugged one
                self.interfaces.add(name)
                self.stack.plug_in(name)
        if any(system.drains_connections for system in config.systems.values()):
            self.stack.plug_in("lo")

    def stop(self) -> None:
        """Record that the node exited on its own, and end its process."""
        self.stopped = True
        self.kill()

    def kill(self) -> None:
        """Send SIGKILL to the daemon; the machine and any running hooks continue."""
        assert self.reactor is not None
        self._end_daemon(f"{self.id} is killed", silently=False)

    def _end_daemon(self, text: str, *, silently: bool) -> None:
        self.world.note(text)
        self.end(DAEMON, silently=silently)
        self.reactor = self.node = None
        self._process_changed()

    def reboot(self) -> None:
        """Simulate a power loss, which ends all processes and removes all served resources."""
        if self.reactor is not None:
            self._end_daemon(f"{self.id} loses power", silently=True)
        self.guarded_hooks.clear()  # before the guards end, so that their hooks report no result
        self.state_calls = {}  # a new object: state hooks that still run update only the old one
        self.ticket = None
        self.primary_exemptions = MemoryRecord()
        for name in list(self.processes):
            self.end(name, silently=True)
        self.watchdog.lose_power()
        self.disk.lose_power(self.rng)
        self.stack.lose_power()
        for point in sorted(self.addressed):
            self.cease(point)
        self.services.lose_power()

    def _reset(self) -> None:
        """Reboot because the watchdog device has expired; a daemon that was up starts again."""
        self.world.note(f"{self.id} is reset by its watchdog device")
        for reset in self.world.observers.reset:
            reset(self)
        had_daemon = self.node is not None
        starts_before = self._starts
        self.reboot()

        def boot() -> None:
            if had_daemon and self._starts == starts_before:  # nothing else has started it since
                self.start()

        self.world.schedule(BOOT_TIME, boot)

    def lose_disk(self) -> None:
        """Replace the disk with an empty one."""
        self.drain_acknowledged.clear()
        self.disks_lost += 1
        self.watchdog.arming = None  # that record is a file on the disk
        self.disk.lose()

    def leave(self) -> Deferred[None]:
        """Send SIGTERM to the daemon; the result fires when the process has exited."""
        node = self.running_node
        self.world.note(f"{self.id} receives SIGTERM")
        self.leaving = True
        self._process_changed()
        began = self.clock.seconds()

        def exit(_: object) -> None:
            if node.next_ticket is None:
                self.shutdown_time = self.clock.seconds() - began
            self.kill()

        return node.stopService().addCallback(exit)

    def freeze(self, name: str = DAEMON) -> None:
        """Send SIGSTOP to a process."""
        self.world.note(f"{self.id} freezes")
        self.processes[name].freeze()
        self._process_changed()

    def thaw(self, name: str = DAEMON) -> None:
        """Send SIGCONT to a process."""
        self.world.note(f"{self.id} resumes")
        reactor = self.processes[name]
        reactor.frozen = False  # observers must see it running before it handles its backlog
        if not self.guards:  # a daemon without a guard releases by itself
            self.guards_thawed = self.world.now
        self._process_changed()
        reactor.thaw(sockets_first=self.rng.random() < 0.5)

    def kill_guard(self) -> None:
        """Send SIGKILL to all guards, including any left by an earlier daemon."""
        self.world.note(f"{self.id}: the lease watchdog is killed")
        for name in self.guards:
            self.end(name)
        self._process_changed()

    def freeze_guard(self) -> None:
        """Send SIGSTOP to all guards."""
        for name in self.guards:
            self.freeze(name)

    def starve_guards(self) -> None:
        """Starve the running guards, and any started later, of CPU time."""
        self.guards_starve = True
        self.freeze_guard()

    def feed_guards(self) -> None:
        """End the CPU starvation of the guards."""
        self.guards_starve = False
        self.thaw_guard()

    def thaw_guard(self) -> None:
        """Send SIGCONT to all guards that are still running."""
        self.guards_thawed = self.world.now
        for name in self.guards:
            self.thaw(name)

    def hook_started(self, call: HookCall) -> None:
        """Record the start of a hook and notify observers."""
        self.current_hooks[call.system, call.datum] = call
        adds_addresses = call.event == "alive" and call.hook.provided
        if adds_addresses and self.services.units:  # a service's start may have delayed this call
            self.placement.expect((call.system, call.datum))
        self.runs.append((self.world.now, call.event, call.datum))
        self.world.note(f"{self.id}: {call.event} {call.datum}")
        for hook_started in self.world.observers.hook_started:
            hook_started(self, call)

    def hook_ended(self, call: HookCall, good: bool) -> None:
        """Record the end of a hook and notify observers, even if its parent process has died."""
        if self.current_hooks.get((call.system, call.datum)) is call:
            del self.current_hooks[call.system, call.datum]
        if call.event == "down" and not good and (call.system, call.datum) in self.lingering:
            del self.lingering[call.system, call.datum]  # the release has not ended
            self.serve((call.system, call.datum))
        self.world.note(f"{self.id}: {call.event} {call.datum} {'done' if good else 'failed'}")
        for hook_ended in self.world.observers.hook_ended:
            hook_ended(self, call, good)

    def serve(self, point: Point, member: str | None = None) -> None:
        """Mark a data point, or one of its members, as served, as an `alive` hook does."""
        _, datum = point
        self._members.setdefault(point, set()).add(datum if member is None else member)
        if point not in self.addressed:
            self.addressed.add(point)
            self._addressed_changed(point)

    def cease(self, point: Point, member: str | None = None) -> None:
        """Mark a data point, or one of its members, as no longer served, as after `down`."""
        members = self._members.get(point, set())
        if member is None:
            members.clear()
        else:
            members.discard(member)
        if point in self.addressed and not members:
            self.addressed.discard(point)
            self._addressed_changed(point)

    def _addressed_changed(self, point: Point) -> None:
        self._update_served(point)
        for addressed_changed in self.world.observers.addressed_changed:
            addressed_changed(self, point, point in self.addressed)

    def _unit_changed(
        self, unit: SimulatedUnit, before: Point | None, call: HookCall | None
    ) -> None:
        """Handle a change of a unit, which ran for the data point `before` until now."""
        self.world.note(f"{self.id}: {unit.name} is {'hung' if unit.hung else unit.state.value}")
        for point in filter(None, (before, unit.point)):
            self._update_served(point)
        for unit_changed in self.world.observers.unit_changed:
            unit_changed(self, unit, unit.point or before, call)

    def _update_served(self, point: Point) -> None:
        serves = point in self.addressed or bool(self.services.of(point))
        if serves != (point in self.served):
            if serves:
                self.served.add(point)
            else:
                self.served.discard(point)
            for served_changed in self.world.observers.served_changed:
                served_changed(self, point, serves)

    def _units(self, point: Point) -> list[SimulatedUnit]:
        system_name, datum = point
        system = self.config.systems.get(system_name)
        return [self.services[name] for name in units_of(system, datum)] if system else []

    def service_works(self, point: Point) -> bool:
        """Return whether all configured units of a data point work."""
        return all(unit.works for unit in self._units(point))

    def service_is_whole(self, point: Point) -> bool:
        """Return `service_works`, apart from failures that flip is not configured to notice."""
        system_name, _ = point
        system = self.config.systems.get(system_name)
        if system is None or system.verify or system.verify_check:
            return self.service_works(point)
        # Without `verify`, flip cannot see that a unit hangs, so only the states count.
        states = {unit.state for unit in self._units(point)}
        if system.units:
            return states <= {UnitState.ACTIVE}
        return states <= {UnitState.ACTIVE, UnitState.FAILED}  # flip cannot see this crash either

    def is_service(self, call: HookCall) -> bool:
        """Return whether a call is for a service, rather than for VIPs or plain resources."""
        if call.hook.provided:  # the address provider's own call
            return False
        if call.hook.units:
            return True
        point = call.system, call.datum
        if call.event == "down":
            return self._stops_service(point)
        return bool(self._units(point))

    def _stops_service(self, point: Point) -> bool:
        """Return whether a user's `down` hook stops a service.

        The hook may belong to an earlier configuration, so what is active here decides first.
        """
        is_plain_resource = point in self.addressed and self.placement.gone(point)
        if is_plain_resource:  # a hook has activated it, and it has no address
            return False
        _, datum = point
        return datum in self.services.units or bool(self._units(point))

    def whole(self, point: Point) -> bool:
        """Return whether all members of a data point are active and reachable on this machine."""
        if self.services.units and not self.service_is_whole(point):
            return False
        if self.placement.addresses_of(point):
            return self.placement.whole(point)
        system_name, datum = point
        system = self.config.systems.get(system_name)
        if system is None or datum not in system.points or system.units:
            return True  # no member can be missing
        return self._members.get(point, set()).issuperset(system.points[datum].members)

    def has(self, point: Point, member: str) -> bool:
        """Return whether a hook has activated this member of a data point on this machine."""
        return member in self._members.get(point, ())

    def take_away(self, point: Point) -> None:
        """Remove a data point's resources without flip's involvement, as an operator might."""
        for address in self.placement.addresses_of(point):
            self.stack.remove(address)
        if not self.placement.addresses_of(point):
            self.services.crash(self.services.of(point))
        self.cease(point)

    def announce(self, address: Address) -> None:
        """Announce an address to the neighbours, which always receive the announcement."""
        point = self.placement.point_of(address)
        if point is not None:
            for announced in self.world.observers.announced:
                announced(self, point)

    def assigned(self, address: Address, assigned: Assigned) -> None:
        """Mark an added address's data point as served, even if the link is down.

        This method and the next two implement `flip.simulation.stack.Watcher`.
        """
        point = self.placement.point_of(address)
        if point is None:
            return
        if self._is_releasing_in_cloud(point):
            self.lingering[point] = self.clock.seconds()
            self.cease(point)
            return
        if point in self.lingering:  # it is acquired again, perhaps under a different name
            self.placement.vacate(address)
            if self.placement.point_of(address) == point or self.placement.gone(point):
                self._end_lingering(point)
        self.serve(self.placement.point_of(address) or point)

    def _is_releasing_in_cloud(self, point: Point) -> bool:
        call = self.current_hooks.get(point)
        is_releasing = call is not None and call.event == "down" and bool(call.hook.provided)
        return is_releasing and self.is_in_cloud(point)

    def is_in_cloud(self, point: Point) -> bool:
        """Return whether a data point's system has the setting `cloud` on this machine."""
        system = self.config.systems.get(point[0])
        return system is not None and system.cloud is not None

    def ips_of(self, point: Point) -> list[str]:
        """Return the IP addresses of a data point."""
        return [address.ip for address in self.placement.addresses_of(point)]

    def is_routed(self, point: Point) -> bool:
        """Return whether a data point's cloud, if it has one, routes all of it to this machine."""
        in_cloud = self.is_in_cloud(point)
        return not in_cloud or self.world.cloud.routes_all(self.ips_of(point), self.id)

    def _end_lingering(self, point: Point) -> None:
        if self.lingering.pop(point, None) is not None:
            for lingered in self.world.observers.lingered:
                lingered(self, point)

    def vanished(self, address: Address) -> None:
        point = self.placement.vacate(address)
        if point is not None and self.placement.gone(point):
            self._end_lingering(point)
            self.cease(point)

    def link_changed(self, name: str, link: Link | None) -> None:
        if is_macvlan(name):
            return  # it only follows its parent and its addresses
        up = link is not None and link.up
        if name == self.uplink:
            self.world.network.attach(self.address, up)
        for link_changed in self.world.observers.link_changed:
            link_changed(self, name, up)

    def _lapsing(self, address: Address) -> None:
        """Tell observers that the kernel is about to remove an address whose lifetime has ended."""
        if (point := self.placement.point_of(address)) is not None:
            for lapsed in self.world.observers.lapsed:
                lapsed(self, point)

    def _refuses(self, change: AddAddress | RemoveAddress) -> bool:
        """Return whether the kernel rejects a change, because the equivalent hook would fail."""
        point = self.placement.point_of(change.address)
        if point is None:
            return False
        _, datum = point
        event = "alive" if isinstance(change, AddAddress) else "down"
        return (event, datum) in self.failing

    def _process_changed(self) -> None:
        for process_changed in self.world.observers.process_changed:
            process_changed(self)

    def _roster_changed(self, change: Change) -> None:
        if change.member == self.id:
            self._update_eligibility()
        if change.state is not change.state_before:
            for member_changed in self.world.observers.member_changed:
                member_changed(self, change.member, change.state_before, change.state)
        for roster_changed in self.world.observers.roster_changed:
            roster_changed(self, change)

    def eligibility_state(self, system: str) -> EligibilityState:
        """Return the eligibility state that this machine's node advertises for a system."""
        return self._eligibility.get(system, EligibilityState.FIT)

    def _update_eligibility(self) -> None:
        """Tell observers of each change in the eligibility states that the node advertises."""
        record = self.beliefs.record
        for system in self.config.me.systems:
            advertised = eligibility_state(record, system)
            if advertised is not self.eligibility_state(system):
                self._eligibility[system] = advertised
                for eligibility_changed in self.world.observers.eligibility_changed:
                    eligibility_changed(self, system, advertised)

    def state(self, member: str) -> State:
        """Return a member's state as seen by this machine's node."""
        return self.beliefs.state(member)

    def held(self, system: str = "ip") -> set[str]:
        """Return the data points of one system that this machine serves."""
        return {datum for name, datum in self.served if name == system}
