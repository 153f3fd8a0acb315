"""The service that ``twistd flip`` runs: a node with real sockets, processes and disks.

``flip restart`` replaces the process in these steps:

1. `ProcessRestart` checks the request, and calls `_restart_process`, which stops the reactor.
2. `_stop` stops the node, which leaves a *ticket* for the next run in `next_ticket`. If the ticket
   `keeps`, the node has not released its resources, and the next run adopts them.
3. As the interpreter exits, `reexec` blocks the stop signals, calls `_state_for_next_run`, and
   executes the original command line. A blocked signal stays pending until the next run handles it.
"""

from __future__ import annotations

import atexit
import gc
import os
import random
import signal
import sys
import time
from collections import ChainMap
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from importlib import import_module
from typing import Any

from msgspec.structs import replace
from twisted.application.service import MultiService
from twisted.internet.defer import Deferred
from twisted.internet.error import ReactorNotRunning
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThreadPool
from twisted.python.failure import Failure

import flip
from flip.addresses.diagnosis.witness_routes import host_route
from flip.addresses.neighbours.hooked import HookedAddresses
from flip.base import log, volatile
from flip.base.alarms import AlarmCode
from flip.base.boot_records import TmpfsRecord
from flip.base.service_files import make_directory, open_file
from flip.cloud.environment import WithheldCredentials
from flip.cluster.consensus.acceptor_store import AcceptorState
from flip.cluster.consensus.active_config import ActiveConfig
from flip.cluster.consensus.history import REVISIONS, RevisionHistory
from flip.cluster.consensus.host import LocalHost
from flip.cluster.journal.disk import StateDirectory
from flip.config import Config
from flip.control.commands import commands
from flip.control.postponement import Postponement
from flip.control.server import Command, ControlService
from flip.control.socket_discovery import directories
from flip.control.web.service import WebService
from flip.errors import BAD_CONFIGURATION, FlipError, NotifyTestFailed
from flip.kernel.cutover_device import in_cutover
from flip.kernel.frozen_service import is_frozen
from flip.monitoring.history.notify import Notifier
from flip.monitoring.reports.systemd_reporter import SystemdReporter
from flip.node import host_parts
from flip.node.environment import NodeEnvironment
from flip.node.node import Node
from flip.node.reconfiguration.early_imports import optional_modules
from flip.node.reconfiguration.file_watch import summary
from flip.node.reconfiguration.restart_command import ProcessRestart, encode_ticket, leave_state
from flip.node.url_trial import tried_url_problem
from flip.process import realtime, reexec
from flip.process.heap import release_free_memory, size_collector
from flip.process.host_shutdown import HostShutdownWatch, host_is_stopping
from flip.process.output import Output
from flip.process.preflight import wait_until_thawed
from flip.process.programs.listing import ResourceListing
from flip.process.programs.runner import HookRunner
from flip.process.programs.running_hooks import RunningHooks
from flip.process.reaper import start_reaping
from flip.process.signals import Signals
from flip.process.systemd import SystemdLink
from flip.process.write_threads import WriteThreads
from flip.reconciler.checks.probes import Probes
from flip.reconciler.exits.shutdown import RetryPolicy
from flip.reconciler.restart_ticket import RestartTicket

# Seconds for `notify` programs after the node has left. They only report, and no peer waits for
# them, so a hung mail server must not hold up a reboot.
NOTIFY_LIMIT = 12.0

_log = log.Logger()


class Daemon(MultiService):
    """The top-level service: the node, its control socket, HTTP API, notifier and signals."""

    def __init__(
        self,
        reactor: Any,
        loaded: ActiveConfig,
        stored: AcceptorState,
        *,
        output: Output | None = None,
        systemd: SystemdLink | None = None,
        ticket: RestartTicket | None = None,
        no_restart: str | None = None,
        started: Callable[[], None] = lambda: None,
        given_id: str | None = None,
    ) -> None:
        """Build the services without starting them.

        :param stored: the consensus state on the disk.
        :param output: the log pipeline.
        :param systemd: receives the node's state, and has the process's original environment.
        :param ticket: from the previous run, after ``flip restart``.
        :param no_restart: why this process cannot replace itself, or None.
        :param started: called once every service has started.
        :param given_id: the value of ``--id``.
        """
        super().__init__()
        config = loaded.config
        self._reactor = reactor
        self._output = output or Output()
        self._signals = Signals(reactor, self._output, self._reload_on_signal)
        self._systemd = systemd or SystemdLink(os.environ)
        self._reporter = SystemdReporter(reactor, self._systemd)
        self._prepared = False  # whether `privilegedStartService` has run
        self._restarting = False
        self._signalled_reload: Postponement | None = None
        self._started = started
        self._realtime_denial: str | None = None  # why real-time priority was denied
        self._state_dir = config.state_dir
        running_hooks = RunningHooks(config.state_dir / "hooks")
        # The previous run has left these descriptors open for this one; hooks must not get them.
        reexec.set_inheritable(ticket.descriptors if ticket else (), inheritable=False)
        muted = ticket.muted_hooked if ticket else None  # the VIPs of `ip_up` that it had muted
        # For the VIPs that the hook `ip_up` adds. Hooks find this part through FLIP_GATE.
        self._hooked = HookedAddresses(
            reactor, random.Random(), config, partial(host_parts.make_kernel, reactor), muted
        )
        self._credentials = WithheldCredentials(os.environ)
        self._credentials.switch(config)
        environ = ChainMap({"FLIP_GATE": self._hooked.name}, os.environ)
        self._runner = runner = HookRunner(reactor, environ, running_hooks=running_hooks)
        self._alert_runner = HookRunner(reactor, os.environ, running_hooks=running_hooks)
        disk = StateDirectory(config.state_dir)
        history = RevisionHistory(config.state_dir / REVISIONS, self._in_thread)
        for name in sorted(optional_modules(config)):
            with suppress(Exception):  # the part that needs the module reports the error
                import_module(name)
        query = cache(partial(host_parts.make_unit_query, reactor))
        environment = NodeEnvironment(
            reactor=reactor,
            rng=random.SystemRandom(),
            wall=time.time,
            disk=disk,
            sync=self._in_thread,  # durable writes
            write=WriteThreads(reactor).run,  # writes of the state database
            in_thread=self._in_thread,  # other blocking work
            host=LocalHost(str(config.path), given_id),
            runner=runner,
            kernel=partial(host_parts.make_kernel, reactor),
            guard=partial(host_parts.make_guard, reactor, runner),
            left_armed=host_parts.left_armed,
            prober=lambda active: Probes(active.config, reactor, runner, active.hooks),
            echo=partial(host_parts.make_echo, reactor),
            cloud=partial(host_parts.make_cloud_link, reactor, self._credentials),
            failed=self._fail,
            history=history,
            switching=self._switching,
            before_switch=self._before_switch,
            crash_source=partial(host_parts.make_crash_source, reactor, "auto-restart"),
            unit_query=lambda names: query().active(names),
            dead_ports=partial(host_parts.make_dead_ports, reactor, self._in_thread, query),
            primary_exemptions=TmpfsRecord(config.state_dir / "primary"),
            held_vips=TmpfsRecord(config.state_dir / "vips"),
            address_presence=partial(host_parts.make_address_presence, reactor),
            is_frozen=partial(self._in_thread, is_frozen),
            route_lookup=host_route,
            in_cutover=in_cutover,
            apprise=tried_url_problem,
            destinations=partial(host_parts.make_destinations, reactor, self._alert_runner),
        )
        self.node = node = Node(environment, loaded, stored, ticket)
        extra_commands = self._extra_commands(disk, history, no_restart)
        # The node registers in the first directory that commands search, if there is one.
        registry = next(iter(directories(os.environ, os.geteuid())), None)
        self.control = ControlService(
            reactor,
            config.control,
            commands(node, lambda: node.parts.file_watch.reload(), extra_commands),
            registry,
            self._in_thread,
        )
        self.web = WebService(reactor, config.http, node)
        self.notifier = Notifier(
            reactor,
            HookRunner(reactor, os.environ, running_hooks=running_hooks),
            config.id,
            loaded.notified,
            lambda: node.parts.events,
            lambda *alarm, **details: node.parts.alarms.set(*alarm, **details),
        )

    def _extra_commands(
        self, disk: StateDirectory, history: RevisionHistory, no_restart: str | None
    ) -> dict[str, Command]:
        """Return the control commands that reconfigure or restart the node, by request name.

        The node's parts exist only after its start, so each request looks them up.
        """
        node = self.node
        restart = ProcessRestart(
            node,
            prepare=lambda check: node.parts.restart.prepare(check),
            replace=self._restart_process,
            in_thread=self._in_thread,
            unsupported=no_restart,
            disk=disk,
            acceptor_store=node.acceptor_store,
            awaited=lambda: node.parts.restart.awaited,
        )
        return {
            "apply": lambda request: node.parts.config_commands.apply(request),
            "config": lambda request: node.parts.config_commands.config(request),
            "plan": lambda request: node.parts.plan_command.plan(request),
            "first-revision": lambda request: node.parts.config_commands.first_revision(request),
            "revisions": history.answer,
            "drop-key": lambda request: node.parts.key_command.drop_key(request),
            "move": lambda request: node.parts.move_command.commit(request),
            "move-progress": lambda request: node.parts.move_command.progress(request),
            "set-disabled": lambda request: node.parts.disable_command.commit(request),
            "disabled-progress": lambda request: node.parts.disable_command.progress(request),
            "prepare-save": lambda request: node.parts.save_command.prepare(request),
            "accept-save": lambda request: node.parts.save_command.accept(request),
            "restart": restart,
            "test-notify": lambda request: Deferred.fromCoroutine(self._send_tests()),
        }

    async def _send_tests(self) -> list[str]:
        """Test the destinations of `alert` and the notify programs, and return their names.

        :raises NotifyTestFailed: there are none, or one has failed.
        """
        outcomes = await self.node.parts.alerts.send_test()
        reached = [name for name, error in outcomes.items() if error is None]
        errors = [f"{name}: {error}" for name, error in outcomes.items() if error is not None]
        if self.notifier.has_programs or not outcomes:
            try:
                reached += await self.notifier.send_test(time.time())
            except NotifyTestFailed as error:
                errors.append(error.details)
        if errors:
            successes = (f"{name}: delivered" for name in reached)
            raise NotifyTestFailed("; ".join([*errors, *successes]))
        return reached

    def privilegedStartService(self) -> None:
        """Do the setup that may need root, after daemonizing and before --uid takes effect."""
        self._prepared = True
        self._output.start()  # after the fork, and before its thread could inherit real-time
        realtime.precede()  # a larger CPU share for this session, with or without real-time
        self._realtime_denial = realtime.enter(self.node.config.realtime)
        super().privilegedStartService()

    def startService(self) -> None:
        """Start the services; log an error that an operator can fix without a traceback."""
        if not self._prepared:  # twist does not call privilegedStartService
            self.privilegedStartService()
        self._signals.listen()
        start_reaping(self._reactor)
        _log.info("starting flip {version}", version=flip.__version__)
        for warning in self.node.config.warnings:  # Twisted reserves the event key "warning"
            _log.warn("configuration warning: {doubt}", doubt=warning)
        self._prepare_records()
        try:
            self.node.setServiceParent(self)
            self.control.setServiceParent(self)
            self.web.setServiceParent(self)
            self.notifier.setServiceParent(self)
            super().startService()
        except FlipError as error:
            _log.critical("{error}", error=error)
            self._systemd.notify(STATUS=summary(error))
            # Do not raise SystemExit: twistd would not report it to the parent process, which waits
            # in the terminal for the daemon to start, and would leave the pidfile behind.
            sys.excepthook = _suppress_traceback
            raise
        # The node has started, so its parts and its state database are available.
        self.node.parts.notifiers.append(self.notifier)
        self.notifier.resume(self.node.journal, ResourceListing.of(self.node.config))
        self.node.parts.hooked_addresses.append(self._hooked)
        self._hooked.start(self.node.parts.reconciler)
        self._reporter.start(self.node.parts)
        log.set_limit(self.node.parts.log_limit.admits)
        self._started()
        sys.dont_write_bytecode = True  # a late import must not wait for a frozen disk
        # The objects created so far are permanent. Scanning them takes 20 ms, and a burst of
        # allocations would trigger that scan in the middle of a failover.
        gc.collect()
        gc.freeze()
        release_free_memory()
        size_collector(_data_points(self.node.config))
        if self._realtime_denial is not None:
            self._report_priority(self._realtime_denial)

    def _prepare_records(self) -> None:
        """Create what hooks and the lease watchdog need, so that they never write to the disk."""
        try:
            make_directory(self._state_dir)
        except OSError:
            return  # the node reports an unusable state directory
        with suppress(OSError):  # the lease watchdog reports that
            os.close(open_file(self._state_dir / host_parts.GUARD_LOCK, os.O_RDWR))
        try:
            volatile.create_directory(self._state_dir)
        except OSError as error:
            _log.warn(
                "cannot record running hooks in memory ({error}), so this node stalls if the disk"
                " of {path} hangs; give flip's user a tmpfs at {parent}",
                error=error,
                path=self._state_dir,
                parent=volatile.PARENTS[0],
            )

    def _report_priority(self, reason: str | None) -> None:
        """Raise the alarm with the reason why real-time priority was denied, or clear it."""
        message = None
        if reason:
            message = f"no real-time priority, so timers may be late on a busy host: {reason}"
        self.node.parts.alarms.set(AlarmCode.REALTIME_DENIED, message)

    def _in_thread(self, work: Callable[..., Any], *args: object) -> Deferred[Any]:
        """Run blocking work in the reactor's thread pool."""
        return deferToThreadPool(self._reactor, self._reactor.getThreadPool(), work, *args)

    def _reload_on_signal(self) -> None:
        def refused(failure: Failure) -> None:
            failure.trap(FlipError)
            error: Any = failure.value
            _log.error(
                "reload failed; keeping the old configuration: {error}", error=summary(error)
            )

        self._abandon_signalled_reload()
        self._signalled_reload = Postponement(
            self._reactor, lambda text: _log.info("the reload is {text}", text=text)
        )
        reloading = self._signalled_reload.run(self.node.parts.file_watch.reload)
        reloading.addErrback(refused).addErrback(
            lambda failure: _log.failure("unexpected error while reloading", failure)
        )

    def _abandon_signalled_reload(self) -> None:
        if self._signalled_reload is not None:
            self._signalled_reload.stop()

    async def _before_switch(self, loaded: ActiveConfig) -> None:
        """Wait for the disks to which `_switching` writes, and for the next turn of the event loop.

        A switch cannot be divided, so the work before it and after it should not share its turn.
        """
        for directory in self.control.written_by_moving(loaded.config.control):
            await self._in_thread(wait_until_thawed, directory)
        await deferLater(self._reactor, 0.001)  # without a delay, it could be this turn

    @contextmanager
    def _switching(self, loaded: ActiveConfig) -> Iterator[None]:
        """Bind the new addresses before the node switches, and follow it if it succeeds."""
        config = loaded.config
        before = self.node.config
        self._credentials.switch(config)
        try:
            with self.control.moving(config.control), self.web.moving(config.http):
                yield
        finally:
            self._credentials.switch(self.node.config)
        self.notifier.switch(loaded.notified, ResourceListing.of(config))
        self._hooked.switch(config)
        size_collector(_data_points(config))
        log.set_level(config.log_level)
        self._output.json = config.log_format == "json"
        if config.realtime != before.realtime:
            if not config.realtime:
                realtime.leave()
            self._report_priority(realtime.enter(config.realtime))

    def stopService(self) -> Deferred[None]:
        """Shut down gracefully."""
        log.set_limit(None)
        self._signals.leaving()
        self._abandon_signalled_reload()
        self._reporter.stopping(restarting=self._restarting)
        # Twisted ignores the result of this Deferred, so log a failure here.
        return Deferred.fromCoroutine(self._stop()).addErrback(
            lambda failure: _log.failure("unexpected error while stopping", failure)
        )

    async def _stop(self) -> None:
        query = partial(self._in_thread, host_is_stopping)
        watch = HostShutdownWatch(self._reactor, query, self._host_stopping)
        watch.start()
        # Stop the node first, so that ``flip status`` and ``flip release`` work while it waits.
        await self.node.stopService()
        watch.stop()
        ticket = self.node.next_ticket
        gate = self._hooked.gate
        keeps_resources = ticket is not None and ticket.keeps
        # Before `_hooked` stops, so that the next run inherits the muted VIPs.
        if ticket is not None and keeps_resources and gate is not None:
            self.node.next_ticket = replace(ticket, muted_hooked=gate.leave_muted())
        self._hooked.stop()
        if not keeps_resources:  # a graceful restart cannot wait for slow programs
            await self.node.parts.shutdown.finish([self.notifier], NOTIFY_LIMIT)
        await self.notifier.stopService()
        await self.control.stopService()
        await self.web.stopService()
        volatile.remove_directory(self._state_dir)
        self._reporter.stop(restarting=self._restarting)
        self._output.finish()  # blocking on the log's reader is harmless from here on

    def _host_stopping(self) -> None:
        """Limit the retries of failing releases, so that they do not hold up the host."""
        _log.info("the host is shutting down; a failing down hook is retried only for its timeout")
        self.node.parts.shutdown.policy = RetryPolicy.HOST_STOPPING
        if self.node.guard is not None:
            self.node.guard.host_stopping()

    def _restart_process(self) -> None:
        """Stop the reactor, and then execute the installed version."""
        self._signals.leaving()
        if self._signals.stop_signalled:
            self.node.parts.restart.cancel()
            return
        self._restarting = True
        reexec.replace_at_exit(self._systemd.original_environment, self._state_for_next_run)
        self._reactor.callLater(0, self._stop_reactor)  # after the response has been queued

    def _state_for_next_run(self) -> str | None:
        """Return the encoded restart ticket, or None if this process should exit instead.

        Without a ticket, the process is still replaced, and the next run starts afresh.
        """
        ticket = self.node.next_ticket
        if self._signals.stop_signalled:
            if ticket is None or not ticket.keeps:
                return None
            # The resources are still here: the next run has to release them before it exits.
            # The signal is blocked now, so it stays pending across the `exec`.
            signal.raise_signal(signal.SIGTERM)
        reexec.set_inheritable(ticket.descriptors if ticket else (), inheritable=True)
        config = self.node.config
        state_dir = str(leave_state(config))  # moves the state, if the next run looks elsewhere
        if ticket is not None:
            ticket = replace(ticket, state_dir=state_dir, id=config.id)
        return encode_ticket(ticket)

    def _fail(self) -> None:
        """Stop the node, and exit with the status `BAD_CONFIGURATION`."""
        # twistd exits with status 0 whenever the reactor stops without a signal.
        atexit.register(os._exit, BAD_CONFIGURATION)
        self._stop_reactor()

    def _stop_reactor(self) -> None:
        with suppress(ReactorNotRunning):  # a signal has already stopped it
            self._reactor.stop()


def _data_points(config: Config) -> int:
    return sum(len(config.systems[name].data) for name in config.me.systems)


def _suppress_traceback(*_: object) -> None:
    """Suppress the traceback of an error that has already been logged (a `sys.excepthook`)."""
