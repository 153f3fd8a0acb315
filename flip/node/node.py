"""A cluster node: the order in which its parts start, switch configuration and stop."""

from __future__ import annotations

from functools import partial

from twisted.python.failure import Failure

from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, AcceptorStore
from flip.cluster.consensus.active_config import ActiveConfig
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.writer import Background
from flip.config import Config
from flip.node.assembly import Assembly
from flip.node.environment import NodeEnvironment
from flip.node.equipment import Equipment
from flip.process.lifecycle import OrderedService
from flip.process.part import Part
from flip.reconciler.restart_ticket import RestartTicket
lazy from flip.guard.remote import RemoteGuard


def in_order(parts: Assembly) -> list[Part]:
    """Return the parts in the order in which they start and switch. They stop in reverse.

    Each may use those above it. At a stop, the node thus leaves the cluster first, the reconciler
    ends before its hooks are killed, and the state database closes last.
    """
    listed = [
        # What records and communicates.
        parts.journal,
        parts.events,
        parts.incidents,
        parts.alarms,
        parts.absences,
        parts.gossip,
        parts.maintenance,
        # What the reconciler acts through.
        parts.program_search,
        parts.address_provider,
        parts.guard_supervisor,
        parts.hold_down,
        parts.lease_server,
        parts.unfinished_hooks,
        parts.voter_poll,
        # The reconciler.
        parts.resources,
        # What observes it, or gives it input.
        parts.voter_watch,
        parts.summaries,
        parts.fences,
        parts.hook_retries,
        parts.local_moves,
        parts.moves,
        parts.health,
        parts.hooked_vips,
        parts.freezes,
        parts.units,
        parts.unsafe,
        parts.cloud_provider,
        parts.consensus,
        parts.notify_scripts,
        parts.state_hooks,
        parts.acquire_failures,
        parts.peer_memories,
        parts.restart,
        parts.impairments,
        parts.alerts,
        # So late that the first packet carries this node's claims (R4), and that all of the above
        # still run while the node hands over its resources (R5).
        parts.presence,
        # What needs a node that is in the cluster.
        parts.missing_programs,
        parts.former_lists,
        parts.file_watch,
        parts.start_watch,
    ]
    return [part for part in listed if part is not None]


class Node(OrderedService):
    """One member of the cluster.

    :param stored: the consensus state on the disk. Without it, the node takes no part in consensus.
    :param ticket: from the previous run, if it ended in ``flip restart``.
    :ivar acceptor_store: holds the consensus state, if there is any.
    :ivar next_ticket: set after the node has stopped for a restart.
    :ivar parts: they begin with the stored state, so they exist only once the node has started.
    """

    parts: Assembly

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
        self.next_ticket: RestartTicket | None = None
        self._env = env
        self._equipment = Equipment(env, loaded)
        self._ticket = ticket
        # The configuration and the error of the last switch that failed midway. That configuration
        # is refused until a different one fails too, or the process restarts.
        self._failed_switch: tuple[Config, Failure] | None = None

    @property
    def config(self) -> Config:
        """The active configuration."""
        return self._equipment.config

    @property
    def guard(self) -> RemoteGuard | None:
        """The lease watchdog, once a configuration has needed one."""
        return self._equipment.guard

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
        ticket = (self._ticket or RestartTicket(deadline=0.0)).as_of(self.reactor.seconds())
        self.parts = parts = Assembly(
            self._env,
            self._equipment,
            self.journal,
            self.acceptor_store,
            ticket,
            is_restart=self._ticket is not None,
            switch=self._switch,
            memories=self.memories,
            keep_ticket=self._keep_ticket,
        )
        self.start_parts(in_order(parts), ticket.memories, graceful=ticket.keeps)
        # A node that has adopted resources is serving already, so it does not count as starting.
        if parts.adopted and parts.reconciler.ownership.held:
            parts.membership.refusals.ready()

    def activate(self, loaded: ActiveConfig) -> None:
        """Switch to a configuration whose gossip sockets are already bound.

        Members, probes, running hooks, held resources, leases and health check results are kept
        for everything that both configurations contain.
        """
        self._equipment.switch(loaded)
        self.switch_parts(loaded.config)

    async def _switch(self, loaded: ActiveConfig) -> None:
        """Switch to a different configuration, completely or not at all."""
        if self._failed_switch is not None:
            failed_config, failure = self._failed_switch
            if failed_config == loaded.config:
                failure.raiseException()  # retries would keep switching back and forth
        self._equipment.try_out(loaded)
        if self._env.before_switch is not None:
            await self._env.before_switch(loaded)
        before = self.parts.reload.loaded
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

    def _keep_ticket(self, ticket: RestartTicket | None) -> None:
        self.next_ticket = ticket


def _acceptor_store(env: NodeEnvironment, stored: AcceptorState) -> AcceptorStore:
    keep = env.history.keep if env.history else lambda number, document: None
    save = partial(env.disk.save, name=AGREEMENT)
    return AcceptorStore(stored, save, env.sync, env.reactor.seconds, keep, env.reactor)
