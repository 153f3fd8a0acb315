"""A production node wired to a simulated machine's disk, kernel, hooks and network."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from flip.addresses.provider import AddressProvider, Results
from flip.config import Config
from flip.consensus.active_config import ActiveConfig, starting
from flip.consensus.revision import Revision
from flip.guard.daemon import RemoteGuard, longest_hook
from flip.journal.journal import Journal
from flip.node import Node
from flip.programs.call import Hook, HookCall, HookResult
from flip.reconfiguration.config_commands import ConfigCommands
from flip.reconfiguration.file_watch import FileWatch
from flip.reconfiguration.reload import Reload
from flip.simulation.checks import SimulatedProber
from flip.simulation.echo import SimulatedEcho
from flip.simulation.guard import guard_of
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.host import SimulatedHost, acceptor_store, found_hooks
from flip.simulation.kernel import SimulatedKernel
from flip.simulation.machine import Machine
from flip.simulation.reactor import VirtualReactor
from flip.wire.seal import stretch


class SimulatedNode(Node):
    """The node in one run of a machine's daemon.

    If the machine has a configuration file, the node uses the production code for reloads, commands
    and consensus.

    :param life: the run number, which distinguishes this run from others on the same machine.
    """

    def __init__(self, machine: Machine, reactor: VirtualReactor, life: int) -> None:
        world, mount, host = machine.world, machine.disk.mount(), SimulatedHost(machine)
        reactor.at_end.append(mount.vanish)
        runner = SimulatedHooks(machine, reactor)

        def elsewhere(sync: Callable[[], None]) -> Deferred[None]:
            latency = machine.disk.latency
            return deferLater(reactor, latency, sync) if latency else maybeDeferred(sync)

        stored, loaded = None, _loaded(machine.config)
        if machine.file is not None:
            stored = acceptor_store(mount, f"{machine.id}{life}", elsewhere, machine.wall)
            loaded = starting(host, host.read(), machine.id, stored.page)
            machine.adopt(loaded.config)

        def prober(of: ActiveConfig) -> SimulatedProber:
            return SimulatedProber(machine, reactor, of.config)

        self._reload = Reload(loaded, lambda: self.parts, maybeDeferred, self._switch, host, prober)
        self.config_commands = ConfigCommands(lambda: self.parts, self._reload)
        self.file_watch = FileWatch(lambda: self.parts, self._reload, self.config_commands)
        super().__init__(
            loaded.config,
            reactor,
            random.Random(f"{world.seed} {machine.id} {life}"),
            keys=loaded.keys,
            wall=machine.wall,
            journal=Journal(mount, now=machine.wall, elsewhere=elsewhere),
            runner=runner,
            hooks=loaded.hooks,
            failed=machine.stop,
            guard=guard_of(machine, reactor, runner),
            kernel=lambda: SimulatedKernel(machine, reactor),
            prober=SimulatedProber(machine, reactor),
            echo=_echo(machine, reactor, life),
            ciphers=world.ciphers,
            agreed=None if stored is None else (stored, self._reload),
            ticket=machine.ticket,
            is_local=host.has_address,
        )
        machine.ticket = None
        self._machine = machine
        self._run_number = life
        self._make_guard = partial(guard_of, machine, reactor, runner)

    @property
    def committed(self) -> Revision | None:
        """The latest committed revision known to this node."""
        return None if self.parts.consensus is None else self.parts.consensus.revision

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the cluster-wide settings that this node runs."""
        return self._reload.fingerprint

    def startService(self) -> None:
        """Start the node, and report its address changes to observers as hook calls."""
        super().startService()
        self.file_watch.start()
        if self.parts.addresses is not None:
            _report_as_hooks(self._machine, self.parts.addresses.provider)

    def stopService(self) -> Deferred[None]:
        """Leave the cluster."""
        self.file_watch.stop()
        return super().stopService().addCallback(lambda _: self._reload.stop())

    def reload(self, config: Config) -> None:
        """Reload the configuration of a node that does not take part in consensus.

        :raises ConfigError: the configuration was rejected; nothing has changed.
        """
        failures: list[Failure] = []
        self._reload.loaded = _loaded(self.config)
        admitted = Deferred.fromCoroutine(self._reload.admit(_loaded(config)))
        admitted.addErrback(failures.append)  # completes synchronously in the simulation
        if failures:
            failures[0].raiseException()

    async def _switch(self, loaded: ActiveConfig) -> None:
        await self.parts.membership.move(loaded.config)
        self.follow(loaded.config, loaded.hooks)

    def follow(self, config: Config, hooks: Mapping[str, Mapping[str, Hook]] | None = None) -> None:
        """Switch to a different configuration."""
        machine, reactor, before = self._machine, self.reactor, self.parts
        machine.adopt(config)
        longest = longest_hook(config)
        if isinstance(before.guard, RemoteGuard) and longest is not None:
            before.guard.switch(longest)
        self.switch(
            config,
            keys=_keys(config),
            hooks=hooks or found_hooks(config),
            prober=SimulatedProber(machine, reactor),
            guard=before.guard or self._make_guard(),
            echo=_echo(machine, reactor, self._run_number),
        )
        if before.addresses is None and self.parts.addresses is not None:
            _report_as_hooks(machine, self.parts.addresses.provider)


def _loaded(config: Config) -> ActiveConfig:
    """Return the equivalent of `flip.consensus.active_config.read` for a parsed file."""
    return ActiveConfig(config, found_hooks(config), _keys(config), {}, {})


def _keys(config: Config) -> tuple[bytes, ...]:
    return tuple(map(stretch, config.keys))


def _echo(machine: Machine, reactor: VirtualReactor, life: int) -> SimulatedEcho | None:
    if machine.config.witness is None:
        return None
    rng = random.Random(f"{machine.world.seed} {machine.id} {life} echo")
    return SimulatedEcho(reactor, machine.world.network, rng)


def _report_as_hooks(machine: Machine, provider: AddressProvider) -> None:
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
