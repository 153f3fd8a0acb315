"""The parts of a simulated world, as d5be8e7 and 8b399aa offered them.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, TypeVar

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import deferLater

from flip.adapters import assembly
from flip.adapters.lease_guard import time_limits
from flip.adapters.simulation import step_callback
from flip.config import Config
from flip.config.build import with_revision
from flip.consensus.revision import Revision, local, shared
from flip.errors import ConfigError
from flip.guard.daemon import RemoteGuard, longest_hook
from flip.journal.journal import Journal
from flip.kernel.interface import Address, Assigned, Link
from flip.node import Node
from flip.programs.call import HookCall
from flip.reconciler.reconciler import Reconciler
from flip.simulation.daemon import SimulatedNode, _loaded, _report_as_hooks
from flip.simulation.disk import Mount
from flip.simulation.distributions import Distribution
from flip.simulation.echo import SimulatedEcho
from flip.simulation.environment import Observers
from flip.simulation.guard import GuardedHooks, GuardProcess, SimulatedGuardLock, simulated_guard
from flip.simulation.health import SimulatedProber
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.invariants import Invariants
from flip.simulation.invariants.convergence import Convergence, ConvergenceLimit
from flip.simulation.invariants.owners import Neighbours
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.kernel import SimulatedKernel, answers
from flip.simulation.machine import Machine
from flip.simulation.network import Network, Reactor
from flip.simulation.observer import WorldObserver
from flip.simulation.placement import Placement
from flip.simulation.playback import RecordedRun, record_run
from flip.simulation.reactor import VirtualReactor
from flip.simulation.schedules import Schedule
from flip.simulation.streams import Connector
from flip.simulation.world import World
from flip.wire.activity import SystemActivity
from flip.wire.messages import ConsensusResponse

T = TypeVar("T")
Configure = Callable[[Mapping[str, Any]], Config]

# Whether a fault exists outside tests of the invariants.
CAN_HAPPEN = True
CANNOT_HAPPEN = False

# These have no effect.
KEY = b"k" * 32  # each simulated node derives its keys from its configuration
AT_ONCE = 0.05  # seconds; the invariant has no tolerance for simultaneous acquisitions


def knock(self: object) -> None:
    """Do nothing, because the constructor of a `Connector` has already begun the attempt."""


def hook_started(self: World, machine: Machine, call: HookCall) -> None:
    """Record the start of a hook and notify observers."""
    machine.hook_started(call)


def hook_ended(self: World, machine: Machine, call: HookCall, good: bool) -> None:
    """Record the end of a hook and notify observers."""
    machine.hook_ended(call, good)


def _subscriber(kind: type[T], callbacks: Iterable[object]) -> T | None:
    """Return the first object of a class whose bound method is among `callbacks`."""
    owners = (getattr(callback, "__self__", None) for callback in callbacks)
    return next((owner for owner in owners if isinstance(owner, kind)), None)


def add_observer(self: Observers[Machine], observer: WorldObserver) -> None:
    """Subscribe `observer` to every event whose method its class overrides."""
    world = _subscriber(World, self.reconfigured)
    for event, callbacks in vars(self).items():
        if getattr(type(observer), event) is not getattr(WorldObserver, event):
            method = getattr(observer, event)
            timed = event == "stepped" and world is not None
            callbacks.append(step_callback(method, world) if timed else method)


def _invariant(kind: type[T], world: World, callbacks: Iterable[object]) -> T:
    """Return one of a world's invariants; add them all if the world has not started."""
    if (subscriber := _subscriber(kind, callbacks)) is not None:
        return subscriber
    if "invariants" not in vars(world):
        if world.now or any(machine.node for machine in world.machines.values()):
            raise ValueError("the world has run without invariants; create it with checked=True")
        vars(world)["invariants"] = Invariants(world)
    invariants = vars(world)["invariants"]
    return next(part for part in vars(invariants).values() if isinstance(part, kind))


def init_rest(self: Convergence, world: World) -> None:
    """Initialize the conditions of convergence with the world's own `Neighbours`."""
    Convergence.__init__(self, world, _invariant(Neighbours, world, world.observers.announced))


def init_patience(self: ConvergenceLimit, world: World) -> None:
    """Initialize the time limit of convergence with the world's own `GroundTruth`."""
    ConvergenceLimit.__init__(self, world, _invariant(GroundTruth, world, world.observers.fault))


def rehearse(schedule: Schedule, hook_time: Distribution | None = None) -> RecordedRun:
    """Play and record a schedule."""
    return record_run(schedule, hook_time=hook_time)


def connect_tcp(
    self: Network, reactor: Reactor, target: tuple[str, int], factory: Any, timeout: float
) -> Connector:
    """Begin a connection attempt."""
    return Connector(self, reactor, factory, target, timeout)


class Segment:
    """The Ethernet segment of a world's machines.

    :ivar strangers: MAC addresses of hosts outside the cluster, by the IP address they use.
    """

    def __init__(self, world: World) -> None:
        self.strangers = world.foreign_hosts

    def announce(self, machine: Machine, address: Address) -> None:
        """Announce a machine's address to the neighbours."""
        machine.announce(address)

    def answers(self, asker: Machine, ip: str) -> Iterator[tuple[float, str]]:
        """Yield the delay in seconds and the MAC address of each reply to an address probe."""
        return answers(asker, ip)


segment = property(Segment)


def _machine(placement: Placement) -> Machine:
    return next(watcher for watcher in placement._stack._watchers if isinstance(watcher, Machine))


def assigned(self: Placement, address: Address, assigned: Assigned) -> None:
    """Mark an added address's data point as served."""
    _machine(self).assigned(address, assigned)


def vanished(self: Placement, address: Address) -> None:
    """Stop serving a data point if this was its last address."""
    _machine(self).vanished(address)


def link_changed(self: Placement, name: str, link: Link | None) -> None:
    """Notify observers of a change to an interface."""
    _machine(self).link_changed(name, link)


def guard_of(*args: Any, **kwargs: Any) -> RemoteGuard | None:
    """Return a machine's guard, given `config` and `reactor`, or `reactor` and `runner`."""
    if "config" in kwargs or any(isinstance(argument, Config) for argument in args):
        return _guard_for(*args, **kwargs)
    return assembly.guard_of(*args, **kwargs)


def _guard_for(machine: Machine, config: Config, reactor: VirtualReactor) -> RemoteGuard | None:
    if (longest := longest_hook(config)) is None:
        return None
    return simulated_guard(machine, reactor, SimulatedHooks(machine, reactor), longest)


class MachineTurn(SimulatedGuardLock):
    """The guard lock, for the name of a `process` or, as in d5be8e7, for a guard as `owner`."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        if "owner" in kwargs:
            kwargs["process"] = kwargs.pop("owner")
        self._init(*args, **kwargs)

    def _init(self, machine: Machine, process: str | GuardProcess) -> None:
        self._named = isinstance(process, str)
        super().__init__(machine, process if isinstance(process, str) else process.name)

    def take(self) -> Any:
        """Try to take the lock; an `owner` gets only the time limits of the orphaned hooks."""
        left = super().take()
        return left if self._named else time_limits(left)


guard_alive = property(lambda self: not self.reactor.dead)
guard_frozen = property(lambda self: self.reactor.frozen)


def daemon_ended(self: GuardProcess) -> None:
    """Notify the guard that the daemon's end of the pipe has closed."""
    self.close()


def end_guard(self: GuardProcess, *, silently: bool = False) -> None:
    """End the guard's process, and its hooks too if `silently` signifies a power loss."""
    if silently:
        power_lost(self._hooks)
    self._machine.end(self.name, silently=silently)


def survives(self: GuardedHooks, event: str) -> bool:
    """Return whether a hook outlives a killed guard."""
    return event != "alive"


def power_lost(self: GuardedHooks) -> None:
    """Drop the machine's guarded hooks without reporting their end."""
    self._machine.guarded_hooks.clear()


class DaemonRun:
    """One run of a node that takes no part in consensus, on a given mount of a machine's disk.

    :param life: the run number, which distinguishes this run from others on the same machine.
    :param ended: called if the node must not continue.
    """

    def __init__(
        self,
        machine: Machine,
        config: Config,
        reactor: VirtualReactor,
        mount: Mount,
        life: int,
        ended: Callable[[], None],
    ) -> None:
        self.reactor = reactor
        self.mount = mount
        self._machine = machine
        self._kernel: SimulatedKernel | None = None
        world = machine.world
        loaded = _loaded(config)
        seed = f"{world.seed} {machine.id} {life}"
        echo = SimulatedEcho(reactor, world.network, random.Random(f"{seed} echo"))
        self.node = Node(
            config,
            reactor,
            random.Random(seed),
            keys=loaded.keys,
            wall=machine.wall,
            journal=Journal(mount, now=machine.wall, in_thread=self._sync),
            runner=SimulatedHooks(machine, reactor),
            hooks=loaded.hooks,
            failed=ended,
            guard=_guard_for(machine, config, reactor),
            kernel=self._open_kernel,
            prober=SimulatedProber(machine, reactor, config),
            echo=echo if config.witness else None,
            ciphers=world.ciphers,
            is_local=lambda ip: ip == machine.address,
        )

    def start(self) -> None:
        """Start the node, and report its address changes to observers as hook calls."""
        self.node.startService()
        if self.node.parts.addresses is not None:
            _report_as_hooks(self._machine, self.node.parts.addresses.provider)

    def end(self) -> None:
        """Detach from the kernel and the disk, after the process has ended."""
        if self._kernel is not None:
            self._machine.stack.unwatch(self._kernel)
        self.mount.vanish()

    def _sync(self, write: Callable[[], None]) -> Deferred[None]:
        latency = self._machine.disk.latency
        return deferLater(self.reactor, latency, write) if latency else maybeDeferred(write)

    def _open_kernel(self) -> SimulatedKernel:
        self._kernel = SimulatedKernel(self._machine, self.reactor)
        return self._kernel


class DaemonOrNode(SimulatedNode):
    """`Daemon`, which was a `DaemonRun` with six arguments, and later a node with three."""

    start = DaemonRun.start
    end = DaemonRun.end

    def __new__(cls, *args: Any, **kwargs: Any) -> Any:
        if len(args) + len(kwargs) > 3:
            return DaemonRun(*args, **kwargs)
        return super().__new__(cls)


class SimulatedFile:
    """A machine's configuration file, which examines and applies revisions through callbacks.

    :param adopt: switches the node to a configuration.
    :param voters: returns the objections to changing the lease voters now.
    :param keeper: returns the running node's reconciler.
    """

    def __init__(
        self,
        file: Mapping[str, Any],
        id: str,
        configure: Configure,
        adopt: Callable[[Config], None],
        voters: Callable[[Config], Iterable[Any]],
        keeper: Callable[[], Reconciler],
    ) -> None:
        self.shared: Mapping[str, Any] = shared(file)
        self._config = lambda revision: configure(revision.settings(id, local(file)))
        self._adopt = adopt
        self._voters = voters
        self._reconciler = keeper

    async def examine(self, revision: Revision) -> tuple[str, ...]:
        """Return the reasons why this host cannot run a revision."""
        try:
            self._config(revision)
        except ConfigError as error:
            return tuple(map(str, error.problems))
        return ()

    async def timely(self, revision: Revision) -> tuple[str, ...]:
        """Return the reasons why the voters of exclusive systems must not change yet."""
        return tuple(str(issue.problem) for issue in self._voters(self._config(revision)))

    async def follow(self, revision: Revision) -> None:
        """Switch to a revision."""
        self._adopt(with_revision(self._config(revision), revision.number, revision.homes))

    def retire(self, *, retired: bool) -> None:
        """Release everything, or take part again."""
        if retired:
            self._reconciler().release_all()
        else:
            self._reconciler().readiness.stay()

    def annotate(self, answer: ConsensusResponse) -> ConsensusResponse:
        """Return the response unchanged, as a node of 8b399aa sends it."""
        return answer

    async def unservable(self, revision: Revision) -> tuple[()]:
        """Return no systems, because this host has every program and interface."""
        return ()

    async def foresee(self, revision: Revision) -> tuple[tuple[()], None]:
        """Return no unservable systems and no forecast."""
        return (), None

    async def activity(self, systems: tuple[str, ...]) -> dict[str, SystemActivity]:
        """Return no report, as a node of 8b399aa does."""
        return {}

    def reannounce(self) -> None:
        """Re-announce all resources that the node holds."""
        self._reconciler().reannounce()
