"""A simulated host: its configuration, its devices and the life of its daemon.

A `Machine` is the ground truth about one server. Faults act on it, simulated hooks and the
simulated kernel record their effects in it, and it reports each change to the world's observers.
"""

from __future__ import annotations

import math
import random
from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred

from flip.base.boot_records import MemoryRecord
from flip.base.points import Point
from flip.cluster.membership.member import Change, State
from flip.cluster.wire.eligibility import EligibilityState, eligibility_state
from flip.config import Config
from flip.config.resources import system_origins
from flip.kernel.interface import AddAddress, Address, Assigned, Link, RemoveAddress, is_macvlan
from flip.node.node import Node
from flip.process.programs.call import HookCall
from flip.reconciler.restart_ticket import RestartTicket
from flip.simulation.beliefs import Beliefs
from flip.simulation.clock import Clock
from flip.simulation.disk import MemoryDisk
from flip.simulation.environment import Environment
from flip.simulation.hook_runs import HookRuns
from flip.simulation.lans import CLUSTER
from flip.simulation.placement import Placement, interfaces
from flip.simulation.processes import DAEMON, ProcessTable
from flip.simulation.reactor import VirtualReactor
from flip.simulation.resources import ActiveResources
from flip.simulation.services import Services, SimulatedUnit
from flip.simulation.stack import Stack
from flip.simulation.switches import FaultSwitches, OperatorCommands
from flip.simulation.watchdog import Watchdog

START = 1_700_000_000.0  # wall-clock time when the virtual clock reads 0
BOOT_TIME = 10.0  # seconds from a reset by the watchdog device to the start of the daemon


class Machine:
    """A simulated host, whose disk and served resources outlive its processes.

    :ivar faults: the faults that are in force.
    :ivar commands: what the operator wants of its node.
    :ivar processes: the daemon and the lease watchdogs.
    :ivar hooks: the hooks that run and have run.
    :ivar resources: the data points that are active here.
    """

    def __init__(self, world: Environment[Machine], config: Config, disk: MemoryDisk) -> None:
        self.id = config.id
        self.config = config
        # The configuration file; None if the node does not take part in consensus.
        self.file: Mapping[str, Any] | None = None
        self.disk = disk
        self.disks_lost = 0
        self.reboots = 0
        self.world = world
        self.clock = Clock(world.agenda)
        self.rng = random.Random(f"{world.seed} {self.id}")
        self.faults = FaultSwitches()
        self.commands = OperatorCommands()
        self.processes: ProcessTable[Machine] = ProcessTable(self, world, self.clock, self.rng)
        self.hooks = HookRuns()

        # The daemon. `node` and `reactor` are both None without one.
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
        self.held_vips = MemoryRecord()  # likewise
        self._starts = 0  # how often a daemon has started
        self._eligibility: dict[str, EligibilityState] = {}  # by system, as observers were told

        # The devices, systemd and the kernel.
        self.uplink: str | None = None  # also carries gossip; None if gossip has its own interface
        self.watchdog = Watchdog(self.clock, self._reset)
        self.services = Services(
            self.clock, random.Random(f"{world.seed} {self.id} services"), self._unit_changed
        )
        self.stack = Stack(
            world.agenda,
            self.clock,
            random.Random(f"{world.seed} {self.id} stack"),
            interfaces=(),
            number=len(world.machines),
        )
        self.interfaces: set[str] = set()  # all ever created, including unplugged ones
        if world.network.lans is not None:
            self.stack.plug_in(CLUSTER)
        self._create_interfaces(config)
        self.placement = Placement(config, self.stack)
        self.resources: ActiveResources[Machine] = ActiveResources(
            self, world, self.clock, self.stack, self.placement, self.services, self.hooks.current
        )
        self.stack.watch(self)  # only now, because its notifications need `resources`
        self.stack.lapsing = self.resources.lapsing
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
    def guarded(self) -> bool:
        """True if an unfrozen daemon or guard can release exclusive data points in time."""
        return self.running or any(not guard.frozen for guard in self.processes.guards.values())

    @property
    def hindered(self) -> bool:
        """True if a fault makes hooks fail or hang, or makes units fail or slow."""
        faults = self.faults
        return bool(faults.failing_hooks or faults.hanging_hooks) or self.services.hindered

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
    def drift(self) -> float:
        """Seconds that the machine's clocks gain per second."""
        return self.clock.drift

    @drift.setter
    def drift(self, drift: float) -> None:
        self.clock.drift = drift
        self.stack.replan()
        for reactor in self.processes.reactors.values():
            reactor.plan()

    def wall(self) -> float:
        """Return the wall-clock time, which drifts with the monotonic clock and can also jump."""
        return START + self.clock.seconds() + self.faults.wall_offset

    def start(self, config: Config | None = None) -> None:
        """Start the daemon, unless the machine is retired."""
        if self.retired:
            return
        self.adopt(config or self.config)
        self.leaving = False
        self.stopped = False
        self.faults.blind = False
        self.started_at = self.world.now
        self.shutdown_time = None
        self.hooks.current.clear()
        self._eligibility.clear()
        if self.ticket is None:  # only a graceful restart keeps a pause
            self.faults.checks.paused.clear()
        self.disk.resume()  # no process starts on a hung disk
        self._starts += 1
        self.reactor = self.processes.spawn(DAEMON)
        # `node` is set before the service starts, because observers of its first hooks read it.
        self.node = self.world.daemon(self, self.reactor, self._starts)
        self.world.note(f"{self.id} starts")
        self.node.startService()
        self.node.parts.membership.roster.subscribe(self._roster_changed)
        self.processes.report_change()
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
        paused = self.faults.checks.paused
        if not paused:
            return
        origins = system_origins(self.config.systems, config.systems)
        self.faults.checks.paused = {
            name: paused[former_name]
            for name in config.me.systems
            for former_name in origins[name]
            if former_name in paused
        }

    def _create_interfaces(self, config: Config) -> None:
        """Create the interfaces that a configuration names."""
        for name in interfaces(config):
            if name not in self.interfaces | self.faults.lacks:  # do not restore an unplugged one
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
        self.processes.end(DAEMON, silently=silently)
        self.reactor = self.node = None
        self.processes.report_change()

    def reboot(self) -> None:
        """Simulate a power loss, which ends all processes and removes all served resources."""
        if self.reactor is not None:
            self._end_daemon(f"{self.id} loses power", silently=True)
        self.hooks.guarded.clear()  # before the guards end, so that their hooks report no result
        # A new object, so that state hooks that still run update only the old one.
        self.hooks.state_calls = {}
        self.reboots += 1
        self.ticket = None
        self.primary_exemptions = MemoryRecord()
        self.held_vips = MemoryRecord()
        for name in list(self.processes.reactors):
            self.processes.end(name, silently=True)
        self.watchdog.lose_power()
        self.disk.lose_power(self.rng)
        self.stack.lose_power()
        for point in sorted(self.resources.addressed):
            self.resources.cease(point)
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
        self.commands.drain_acknowledged.clear()
        self.disks_lost += 1
        self.watchdog.arming = None  # that record is a file on the disk
        self.disk.lose()

    def leave(self) -> Deferred[None]:
        """Send SIGTERM to the daemon; the result fires when the process has exited."""
        node = self.running_node
        self.world.note(f"{self.id} receives SIGTERM")
        self.leaving = True
        self.processes.report_change()
        began = self.clock.seconds()

        def exit(_: object) -> None:
            if node.next_ticket is None:
                self.shutdown_time = self.clock.seconds() - began
            self.kill()

        return node.stopService().addCallback(exit)

    def freeze(self) -> None:
        """Send SIGSTOP to the daemon."""
        self.processes.freeze(DAEMON)

    def thaw(self) -> None:
        """Send SIGCONT to the daemon."""
        self.processes.thaw(DAEMON)

    def hook_started(self, call: HookCall) -> None:
        """Record the start of a hook and notify observers."""
        self.hooks.current[call.system, call.datum] = call
        adds_addresses = call.event == "alive" and call.hook.provided
        if adds_addresses and self.services.units:  # a service's start may have delayed this call
            self.placement.expect((call.system, call.datum))
        self.hooks.runs.append((self.world.now, call.event, call.datum))
        self.world.note(f"{self.id}: {call.event} {call.datum}")
        for hook_started in self.world.observers.hook_started:
            hook_started(self, call)

    def hook_ended(self, call: HookCall, good: bool) -> None:
        """Record the end of a hook and notify observers, even if its parent process has died."""
        point = call.system, call.datum
        if self.hooks.current.get(point) is call:
            del self.hooks.current[point]
        if call.event == "down" and not good:
            self.resources.release_failed(point)
        self.world.note(f"{self.id}: {call.event} {call.datum} {'done' if good else 'failed'}")
        for hook_ended in self.world.observers.hook_ended:
            hook_ended(self, call, good)

    def _unit_changed(
        self, unit: SimulatedUnit, before: Point | None, call: HookCall | None
    ) -> None:
        self.resources.unit_changed(unit, before, call)

    # The next three methods implement `flip.simulation.stack.Watcher`.

    def assigned(self, address: Address, assigned: Assigned) -> None:
        self.resources.assigned(address)

    def vanished(self, address: Address) -> None:
        self.resources.vanished(address)

    def link_changed(self, name: str, link: Link | None) -> None:
        if is_macvlan(name):
            return  # it only follows its parent and its addresses
        up = link is not None and link.up
        if name == self.uplink:
            self.world.network.attach(self.address, up)
        if (lans := self.world.network.lans) is not None:
            update = lans.without_carrier.discard if up else lans.without_carrier.add
            update((self.address, name))
            self.world.network.changes += 1
        for link_changed in self.world.observers.link_changed:
            link_changed(self, name, up)

    def _refuses(self, change: AddAddress | RemoveAddress) -> bool:
        """Return whether the kernel rejects a change, because the equivalent hook would fail."""
        point = self.placement.point_of(change.address)
        if point is None:
            return False
        _, datum = point
        event = "alive" if isinstance(change, AddAddress) else "down"
        return (event, datum) in self.faults.failing_hooks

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
        return {datum for name, datum in self.resources.served if name == system}
