"""A cluster node: the order in which its parts start, switch configuration and stop."""

from __future__ import annotations

from functools import cached_property, partial

from twisted.internet.defer import succeed
from twisted.python.failure import Failure

from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, AcceptorStore
from flip.cluster.consensus.active_config import ActiveConfig
from flip.cluster.consensus.former_lists import FormerLists
from flip.cluster.consensus.state_loss import may_hold_added_points
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.writer import RETRY, Background
from flip.cluster.membership.repeat import repeating
from flip.cluster.membership.service import remembering
from flip.config import Config
from flip.monitoring.alerts.on_demand import OnDemandAlerts
from flip.monitoring.history.log_limit import LogLimit
from flip.monitoring.movement.local_moves import LocalMoves
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.draining_status import awaited_connections
from flip.monitoring.reports.impairments import ImpairmentReporter
from flip.node.assembly import Assembly
from flip.node.cloud_part import OnDemandCloud
from flip.node.environment import NodeEnvironment
from flip.node.equipment import Equipment
from flip.node.node_exit import NodeExit
from flip.node.reconfiguration.config_commands import ConfigCommands
from flip.node.reconfiguration.file_watch import FileWatch
from flip.node.reconfiguration.reload import MissingPrograms, Reload
from flip.process.lifecycle import Component, OrderedService
from flip.process.memories import Parts
from flip.reconciler.checks.prober import Prober
from flip.reconciler.exits.hook_retries import resumed_late
from flip.reconciler.exits.restart import GracefulRestart
from flip.reconciler.restart_ticket import RestartTicket
from flip.reconciler.supervision.fence_supervisor import FenceSupervisor
from flip.reconciler.supervision.guard_supervisor import GuardSupervisor, guards_of
from flip.reconciler.supervision.notify_scripts import NotifyScriptRunner
lazy from flip.guard.remote import RemoteGuard
lazy from flip.node.reconfiguration.disable_command import DisableCommand
lazy from flip.node.reconfiguration.move_command import MoveCommand
lazy from flip.node.reconfiguration.save_command import SaveCommand


class Node(OrderedService):
    """One member of the cluster. Its child services are listed in `_components`.

    Its parts begin with the stored state, so they exist only once the node has started: `parts`,
    and the attributes from `alerts` on.

    :param stored: the consensus state on the disk. Without it, the node takes no part in consensus.
    :param ticket: from the previous run, if it ended in a graceful restart.
    :ivar acceptor_store: holds the consensus state, if there is any.
    :ivar log_limit: omits repeated log lines, once the daemon has installed it.
    :ivar next_ticket: set after the node has stopped for a restart.
    :ivar alerts: reports problems to the destinations of the setting `alert`.
    :ivar restart: prepares a graceful restart.
    :ivar shutdown: takes the node out of the cluster.
    :ivar config_commands: the node's side of ``flip apply`` and related commands.
    :ivar file_watch: reloads the node's file.
    """

    def __init__(
        self,
        env: NodeEnvironment,
        loaded: ActiveConfig,
        stored: AcceptorState | None = None,
        ticket: RestartTicket | None = None,
    ) -> None:
        super().__init__()
        self.setName("flip")
        self.reactor = env.reactor
        self.journal = Journal(
            env.disk,
            now=env.wall,
            in_thread=env.sync,
            background=Background(env.reactor, env.write),
        )
        self.acceptor_store = None if stored is None else _acceptor_store(env, stored)
        self.log_limit = LogLimit(env.reactor.seconds)
        self.next_ticket: RestartTicket | None = None
        self._env = env
        self._equipment = Equipment(env, loaded)
        self._ticket = ticket
        self._is_restart = ticket is not None  # even if the ticket expires
        self._muted = ticket.muted if ticket else None  # applies even if the ticket expires
        # The configuration and the error of the last switch that failed midway. That configuration
        # is refused until a different one fails too, or the process restarts.
        self._failed_switch: tuple[Config, Failure] | None = None
        # Consensus is one of the parts and needs this object, so this one looks them up later.
        self._reload = Reload(
            loaded,
            parts=lambda: self.parts,
            in_thread=env.in_thread,
            switch=self._switch,
            host=env.host,
            prober=self._try_out,
            apprise=env.apprise,
            cloud=env.cloud,
        )

    @property
    def config(self) -> Config:
        """The active configuration."""
        return self._equipment.config

    @property
    def guard(self) -> RemoteGuard | None:
        """The lease watchdog, once a configuration has needed one."""
        return self._equipment.guard

    @property
    def move_command(self) -> MoveCommand:
        """The node's side of ``flip move``."""
        return MoveCommand(self.parts, self.config_commands, self._env.in_thread)

    @property
    def disable_command(self) -> DisableCommand:
        """The node's side of ``flip disable`` and ``flip enable``."""
        return DisableCommand(self.parts, self.config_commands)

    @cached_property
    def save_command(self) -> SaveCommand:
        """The node's side of ``flip config --save``."""
        return SaveCommand(self.parts, self._reload, self.config_commands, self.file_watch)

    def startService(self) -> None:
        """Open the state database, build the parts from the stored state, and start them.

        The database cannot be opened earlier, because twistd forks and changes its user between
        constructing a service and starting it.

        :raises StateDirectoryInUse: a running node uses the state directory.
        :raises CannotListen: the node's address cannot be bound.
        """
        self.journal.open()
        self.journal.inherit_fences(self.config.watchdog_device, self.config.fenced_leases.values())
        # Without the lock, the recorded hooks may be those of a running node.
        if self.journal.locked:
            self._env.runner.end_former()
        # Some memories also apply if the ticket has expired; see `Memory.lasting`.
        memories = self._ticket.memories if self._ticket else {}
        if self._ticket is not None and not self._ticket.valid(self.reactor.seconds()):
            self._ticket = None
        store = self.acceptor_store
        self._assembly = Assembly(
            self._env,
            self._equipment,
            self.journal,
            self.log_limit,
            None if store is None else (store, self._reload),
            adopts=self._can_adopt(),
            is_restart=self._is_restart,
        )
        self.parts: NodeParts = self._assembly.parts
        parts = self.parts
        self.shutdown = parts.shutdown
        self._supervisor = GuardSupervisor(
            self._equipment.source, parts.reconciler.eligibility, parts.alarms.set
        )
        self._fences = FenceSupervisor(
            self.reactor, parts.reconciler, parts.alarms.set, self.journal.has_inherited_fence
        )
        reactor = self.reactor
        membership = parts.membership
        reconciler = parts.reconciler
        runner = self._env.runner
        alarm = parts.alarms.set
        self._scripts = scripts = NotifyScriptRunner(reactor, runner, reconciler, membership, alarm)
        parts.notifiers.append(scripts)
        self.restart = GracefulRestart(
            reactor,
            self._env.rng,
            membership,
            reconciler,
            parts.state_hooks,
            self.journal,
            scripts,
            partial(awaited_connections, parts),
        )
        self.alerts = OnDemandAlerts(
            parts, self._env.wall, self._env.destinations, is_restart=self._is_restart
        )
        self._exit = NodeExit(
            parts,
            self.shutdown,
            self.restart,
            scripts=scripts,
            memories=self.memories,
            failed=self._env.failed,
            report_exit=self.alerts.send_last,
            in_cutover=self._env.in_cutover,
        )
        membership.on_duplicate(self._exit.duplicate_found)
        history = self._env.history
        former_keys = history.keys if history else lambda: succeed([])
        self.config_commands = ConfigCommands(parts, self._reload, former_keys)
        self.file_watch = FileWatch(parts, self._reload, self.config_commands, reactor)
        self.add(self._components(), memories, graceful=self._ticket is not None)
        super().startService()
        # A node that has adopted resources is serving already, so it does not count as starting.
        if parts.adopted and reconciler.ownership.held:
            membership.refusals.ready()

    def _components(self) -> list[Component]:
        """Return the child services in start and reconfiguration order; they stop in reverse.

        Each component may use those above it. What records and communicates therefore comes first,
        then what the reconciler acts through (addresses, the guard, leases and hook processes),
        then the reconciler, and then what observes it or gives it input. At a stop, the reconciler
        thus ends before its hooks are killed, and the state database closes last.

        `remembers` takes a function that returns a dictionary, which is what ``{...}.copy`` is.
        """
        parts = self.parts
        config = self.config
        membership = parts.membership
        reconciler = parts.reconciler
        maintenance = repeating(self.reactor, self._maintain, "periodic maintenance")
        local_moves = LocalMoves(config.id, self.reactor, self.journal, reconciler, parts.moves)
        reporter = ImpairmentReporter(parts)
        cloud = OnDemandCloud(parts, self._env.cloud, reporter.update)
        assembly = self._assembly
        equipment = self._equipment
        assembly.addresses.conflicts_changed = reporter.soon
        units = parts.units
        unsafe = parts.unsafe
        voter_watch = parts.voter_watch
        missing_programs = MissingPrograms(parts, self._reload, self.reactor)
        ticket = self._ticket or RestartTicket(deadline=0.0)  # by default, one that keeps nothing
        # Nothing is adopted in the systems in which the previous run had unsure claims.
        adopted_all = parts.adopted and not ticket.unsure
        missed_no_hook = adopted_all and not ticket.state_hooks_pending

        def about_peers() -> Parts:
            addresses = parts.addresses
            return {**remembering(membership), **(addresses.remembering() if addresses else {})}

        def start_guard() -> None:
            self._supervisor.start(self.guard)

        def follow_fences() -> None:
            self._fences.follow(self.guard)

        def watch_programs() -> None:
            if parts.consensus is not None:
                missing_programs.start()

        return [
            # Stops last, because the shutdown may need a program that is still missing.
            Component("program search", stop=missing_programs.stop),
            Component("state database", stop=self.journal.finish),
            Component("event log", stop=parts.events.stop),
            Component(
                "incidents",
                stop=parts.incidents.stop,
                switch=lambda: parts.incidents.switch(self.config),
                remembers={"incidents": parts.incidents}.copy,
            ),
            Component("alarms", stop=parts.alarms.stop, remembers={"alarms": parts.alarms}.copy),
            Component("absences", remembers={"absences": assembly.absences}.copy),
            Component(
                # Only opens the sockets. The node announces itself in "presence".
                "membership",
                start=membership.listen,
                stop=membership.stopService,
                switch=lambda: membership.switch(self.config, equipment.keys, equipment.echo),
            ),
            Component(
                "maintenance",
                start=lambda: maintenance.start(RETRY, now=False),
                stop=maintenance.stop,
            ),
            Component("addresses", start=self._start_addresses, stop=assembly.addresses.stop),
            Component("guard", start=start_guard, stop=self._supervisor.stop, switch=start_guard),
            Component(
                "voter hold-down",
                start=parts.hold_down.begin,
                stop=parts.hold_down.stop,
                switch=lambda: parts.hold_down.switch(self.config),
                remembers={"voter hold-down": parts.hold_down}.copy,
            ),
            Component(
                "lease server",
                stop=parts.lease_server.stop,
                switch=self._switch_voter,
                remembers={"outgoing claims": parts.lease_server}.copy,
            ),
            Component("lease voter", start=self._switch_voter),  # the hold-down may have resumed
            Component("hook processes", stop=self._kill_hooks),
            Component("voter poll", stop=assembly.voter_poll.stop),
            Component("lease client", stop=parts.lease_client.stop),
            Component(
                "reconciler",
                start=lambda: reconciler.start(self._ticket),
                stop=reconciler.stop,
                switch=self._switch_systems,
                remembers=reconciler.remembering,
            ),
            Component(
                "voter watch",
                start=voter_watch.start,
                stop=voter_watch.stop,
                switch=lambda: voter_watch.switch(self.config),
                remembers={"voter watch": voter_watch}.copy,
            ),
            Component("summaries", stop=assembly.summaries.stop),
            Component("fences", start=follow_fences, stop=self._fences.stop, switch=follow_fences),
            # After the reconciler, because these memories resume after its start.
            Component("hook retries", remembers=partial(resumed_late, self.reactor, reconciler)),
            Component("local moves", start=local_moves.start, stop=local_moves.stop),
            Component(
                "moves",
                start=parts.moves.start,
                stop=parts.moves.stop,
                switch=lambda: parts.moves.switch(self.config),
                remembers={"handovers": parts.moves.handovers}.copy,
            ),
            Component(
                "health checks",
                start=lambda: parts.health.start(ticket.eligible, ticket.penalized),
                stop=parts.health.stop,
                switch=lambda: parts.health.switch(
                    self.config, equipment.prober, equipment.previous.me.systems
                ),
                remembers={"health checks": parts.health}.copy,
            ),
            Component(
                "units",
                start=units.start,
                stop=units.stop,
                switch=units.switch,
                remembers={"units": units}.copy,
            ),
            Component(
                "unsafe set-ups",
                start=unsafe.start,
                stop=unsafe.stop,
                switch=unsafe.switch,
                remembers={"unsafe set-ups": unsafe}.copy,
            ),
            Component(
                "cloud",
                start=cloud.switch,
                stop=cloud.stop,
                switch=cloud.switch,
                remembers={"cloud": cloud}.copy,
            ),
            *self._consensus_components(),
            Component(
                "notify scripts",
                start=lambda: self._scripts.start(
                    config, equipment.hooks, ticket.roles, self.journal
                ),
                stop=self._scripts.abort,
                switch=lambda: self._scripts.switch(self.config, equipment.hooks),
            ),
            Component(
                "state hooks",
                start=lambda: parts.state_hooks.start(
                    config, equipment.hooks, adopted=adopted_all, complete=missed_no_hook
                ),
                stop=parts.state_hooks.abort,
                switch=lambda: parts.state_hooks.switch(self.config, equipment.hooks),
                remembers={"state hooks": parts.state_hooks}.copy,
            ),
            # `about_peers` must resume after every observer of the roster has subscribed.
            Component("restart", switch=self.restart.reconfigured, remembers=about_peers),
            Component("impairments", start=reporter.start, stop=reporter.stop, switch=reporter.run),
            Component(
                "alerts",
                start=self.alerts.start,
                stop=self.alerts.stop,
                switch=self.alerts.switch,
                remembers={"alerts": self.alerts}.copy,
            ),
            # So late that the first packet carries this node's claims (R4), and that all of the
            # above still run while the node hands over its resources (R5).
            Component(
                "presence", start=membership.startService, stop=self._leave, switch=self._publish
            ),
            Component("missing programs", start=watch_programs),
            *self._history_components(),
            Component("file watch", start=self.file_watch.start, stop=self.file_watch.stop),
        ]

    def _consensus_components(self) -> list[Component]:
        consensus = self.parts.consensus
        if consensus is None:
            return []
        return [Component("consensus", start=consensus.start, stop=consensus.stop)]

    def _history_components(self) -> list[Component]:
        if self._env.history is None:
            return []
        lists = FormerLists(self._env.history, lambda: self.config.revision)
        start = partial(lists.start, self.parts.membership.roster)
        return [Component("former lists", start=start, stop=lists.stop)]

    def activate(self, loaded: ActiveConfig) -> None:
        """Switch to a configuration whose gossip sockets are already bound.

        Members, probes, running hooks, held resources, leases and health check results are kept
        for everything that both configurations contain.
        """
        self._equipment.switch(loaded)
        for component in self:
            component.switch()

    async def _switch(self, loaded: ActiveConfig) -> None:
        """Switch to a different configuration, completely or not at all."""
        if self._failed_switch is not None:
            failed_config, failure = self._failed_switch
            if failed_config == loaded.config:
                failure.raiseException()  # retries would keep switching back and forth
        if self._env.before_switch is not None:
            await self._env.before_switch(loaded)
        self._try_out(loaded)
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

    def _try_out(self, loaded: ActiveConfig) -> Prober:
        return self._equipment.try_out(loaded, has_provider=self.parts.addresses is not None)

    def _can_adopt(self) -> bool:
        """Return whether this run takes over the resources of the previous one (R9).

        That needs a valid ticket, and a *clean* state database: one that lists everything that run
        held. An arbiter holds nothing, so the ticket is enough.
        """
        return self._ticket is not None and (self.journal.clean or not self.config.me.systems)

    def _start_addresses(self) -> None:
        parts = self.parts
        anchors = self._ticket.anchors if self._ticket else {}
        self._assembly.addresses.start(
            self.config, parts.reconciler, parts.membership, anchors, self._muted
        )
        parts.addresses = self._assembly.addresses.service

    def _switch_voter(self) -> None:
        config = self.config
        parts = self.parts
        parts.lease_server.voter.switch(config, config.ping_timeout, parts.hold_down.until)
        self._assembly.transport.switch(config.max_packet - self._assembly.seal.overhead)

    def _switch_systems(self) -> None:
        """Reconfigure addresses, leases and the reconciler together.

        A system that was removed or replaced stays until its resources are released. The
        reconciler then calls this method again.
        """
        parts = self.parts
        addresses = self._assembly.addresses
        config, hooks = parts.reconciler.prepare(self.config, self._equipment.hooks)
        parts.lease_client.switch(
            config, guards_of(config, self.guard, addresses.prepare(config, hooks))
        )
        parts.reconciler.switch(config, hooks, self._switch_systems)
        addresses.switched(config, parts.reconciler, parts.membership)
        parts.config = self.config
        parts.guard = self.guard
        parts.addresses = addresses.service
        self._supervisor.refresh()

    def _publish(self) -> None:
        """Tell the peers about the new configuration, and claim what a lost state may hide."""
        self.parts.membership.switched()
        consensus = self.parts.consensus
        if may_hold_added_points(
            consensus, self._equipment.previous, knows_holdings=self.journal.clean
        ):
            self.parts.reconciler.claim_added(self._equipment.previous)

    async def _leave(self) -> None:
        self.parts.reconciler.failback.damping.crashes.stop()
        self.next_ticket = await self._exit.leave()

    async def _kill_hooks(self) -> None:
        """Kill unfinished hooks, which would undo the work of the next run."""
        if not self.shutdown.left:
            await self._env.runner.end_all()

    def _maintain(self) -> None:
        self.journal.write_pending()  # retries failed writes
        if self.parts.reconciler.former_holders.review():
            self.parts.reconciler.reconsider()
        self.parts.reconciler.failback.damping.update_crashes()
        self.parts.alarms.publish()
        self.parts.incidents.review()
        self.parts.health.report_overdue()


def _acceptor_store(env: NodeEnvironment, stored: AcceptorState) -> AcceptorStore:
    keep = env.history.keep if env.history else lambda number, document: None
    save = partial(env.disk.save, name=AGREEMENT)
    return AcceptorStore(stored, save, env.sync, env.reactor.seconds, keep, env.reactor)
