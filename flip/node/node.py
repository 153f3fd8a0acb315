"""A cluster node: the wiring of its parts, and the order in which they start and stop."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from flip.addresses.diagnosis.witness_routes import WitnessRoutes
from flip.addresses.on_demand import OnDemandAddresses
from flip.cluster.consensus.acceptor_store import AcceptorStore
from flip.cluster.consensus.applier import Configurable
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.consensus.state_loss import may_hold_added_points
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.writer import RETRY
from flip.cluster.leases.claim_numbers import ClaimNumberSource
from flip.cluster.leases.hold_down import VoterHoldDown
from flip.cluster.leases.lease_client import LeaseClient
from flip.cluster.leases.lease_server import LeaseServer
from flip.cluster.leases.transport import LeaseTransport
from flip.cluster.leases.voter import Voter
from flip.cluster.leases.voter_poll import VoterPoll
from flip.cluster.membership.repeat import repeating
from flip.cluster.membership.service import Membership, remembering
from flip.cluster.membership.witness import Echo
from flip.cluster.wire.messages import Status
from flip.cluster.wire.seal import Cipher, Ciphers, Seal
from flip.config import Config, ConfigHolder
from flip.guard.interface import Guard
from flip.kernel.interface import Kernel, RouteLookup
from flip.monitoring.alerts.on_demand import DestinationFactory, OnDemandAlerts
from flip.monitoring.conditions.absences import Absences
from flip.monitoring.conditions.alarm_conditions import derived_alarms
from flip.monitoring.conditions.expected_alarms import explain_alarms
from flip.monitoring.history.alarm_registry import AlarmRegistry
from flip.monitoring.history.events import EventLog
from flip.monitoring.history.incidents import Incidents
from flip.monitoring.history.log_limit import LogLimit
from flip.monitoring.history.membership_log import MembershipLogger
from flip.monitoring.movement.local_moves import LocalMoves
from flip.monitoring.movement.moves import MoveTracker
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.draining_status import awaited_connections
from flip.monitoring.reports.impairments import ImpairmentReporter
from flip.monitoring.reports.status import data_status
from flip.monitoring.unit_watch import Surveyor, UnitWatch
from flip.node.node_exit import NodeExit
from flip.process.lifecycle import Component, OrderedService
from flip.process.memories import Parts
from flip.process.programs.hooks import Hook
from flip.process.programs.runner import HookProcesses
from flip.reconciler.checks.health import HealthChecks
from flip.reconciler.checks.prober import Prober
from flip.reconciler.cluster.summary_exchange import SummaryFetcher, SummarySender
from flip.reconciler.exits.hook_retries import resumed_late
from flip.reconciler.exits.restart import GracefulRestart
from flip.reconciler.exits.shutdown import Shutdown
from flip.reconciler.per_system.active_units import UnitQuery
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.restart_ticket import RestartTicket
from flip.reconciler.supervision.fence_supervisor import FenceSupervisor
from flip.reconciler.supervision.guard_supervisor import GuardSupervisor, guards_of
from flip.reconciler.supervision.notify_scripts import NotifyScriptRunner
from flip.reconciler.supervision.state_hooks import StateHooks
from flip.reconciler.supervision.voter_watch import VoterWatch
from flip.units.findings import CrashSourceFactory


class Node(OrderedService):
    """One member of the cluster. Its child services are listed in `_components`.

    :param reactor: provides time, UDP and TCP; the simulator passes one on virtual time.
    :param keys: 32 bytes each; the first encrypts, and all decrypt.
    :param wall: returns the wall clock in seconds, for numbers that must increase over restarts.
    :param runner: runs hooks, except those of exclusive systems.
    :param guard: runs the hooks of exclusive systems, and releases their resources at the lease
        deadline if this process does not. None if this node has no such system.
    :param kernel: connects to the host's network stack. Called only if this node manages
        addresses, or a previous run left some behind.
    :param prober: runs health checks.
    :param hooks: the hooks of this node's systems, by system and event.
    :param failed: called when this node must exit, after it has released its resources.
    :param echo: pings the witnesses; required if the configuration names any.
    :param ciphers: see `Seal`.
    :param consensus_state: the stored consensus state, and the object that applies revisions.
        Without it, the node takes no part in consensus.
    :param ticket: from the previous run, if it ended in a graceful restart.
    :param is_local: returns whether this host has an IP address. Without it, the node assumes
        that the host has its own address, and that of no peer.
    :param surveyor: examines the host's systemd units.
    :param crash_source: makes the listener for units that systemd restarts after a failure.
    :param unit_query: asks systemd which units are active.
    :param route_lookup: returns the host's route to a witness.
    :param watch_expiry: tells the lease watchdog when exclusive VIPs may expire.
    :param destinations: makes the destinations of the setting `alert`.
    :ivar alerts: reports problems to those; available once the node has started.
    :ivar log_limit: omits repeated log lines, once the daemon has installed it.
    :ivar restart: prepares a graceful restart; available once the node has started.
    :ivar shutdown: takes the node out of the cluster; available once the node has started.
    :ivar next_ticket: set after the node has stopped for a restart.
    """

    def __init__(
        self,
        config: Config,
        reactor: Any,
        rng: random.Random,
        *,
        keys: tuple[bytes, ...],
        wall: Callable[[], float],
        journal: Journal,
        runner: HookProcesses,
        hooks: Mapping[str, Mapping[str, Hook]],
        failed: Callable[[], None],
        guard: Guard | None = None,
        kernel: Callable[[], Kernel] | None = None,
        prober: Prober,
        echo: Echo | None = None,
        ciphers: Ciphers = Cipher,
        consensus_state: tuple[AcceptorStore, Configurable] | None = None,
        ticket: RestartTicket | None = None,
        is_local: Callable[[str], bool] | None = None,
        surveyor: Surveyor | None = None,
        crash_source: CrashSourceFactory | None = None,
        unit_query: UnitQuery | None = None,
        route_lookup: RouteLookup | None = None,
        watch_expiry: Callable[[float | None, float], None] = lambda begin, end: None,
        destinations: DestinationFactory = lambda config: (),
    ) -> None:
        super().__init__()
        self.setName("flip")
        self._config = ConfigHolder(config)
        self.reactor = reactor
        self.journal = journal
        self.log_limit = LogLimit(reactor.seconds)
        self._rng = rng
        self._keys = keys
        self._wall = wall
        self._runner = runner
        self._hooks = hooks
        self._failed = failed
        self._echo = echo
        self._ciphers = ciphers
        self._consensus_state = consensus_state
        self._guard = guard
        self._prober = prober
        self._crash_source = crash_source
        self._unit_query = unit_query
        self._route_lookup = route_lookup
        self._watch_expiry = watch_expiry
        self._destinations = destinations
        self._is_restart = ticket is not None  # even if the ticket expires
        self._kernel = kernel
        self._has_address = is_local
        self._is_local = is_local or (lambda ip: False)
        self._surveyor = surveyor
        self._ticket = ticket
        self._muted = ticket.muted if ticket else None  # applies even if the ticket expires
        self.next_ticket: RestartTicket | None = None
        self._previous = config  # the configuration before the last switch

    @property
    def config(self) -> Config:
        """The active configuration."""
        return self._config.current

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
            self._runner.end_former()
        # Some memories also apply if the ticket has expired; see `Memory.lasting`.
        memories = self._ticket.memories if self._ticket else {}
        if self._ticket is not None and not self._ticket.valid(self.reactor.seconds()):
            self._ticket = None
        self.parts = parts = self._assemble()
        self._absences = Absences(parts)
        explain_alarms(parts)
        self._supervisor = GuardSupervisor(
            self._config, parts.reconciler.eligibility, parts.alarms.set
        )
        self._fences = FenceSupervisor(
            self.reactor, parts.reconciler, parts.alarms.set, self.journal.has_inherited_fence
        )
        reactor = self.reactor
        membership = parts.membership
        reconciler = parts.reconciler
        runner = self._runner
        alarm = parts.alarms.set
        self._scripts = scripts = NotifyScriptRunner(reactor, runner, reconciler, membership, alarm)
        parts.notifiers.append(scripts)
        self.restart = GracefulRestart(
            reactor,
            self._rng,
            membership,
            reconciler,
            parts.state_hooks,
            self.journal,
            scripts,
            partial(awaited_connections, parts),
        )
        self.alerts = OnDemandAlerts(
            parts, self._wall, self._destinations, is_restart=self._is_restart
        )
        self._exit = NodeExit(
            parts,
            self.shutdown,
            self.restart,
            scripts=scripts,
            memories=self.memories,
            failed=self._failed,
            report_exit=self.alerts.send_last,
        )
        membership.on_duplicate(self._exit.duplicate_found)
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
        self._addresses.conflicts_changed = reporter.soon
        units = UnitWatch(
            self._config,
            self.reactor,
            reconciler,
            self._surveyor,
            self._is_local,
            self._crash_source,
        )
        parts.units = units
        voter_watch = VoterWatch(
            config,
            self.reactor,
            membership,
            reconciler,
            parts.lease_client,
            self._voter_poll,
            self.journal,
        )
        parts.voter_watch = voter_watch
        ticket = self._ticket or RestartTicket(deadline=0.0)  # by default, one that keeps nothing
        # Nothing is adopted in the systems in which the previous run had unsure claims.
        adopted_all = parts.adopted and not ticket.unsure
        missed_no_hook = adopted_all and not ticket.state_hooks_pending

        def about_peers() -> Parts:
            addresses = parts.addresses
            return {**remembering(membership), **(addresses.remembering() if addresses else {})}

        def start_guard() -> None:
            self._supervisor.start(self._guard)

        def follow_fences() -> None:
            self._fences.follow(self._guard)

        return [
            Component("state database", stop=self.journal.finish),
            Component("event log", stop=parts.events.stop),
            Component(
                "incidents",
                stop=self._incidents.stop,
                switch=lambda: self._incidents.switch(self.config),
                remembers={"incidents": self._incidents}.copy,
            ),
            Component("alarms", stop=parts.alarms.stop, remembers={"alarms": parts.alarms}.copy),
            Component("absences", remembers={"absences": self._absences}.copy),
            Component(
                # Only opens the sockets. The node announces itself in "presence".
                "membership",
                start=membership.listen,
                stop=membership.stopService,
                switch=lambda: membership.switch(self.config, self._keys, self._echo),
            ),
            Component(
                "maintenance",
                start=lambda: maintenance.start(RETRY, now=False),
                stop=maintenance.stop,
            ),
            Component("addresses", start=self._start_addresses, stop=self._addresses.stop),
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
            Component("voter poll", stop=self._voter_poll.stop),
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
            Component("summaries", stop=self._summaries.stop),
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
                    self.config, self._prober, self._previous.me.systems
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
            *self._consensus_components(),
            Component(
                "notify scripts",
                start=lambda: self._scripts.start(config, self._hooks, ticket.roles, self.journal),
                stop=self._scripts.abort,
                switch=lambda: self._scripts.switch(self.config, self._hooks),
            ),
            Component(
                "state hooks",
                start=lambda: parts.state_hooks.start(
                    config, self._hooks, adopted=adopted_all, complete=missed_no_hook
                ),
                stop=parts.state_hooks.abort,
                switch=lambda: parts.state_hooks.switch(self.config, self._hooks),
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
            # Last, so that the first packet carries this node's claims (R4), and so that every
            # other component still runs while the node hands over its resources (R5).
            Component(
                "presence", start=membership.startService, stop=self._leave, switch=self._publish
            ),
        ]

    def _consensus_components(self) -> list[Component]:
        consensus = self.parts.consensus
        if consensus is None:
            return []
        return [Component("consensus", start=consensus.start, stop=consensus.stop)]

    def switch(
        self,
        config: Config,
        *,
        keys: tuple[bytes, ...],
        hooks: Mapping[str, Mapping[str, Hook]],
        prober: Prober,
        guard: Guard | None = None,
        echo: Echo | None = None,
    ) -> None:
        """Activate a different configuration.

        Members, probes, running hooks, held resources, leases and health check results are kept
        for everything that both configurations contain. The caller must have moved the sockets
        with `flip.cluster.membership.service.Membership.move`.

        :param guard: this node's guard, if it has one.
        """
        self._previous = self.config
        self._config.current = config
        self._keys = keys
        self._hooks = hooks
        self._prober = prober
        self._echo = echo
        self._guard = guard or self._guard
        for component in self:
            component.switch()

    def _assemble(self) -> NodeParts:
        """Construct the parts, each after those that it depends on."""
        config = self.config
        journal = self.journal
        reactor = self.reactor
        rng = self._rng
        # This run's first incarnation, which exceeds those of all earlier runs.
        birth = max(int(self._wall() * 1000), journal.incarnation + 1)
        boot = rng.getrandbits(63)  # identifies this run
        self._seal = Seal(
            self._keys, config.id, boot, config.servers, ciphers=self._ciphers, wall=self._wall
        )
        numbers = ClaimNumberSource(birth, rng, journal.remember_incarnation)
        membership = self._make_membership(birth, boot, numbers)
        self._incidents = Incidents(config, reactor, journal, self.log_limit.lift)
        log = MembershipLogger(self._config, membership, journal, self._is_removed)
        self._alarms = AlarmRegistry(
            reactor, journal, lambda: [*derived_alarms(self.parts), *self._absences.alarms()]
        )
        consensus = self._make_consensus(boot, membership, log)
        was_known = consensus.acceptor_set.was_known if consensus else lambda revision: False
        hold_down = VoterHoldDown(config, reactor, journal, was_known)
        voter = Voter(
            config,
            journal,
            timeout=config.ping_timeout,
            now=reactor.seconds(),
            hold_down_until=hold_down.until,
            barred=(lambda: False) if consensus is None else consensus.acceptor_set.has_lost_vote,
            # `reconciler` is assigned below, before the voter handles a request.
            unleased=lambda point: reconciler.former_holders.awaited(*point),
        )
        self._addresses = addresses = OnDemandAddresses(
            reactor,
            self._kernel,
            rng,
            journal,
            self._runner,
            events=log,
            alarm=self._alarms.set,
            watch_expiry=self._watch_expiry,
        )
        addresses.dispatcher.prober = lambda: self._prober
        guards = guards_of(config, self._guard, addresses.prepare(config, self._hooks))
        self._transport = transport = LeaseTransport(
            config.id, membership.protocol, config.max_packet - self._seal.overhead
        )
        leases = LeaseClient(
            config, reactor, rng, transport, numbers, guards, wall=self._wall, note=log.warn
        )
        self._voter_poll = VoterPoll(reactor, transport, membership.roster, boot)
        reconciler = Reconciler(
            config,
            reactor,
            membership,
            journal,
            runner=addresses.dispatcher,
            hooks=self._hooks,
            grants=leases,
            voter_poll=self._voter_poll,
            is_local=self._is_local,
            unit_query=self._unit_query,
        )
        self.shutdown = Shutdown(reactor, membership, reconciler)
        view = reconciler.cluster_view
        eligibility = reconciler.eligibility
        self._summaries = self._exchange_summaries(boot, membership, reconciler)
        return NodeParts(
            config=config,
            clock=reactor,
            started=reactor.seconds(),
            journal=journal,
            membership=membership,
            reconciler=reconciler,
            state_hooks=StateHooks(
                config.id, reactor, self._runner, journal, reconciler.ownership, self._alarms.set
            ),
            membership_log=log,
            alarms=self._alarms,
            events=EventLog(journal, reactor),
            moves=MoveTracker(
                config,
                reactor,
                membership,
                journal,
                view.claimants,
                eligibility.reasons,
                view.yielded,
                lease_loss=leases.recent_loss,
                last_passes=lambda system: self.parts.health.last_passes(system),
                service=lambda: data_status(self.parts),
                is_removed=self._is_removed,
            ),
            lease_client=leases,
            lease_server=LeaseServer(reactor, transport, voter, journal.grant),
            hold_down=hold_down,
            guard=self._guard,
            addresses=addresses.service,
            health=HealthChecks(
                config,
                reactor,
                self._prober,
                eligibility,
                journal.note_event,
                reconciler.pauses.overlaps,
                reconciler.roles.checked,
                journal.batch,
                lambda: membership.own.record.status == Status.LEAVING,
            ),
            consensus=consensus,
            adopted=self._can_adopt(),
            invited=config.joining,
            shutdown=self.shutdown,
            incidents=self._incidents,
            witness_routes=WitnessRoutes(self._route_lookup) if self._route_lookup else None,
        )

    def _make_membership(self, birth: int, boot: int, numbers: ClaimNumberSource) -> Membership:
        """Construct the gossip layer. The database and the claim numbers follow its incarnation."""

        def raised(incarnation: int) -> None:
            self.journal.remember_incarnation(incarnation)
            numbers.follow(incarnation)

        return Membership(
            self.config,
            self.reactor,
            self._rng,
            self._seal,
            birth=birth,
            boot=boot,
            raised=raised,
            echo=self._echo,
            is_local=self._has_address,
        )

    def _make_consensus(
        self, boot: int, membership: Membership, log: MembershipLogger
    ) -> ConsensusService | None:
        if self._consensus_state is None:
            return None
        store, configurable = self._consensus_state
        return ConsensusService(
            self.config.id, boot, self.reactor, self._rng, store, membership, configurable, log.warn
        )

    def _exchange_summaries(
        self, boot: int, membership: Membership, reconciler: Reconciler
    ) -> SummaryFetcher:
        """Answer requests for configuration summaries (R7), and return what fetches them."""
        protocol = membership.protocol
        view = reconciler.cluster_view
        # Registers itself with the protocol, which keeps it alive.
        SummarySender(self._config, protocol, reconciler.former_holders.blocked)
        fetcher = SummaryFetcher(
            self.reactor, protocol, membership.roster, view, boot, reconciler.reconsider
        )
        reconciler.mismatch.observers.append(fetcher.update)
        return fetcher

    def _is_removed(self) -> bool:
        return self.parts.consensus is not None and self.parts.consensus.is_removed

    def _can_adopt(self) -> bool:
        """Return whether this run takes over the resources of the previous one (R9).

        That needs a valid ticket, and a *clean* state database: one that lists everything that run
        held. An arbiter holds nothing, so the ticket is enough.
        """
        return self._ticket is not None and (self.journal.clean or not self.config.me.systems)

    def _start_addresses(self) -> None:
        parts = self.parts
        anchors = self._ticket.anchors if self._ticket else {}
        self._addresses.start(self.config, parts.reconciler, parts.membership, anchors, self._muted)
        parts.addresses = self._addresses.service

    def _switch_voter(self) -> None:
        config = self.config
        parts = self.parts
        parts.lease_server.voter.switch(config, config.ping_timeout, parts.hold_down.until)
        self._transport.switch(config.max_packet - self._seal.overhead)

    def _switch_systems(self) -> None:
        """Reconfigure addresses, leases and the reconciler together.

        A system that was removed or replaced stays until its resources are released. The
        reconciler then calls this method again.
        """
        parts = self.parts
        addresses = self._addresses
        config, hooks = parts.reconciler.prepare(self.config, self._hooks)
        parts.lease_client.switch(
            config, guards_of(config, self._guard, addresses.prepare(config, hooks))
        )
        parts.reconciler.switch(config, hooks, self._switch_systems)
        addresses.switched(config, parts.reconciler, parts.membership)
        parts.config = self.config
        parts.guard = self._guard
        parts.addresses = addresses.service
        self._supervisor.refresh()

    def _publish(self) -> None:
        """Tell the peers about the new configuration, and claim what a lost state may hide."""
        self.parts.membership.switched()
        consensus = self.parts.consensus
        if may_hold_added_points(consensus, self._previous, knows_holdings=self.journal.clean):
            self.parts.reconciler.claim_added(self._previous)

    async def _leave(self) -> None:
        self.next_ticket = await self._exit.leave()

    async def _kill_hooks(self) -> None:
        """Kill unfinished hooks, which would undo the work of the next run."""
        if not self.shutdown.left:
            await self._runner.end_all()

    def _maintain(self) -> None:
        self.journal.write_pending()  # retries failed writes
        if self.parts.reconciler.former_holders.review():
            self.parts.reconciler.reconsider()
        self._alarms.publish()
        self._incidents.review()
        self.parts.health.report_overdue()
