"""A production node wired to a simulated machine's disk, kernel, hooks and network.

`Machine.start` creates one `SimulatedNode` for each run of the daemon. The node's logic is the
production code; only its `NodeEnvironment` is replaced.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from flip.addresses.assignment.provider import AddressProvider, Results
from flip.cluster.consensus.acceptor_store import AGREEMENT, read
from flip.cluster.consensus.active_config import ActiveConfig, starting
from flip.cluster.consensus.revision import Revision
from flip.cluster.wire.seal import stretch
from flip.config import Config, Problem
from flip.errors import ConfigError
from flip.node.environment import NodeEnvironment
from flip.node.node import Node
from flip.process.programs.call import HookCall, HookResult
from flip.simulation.cloud import SimulatedCloudLink
from flip.simulation.echo import SimulatedEcho
from flip.simulation.guard import simulated_guard
from flip.simulation.health import SimulatedDeadPorts, SimulatedProber, is_frozen
from flip.simulation.history import SimulatedHistory
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.host import PATH, SimulatedHost, found_hooks
from flip.simulation.inbox import SimulatedDestination, destination_names
from flip.simulation.kernel import SimulatedKernel
from flip.simulation.machine import Machine
from flip.simulation.reactor import VirtualReactor
from flip.simulation.services import SimulatedCrashSource


class SimulatedNode(Node):
    """The node in one run of a machine's daemon. It joins the consensus if the machine has a file.

    :param run: the run number, which distinguishes this run from others on the same machine.
    """

    def __init__(self, machine: Machine, reactor: VirtualReactor, run: int) -> None:
        world = machine.world
        disk = machine.disk.mount()
        host = SimulatedHost(machine)
        reactor.at_end.append(disk.vanish)
        runner = SimulatedHooks(machine, reactor)
        seed = f"{world.seed} {machine.id} {run}"

        def unless_hung(write: Callable[[], None]) -> Deferred[None]:
            """Perform a write now, or as soon as a hung disk resumes."""
            # The stale mark appears before the next run can look for it; see `StaleMark`.
            if not machine.disk.hung or write == disk.mark_stale:
                return maybeDeferred(write)
            resumed: Deferred[None] = Deferred()
            machine.disk.blocked.append(lambda: reactor.callLater(0, resumed.callback, None))
            return resumed.addCallback(lambda _: write())

        def sync(write: Callable[[], None]) -> Deferred[None]:
            """Perform a durable write, after the disk's latency."""
            if not machine.disk.latency:
                return unless_hung(write)
            delayed: Deferred[None] = deferLater(reactor, machine.disk.latency)
            return delayed.addCallback(lambda _: unless_hung(write))

        stored = None  # the consensus state on the disk
        loaded = _loaded(machine.config)
        if machine.file is not None:
            # An empty disk gets a new storage identity, which no earlier run has had.
            stored = read(disk.load(AGREEMENT), lambda: f"{machine.id}{run}")
            loaded = starting(host, host.read(), machine.id, stored)
            machine.adopt(loaded.config)
        environment = NodeEnvironment(
            reactor=reactor,
            rng=random.Random(seed),
            wall=machine.wall,
            disk=disk,
            sync=sync,
            write=unless_hung,
            in_thread=maybeDeferred,
            host=host,
            runner=runner,
            kernel=partial(SimulatedKernel, machine, reactor),
            left_armed=lambda config: machine.watchdog.arming is not None,
            guard=lambda config, longest: simulated_guard(machine, reactor, runner, longest),
            prober=lambda active: SimulatedProber(machine, reactor, active.config),
            echo=lambda: SimulatedEcho(reactor, world.network, random.Random(f"{seed} echo")),
            cloud=partial(SimulatedCloudLink, world.cloud, reactor),
            failed=machine.stop,
            ciphers=world.ciphers,
            switching=partial(_switching, machine),
            history=SimulatedHistory(machine.disk, machine.wall),
            crash_source=partial(SimulatedCrashSource, machine.services, reactor),
            dead_ports=partial(SimulatedDeadPorts, machine, reactor),
            is_frozen=lambda addresses: succeed(is_frozen(machine)),
            unit_query=lambda names: succeed(machine.services.active(names)),
            primary_exemptions=machine.primary_exemptions,
            held_vips=machine.held_vips,
            destinations=lambda config, addresses: [
                SimulatedDestination(name, world.inbox, reactor, lambda: world.now)
                for name in destination_names(config)
            ],
        )
        super().__init__(environment, loaded, stored, machine.ticket)
        machine.ticket = None  # it is valid for this run only
        self._machine = machine

    @property
    def committed(self) -> Revision | None:
        """The latest committed revision known to this node."""
        return None if self.parts.consensus is None else self.parts.consensus.revision

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the cluster-wide settings that this node runs."""
        return self.parts.reload.fingerprint

    def startService(self) -> None:
        """Start the node, and report its address changes to observers as hook calls."""
        super().startService()
        if self._machine.commands.forces_start and self.parts.admission.refused_setups:
            self.parts.admission.force_start()
        if self.parts.addresses is not None:
            _report_as_hooks(self._machine, self.parts.addresses.provider)

    def reload(self, config: Config) -> None:
        """Reload the configuration of a node that does not take part in consensus.

        :raises ConfigError: the configuration was rejected; nothing has changed.
        """
        failures: list[Failure] = []
        self.parts.reload.loaded = _loaded(self.config)
        admitted = Deferred.fromCoroutine(self.parts.reload.admit(_loaded(config)))
        admitted.addErrback(failures.append)  # completes synchronously in the simulation
        if failures:
            failures[0].raiseException()

    def follow(self, config: Config) -> None:
        """Switch to a different configuration without any check."""
        self.activate(_loaded(config))

    def activate(self, loaded: ActiveConfig) -> None:
        """Switch the machine too, and report the changes of a new address provider."""
        had_addresses = self.parts.addresses is not None
        self._machine.adopt(loaded.config)
        super().activate(loaded)
        if not had_addresses and self.parts.addresses is not None:
            _report_as_hooks(self._machine, self.parts.addresses.provider)


@contextmanager
def _switching(machine: Machine, loaded: ActiveConfig) -> Iterator[None]:
    """Fail the activation of a configuration while `Machine.faults.cannot_switch` is set."""
    if machine.faults.cannot_switch:
        raise ConfigError(PATH, (Problem("", "this host cannot activate it"),))
    yield


def _loaded(config: Config) -> ActiveConfig:
    """Return the equivalent of `flip.cluster.consensus.active_config.read` for a parsed file."""
    keys = tuple(map(stretch, config.keys))
    return ActiveConfig(config, found_hooks(config), keys, file={}, shared={})


def _report_as_hooks(machine: Machine, provider: AddressProvider) -> None:
    """Wrap an address provider, so that the machine reports its calls like those of hooks."""
    run_all = provider.run_all

    def run_and_report(calls: Sequence[HookCall]) -> Deferred[Results]:
        for call in calls:
            machine.hook_started(call)

        def ended(results: Results) -> Results:
            for call, result in zip(calls, results, strict=True):
                machine.hook_ended(call, isinstance(result, HookResult))
            return results

        return run_all(calls).addCallback(ended)

    provider.run_all = run_and_report  # type: ignore[method-assign]
