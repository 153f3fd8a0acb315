"""The assembly that the daemon and the simulator both run, each in its own environment.

`ReconfigurableNode` builds a `Node` from a `NodeEnvironment`, and adds the parts that reload and
switch its configuration.
"""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import cached_property, partial
from importlib import import_module
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.python.failure import Failure

from flip.addresses.on_demand import import_provider
from flip.addresses.vips.managed import with_addresses
from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, AcceptorStore
from flip.cluster.consensus.active_config import ActiveConfig
from flip.cluster.consensus.former_lists import FormerLists
from flip.cluster.consensus.history import RevisionHistory
from flip.cluster.consensus.host import HostAccess
from flip.cluster.journal.disk import Disk
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.writer import Background
from flip.cluster.membership.witness import Echo
from flip.cluster.wire.seal import Cipher, Ciphers
from flip.config import Config
from flip.kernel.interface import Kernel, RouteLookup
from flip.monitoring.alerts.on_demand import DestinationFactory
from flip.node.node import Node
from flip.node.reconfiguration.config_commands import ConfigCommands
from flip.node.reconfiguration.file_watch import FileWatch
from flip.node.reconfiguration.reload import MissingPrograms, Reload
from flip.process.programs.runner import HookProcesses
from flip.reconciler.checks.prober import Prober
from flip.reconciler.per_system.active_units import UnitQuery
from flip.reconciler.restart_ticket import RestartTicket
from flip.units.findings import CrashSourceFactory

if TYPE_CHECKING:
    from flip.guard.remote import RemoteGuard
    from flip.node.reconfiguration.disable_command import DisableCommand
    from flip.node.reconfiguration.move_command import MoveCommand
    from flip.node.reconfiguration.save_command import SaveCommand


@dataclass(frozen=True, kw_only=True)
class NodeEnvironment:
    """Everything that differs between a real host and a simulated one; see also `Node`.

    :ivar wall: returns the wall clock, in seconds.
    :ivar failed: called when the node must exit.
    :ivar sync: runs a durable write in a thread.
    :ivar write: runs a write of the state database in a thread.
    :ivar in_thread: runs other blocking work in a thread.
    :ivar host: reads the configuration file, and finds programs and interfaces.
    :ivar runner: runs hooks, except those of exclusive systems.
    :ivar kernel: connects to the host's network stack.
    :ivar ciphers: makes the cipher for a cluster key.
    :ivar crash_source: makes the listener for units that systemd restarts after a failure.
    :ivar unit_query: asks systemd which units are active.
    :ivar guard: makes the lease watchdog, given the configuration and its longest hook timeout.
    :ivar left_armed: returns whether an earlier run has left the watchdog device armed.
    :ivar history: keeps the committed revisions, if they are kept.
    :ivar switching: surrounds each change of configuration. An error on entry prevents the change.
    :ivar before_switch: waits until `switching` would not block.
    :ivar prober: makes the object that runs the health checks of a configuration.
    :ivar echo: makes the pinger for the witnesses.
    :ivar route_lookup: returns the host's route to a witness.
    :ivar destinations: makes the destinations of the setting `alert`.
    """

    reactor: Any
    rng: random.Random
    wall: Callable[[], float]
    disk: Disk
    sync: Callable[..., Deferred[Any]]
    in_thread: Callable[..., Deferred[Any]]
    host: HostAccess
    runner: HookProcesses
    kernel: Callable[[], Kernel]
    guard: Callable[[Config, float], RemoteGuard]
    prober: Callable[[ActiveConfig], Prober]
    echo: Callable[[], Echo]
    failed: Callable[[], None]
    ciphers: Ciphers = Cipher
    history: RevisionHistory | None = None
    left_armed: Callable[[Config], bool] = lambda config: False
    switching: Callable[[ActiveConfig], AbstractContextManager[object]] = nullcontext
    crash_source: CrashSourceFactory | None = None
    unit_query: UnitQuery | None = None
    before_switch: Callable[[ActiveConfig], Awaitable[None]] | None = None
    write: Callable[..., Deferred[Any]] = maybeDeferred
    route_lookup: RouteLookup | None = None
    destinations: DestinationFactory = lambda config: ()


class ReconfigurableNode(Node):
    """A node together with the parts that change its configuration.

    :param stored: the consensus state on the disk. Without it, the node takes no part in consensus.
    :param ticket: from the previous run, if it ended in a graceful restart.
    :ivar guard: the lease watchdog, once a configuration has needed one.
    :ivar acceptor_store: holds the consensus state, if there is any.
    """

    def __init__(
        self,
        env: NodeEnvironment,
        loaded: ActiveConfig,
        stored: AcceptorState | None,
        ticket: RestartTicket | None,
    ) -> None:
        self._env = env
        history = env.history
        self.guard: RemoteGuard | None = None
        # The configuration and the error of the last switch that failed midway. That configuration
        # is refused until a different one fails too, or the process restarts.
        self._failed_switch: tuple[Config, Failure] | None = None
        self._provide_guard(loaded.config)
        # `Node.__init__` needs the guard and `reload`, so it runs last. The parts that receive
        # `self` before then must not use it yet.
        self.acceptor_store = store = None if stored is None else _acceptor_store(env, stored)
        self._reload = reload = Reload(
            loaded,
            running=self,
            in_thread=env.in_thread,
            switch=self._switch,
            host=env.host,
            prober=self._try_parts,
        )
        former_keys = history.keys if history else lambda: succeed([])
        self.config_commands = ConfigCommands(self, reload, former_keys)
        self.file_watch = FileWatch(self, reload, self.config_commands, env.reactor)
        self._missing_programs = MissingPrograms(self, reload, env.reactor)
        self._former_lists = FormerLists(history, lambda: self.config.revision) if history else None
        super().__init__(
            loaded.config,
            env.reactor,
            env.rng,
            keys=loaded.keys,
            wall=env.wall,
            journal=Journal(
                env.disk,
                now=env.wall,
                in_thread=env.sync,
                background=Background(env.reactor, env.write),
            ),
            runner=env.runner,
            hooks=loaded.hooks,
            failed=env.failed,
            guard=self.guard,
            kernel=env.kernel,
            prober=env.prober(loaded),
            echo=env.echo() if loaded.config.witness else None,
            ciphers=env.ciphers,
            consensus_state=None if store is None else (store, reload),
            ticket=ticket,
            is_local=env.host.has_address,
            surveyor=partial(env.in_thread, env.host.units),  # examines the host's systemd units
            crash_source=env.crash_source,
            unit_query=env.unit_query,
            route_lookup=env.route_lookup,
            watch_expiry=self._watch_expiry,
            destinations=env.destinations,
        )

    @property
    def move_command(self) -> MoveCommand:
        """The node's side of ``flip move``."""
        from flip.node.reconfiguration.move_command import MoveCommand  # most runs never need it

        return MoveCommand(self, self.config_commands, self._env.in_thread)

    @property
    def disable_command(self) -> DisableCommand:
        """The node's side of ``flip disable`` and ``flip enable``."""
        from flip.node.reconfiguration.disable_command import (
            DisableCommand,  # most runs never need it
        )

        return DisableCommand(self, self.config_commands)

    @cached_property
    def save_command(self) -> SaveCommand:
        """The node's side of ``flip config --save``."""
        from flip.node.reconfiguration.save_command import SaveCommand  # most runs never need it

        return SaveCommand(self, self._reload, self.config_commands, self.file_watch)

    def startService(self) -> None:
        """Start the node, and then watch its file."""
        super().startService()
        if self.parts.consensus is not None:
            self._missing_programs.start()
        if self._former_lists is not None:
            self._former_lists.start(self.parts.membership.roster)
        self.file_watch.start()

    def stopService(self) -> Deferred[None]:
        """Leave the cluster."""
        self.file_watch.stop()
        if self._former_lists is not None:
            self._former_lists.stop()
        return super().stopService().addCallback(lambda _: self._missing_programs.stop())

    def activate(self, loaded: ActiveConfig) -> None:
        """Switch to a configuration whose gossip sockets are already bound."""
        self._provide_guard(loaded.config)
        self.switch(
            loaded.config,
            keys=loaded.keys,
            hooks=loaded.hooks,
            prober=self._env.prober(loaded),
            guard=self.guard,
            echo=self._env.echo() if loaded.config.witness else None,
        )

    async def _switch(self, loaded: ActiveConfig) -> None:
        """Switch to a different configuration, completely or not at all."""
        if self._failed_switch is not None:
            failed_config, failure = self._failed_switch
            if failed_config == loaded.config:
                failure.raiseException()  # retries would keep switching back and forth
        if self._env.before_switch is not None:
            await self._env.before_switch(loaded)
        self._try_parts(loaded)
        before = self._reload.loaded
        membership = self.parts.membership
        with self._env.switching(loaded):
            await membership.move(loaded.config)  # rebinds the gossip sockets, if necessary
            try:
                self.activate(loaded)
            except Exception:
                self._failed_switch = loaded.config, Failure()
                await membership.move(before.config)
                self.activate(before)
                raise

    def _try_parts(self, loaded: ActiveConfig) -> Prober:
        """Build the on-demand parts of a configuration without starting them; return its prober.

        Their imports can fail, which must happen in a review, and before a switch changes anything.
        All other parts are therefore built only to be discarded.
        """
        env = self._env
        config = loaded.config
        systems = [config.systems[name] for name in config.me.systems]
        prober = env.prober(loaded)
        if any(check.kind == "link" for system in systems for check in system.checks):
            prober.links()
        if _checks_use_tls(config) and not _checks_use_tls(self.config):
            import_module("flip.reconciler.checks.tls")
        if self.parts.addresses is None and with_addresses(config, config.me.systems):
            import_provider()
            env.kernel()
        if self.guard is None and any(system.exclusive for system in systems):
            env.guard(config, 0.0)  # discarded, so its hook timeout does not matter
        if config.witness:
            env.echo()
        if config.alert is not None:
            import_module("flip.monitoring.alerts.service")
        return prober

    def _watch_expiry(self, begin: float | None, end: float) -> None:
        assert self.guard is not None  # it precedes the first exclusive system, and is kept
        self.guard.watch_expiry(begin, end)

    def _provide_guard(self, config: Config) -> None:
        """Create the lease watchdog if necessary, and give it the new settings.

        It is necessary for an exclusive system, and for a watchdog device that an earlier run has
        left armed.
        """
        systems = [config.systems[name] for name in config.me.systems]
        needed = any(system.exclusive for system in systems)
        if self.guard is None and not needed and not self._env.left_armed(config):
            return
        from flip.guard.remote import longest_hook  # slow to import

        longest = longest_hook(config) or 0.0
        if self.guard is None:
            self.guard = self._env.guard(config, longest)
        else:
            self.guard.switch(longest)
        self.guard.use_device(config.watchdog_device, config.fenced_leases)


def _checks_use_tls(config: Config) -> bool:
    return any(
        check.uses_tls for name in config.me.systems for check in config.systems[name].probed
    )


def _acceptor_store(env: NodeEnvironment, stored: AcceptorState) -> AcceptorStore:
    keep = env.history.keep if env.history else lambda number, document: None
    save = partial(env.disk.save, name=AGREEMENT)
    return AcceptorStore(stored, save, env.sync, env.reactor.seconds, keep, env.reactor)
