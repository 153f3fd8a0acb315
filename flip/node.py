"""A node: all its parts and how they are wired, on one page."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

from twisted.application.service import MultiService
from twisted.internet.defer import Deferred, succeed

from flip.addresses.provider import HookDispatcher
from flip.addresses.service import AddressService
from flip.alarms import AlarmCode
from flip.checks.health import HealthChecks
from flip.checks.prober import Prober
from flip.config import Config, System
from flip.consensus.acceptor_store import AcceptorStore
from flip.consensus.applier import Configurable
from flip.consensus.service import ConsensusService
from flip.errors import CannotListen
from flip.exclusive.claim_numbers import ClaimNumberSource
from flip.exclusive.hold_down import VoterHoldDown
from flip.exclusive.lease_client import LeaseClient
from flip.exclusive.lease_server import LeaseServer
from flip.exclusive.transport import LeaseTransport
from flip.exclusive.voter import Voter
from flip.guard.interface import Guard
from flip.journal.journal import Journal
from flip.journal.writer import RETRY
from flip.kernel.interface import Kernel
from flip.membership.repeat import repeating
from flip.membership.service import Membership
from flip.membership.witness import Echo
from flip.monitoring.alarm_conditions import derived_alarms
from flip.monitoring.alarm_registry import AlarmRegistry
from flip.monitoring.events import EventLog
from flip.monitoring.local_moves import LocalMoves
from flip.monitoring.membership_log import MembershipLogger
from flip.monitoring.moves import MoveTracker
from flip.monitoring.parts import NodeParts
from flip.programs.hooks import Hook
from flip.programs.runner import HookProcesses
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.shutdown import RELEASE_LIMIT, leave
from flip.reconciler.state_hooks import StateHooks
from flip.wire.eligibility import EligibilityState
from flip.wire.seal import Cipher, Ciphers, Seal

STATE_HOOK_GRACE = 1.0  # seconds for `on_release` if the `down` hooks have used up their time
UNGUARDED = "it has no guard"


class Node(MultiService):
    """One member of the cluster, from its sockets to its hooks.

    :param reactor: time, UDP and TCP; `flip.tap` passes Twisted's, tests pass
        one on virtual time.
    :param keys: 32 bytes each; the first seals, all open.
    :param wall: seconds of the wall clock, for numbers that have to be above all earlier ones.
    :param runner: runs the hooks, those of exclusive systems aside.
    :param guard: runs those, and lets go in time if this process does not; None where this
        server has no exclusive system with hooks.
    :param kernel: makes the connection to the host's addresses; asked only where there are
        addresses to keep without hooks, or left by an earlier life.
    :param prober: carries out the health checks.
    :param hooks: per system of this server, its hooks by event: `alive` and `down`, and those
        that look.
    :param failed: called when this node must not go on; it has let go of everything.
    :param echo: pings the witnesses; needed where the configuration names some.
    :param ciphers: see `Seal`.
    :param agreed: what this node knows of revisions, and what goes by them.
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
        agreed: tuple[AcceptorStore, Configurable] | None = None,
    ) -> None:
        super().__init__()
        self.setName("flip")
        self.config = config
        self.reactor = reactor
        self.journal = journal
        self._rng = rng
        self._keys = keys
        self._wall = wall
        self._runner = runner
        self._hooks = hooks
        self._failed = failed
        self._echo = echo
        self._ciphers = ciphers
        self._agreed = agreed
        self._guard = guard
        self._guard_absent = False
        self._prober = prober
        self._kernel = kernel

    def startService(self) -> None:
        """Start, in the order in which the parts need one another.

        :raises StateDirectoryInUse: another live node uses the state directory.
        :raises CannotListen: the server's address cannot be bound.
        """
        config, journal = self.config, self.journal
        journal.open()
        if journal.locked:
            self._runner.end_former()
        birth = max(int(self._wall() * 1000), journal.incarnation + 1)
        boot = self._rng.getrandbits(63)
        seal = Seal(
            self._keys, config.id, boot, config.servers, ciphers=self._ciphers, wall=self._wall
        )
        numbers = ClaimNumberSource(birth, self._rng, journal.remember_incarnation)

        def raised(incarnation: int) -> None:
            journal.remember_incarnation(incarnation)
            numbers.follow(incarnation)

        membership = Membership(
            config,
            self.reactor,
            self._rng,
            seal,
            birth=birth,
            boot=boot,
            raised=raised,
            echo=self._echo,
        )
        membership.setServiceParent(self)
        membership.on_doubled(self._doubled)
        membership_log = MembershipLogger(config, membership, journal)
        self._alarms = AlarmRegistry(self.reactor, journal, lambda: derived_alarms(self.parts))
        silence = VoterHoldDown(config, self.reactor, journal)
        voter = Voter(
            config,
            journal,
            patience=config.ping_timeout,
            now=self.reactor.seconds(),
            silent_until=silence.until,
        )
        addresses = self._addresses(config, self._hooks, membership_log)
        runner = HookDispatcher(self._runner, addresses.provider if addresses else None)
        post = LeaseTransport(config.id, membership.protocol, config.max_packet - seal.overhead)
        lease_server = LeaseServer(self.reactor, post, voter, journal.grant)
        grants = LeaseClient(
            config,
            self.reactor,
            self._rng,
            post,
            numbers,
            self._guards(config, addresses),
            wall=self._wall,
            note=membership_log.warn,
        )
        reconciler = Reconciler(
            config, self.reactor, membership, journal, runner, self._hooks, grants
        )
        health = HealthChecks(
            config, self.reactor, self._prober, reconciler.eligibility, journal.note_event
        )
        consensus = None
        if self._agreed is not None:
            acceptor_store, host = self._agreed
            consensus = ConsensusService(
                config.id,
                boot,
                self.reactor,
                self._rng,
                acceptor_store,
                membership,
                host,
                membership_log.warn,
            )
            voter.barred = consensus.acceptor_set.has_lost_vote
        self.parts = NodeParts(
            config=config,
            clock=self.reactor,
            started=self.reactor.seconds(),
            journal=journal,
            membership=membership,
            reconciler=reconciler,
            state_hooks=StateHooks(
                config.id,
                self.reactor,
                self._runner,
                journal,
                reconciler.ownership,
                self._alarms.set,
            ),
            membership_log=membership_log,
            alarms=self._alarms,
            events=EventLog(journal, self.reactor),
            moves=MoveTracker(
                config,
                self.reactor,
                membership,
                journal,
                reconciler.cluster_view.claimants,
                reconciler.eligibility.reasons,
            ),
            grants=grants,
            lease_server=lease_server,
            silence=silence,
            guard=self._guard,
            addresses=addresses,
            health=health,
            consensus=consensus,
        )
        try:
            membership.listen()
        except CannotListen:
            journal.close()  # or nobody could try again
            raise
        if self._guard is not None:
            self._begin_guard(self._guard)
        silence.begin()
        reconciler.start()
        self.parts.state_hooks.start(config, self._hooks)
        self.parts.moves.start()
        self._local_moves = LocalMoves(
            config.id, self.reactor, journal, reconciler, self.parts.moves
        )
        self._local_moves.start()
        health.start()
        if consensus is not None:
            consensus.start()
        if addresses is not None:
            addresses.start(config, reconciler, membership.roster)
        super().startService()
        self._tending = repeating(self.reactor, self._tend, "periodic maintenance")
        self._tending.start(RETRY, now=False)
        self._seal, self._post, self._dispatch = seal, post, runner

    def _tend(self) -> None:
        self.journal.tend()  # retries failed writes
        self._alarms.publish()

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
        """Go by another configuration from this moment on.

        Sockets, members, probes, hooks that run, what is held, grants and what is known of its
        health stay as they are for all that both configurations contain.

        The sockets are where they should be: see `flip.membership.service.Membership.move`.

        :param guard: the one that this node has, if it has one.
        """
        parts, before = self.parts, self.config
        parts.membership.switch(config, keys, echo)
        self.config, self._hooks = config, hooks
        if guard is not None and self._guard is None:
            self._begin_guard(guard)
        self._guard = guard or self._guard
        parts.membership_log.switch(config)
        parts.moves.switch(config)
        parts.silence.switch(config)
        parts.lease_server.voter.switch(config, config.ping_timeout, parts.silence.until)
        self._post.switch(config.max_packet - self._seal.overhead)
        parts.state_hooks.switch(config, hooks)
        self._switch_systems()
        parts.health.switch(config, prober, before.me.systems)
        parts.membership.switched()
        self._doubt_unknown(before)

    def _doubt_unknown(self, before: Config) -> None:
        """After losing its state, a member may still hold data points that its file lacks."""
        consensus = self.parts.consensus
        revision = None if consensus is None or consensus.has_base else consensus.revision
        if before.revision or self.journal.clean or revision is None:
            return
        if self.config.id in revision.members.keys() - {*revision.newcomers}:
            for name, reconciler in self.parts.reconciler.systems.items():
                known = before.systems[name].points if name in before.me.systems else ()
                reconciler.doubt([datum for datum in reconciler.system.data if datum not in known])
            self.parts.membership.amend(claims=self.parts.reconciler.claims())

    def _switch_systems(self) -> None:
        """Go by the configuration, and by what is left of systems that are no more as they were."""
        parts = self.parts
        config, hooks = parts.reconciler.prepare(self.config, self._hooks)
        addresses = parts.addresses
        if addresses is not None:
            addresses.switch(config, _with_addresses(config, hooks))
        else:
            addresses = self._addresses(config, hooks, parts.membership_log)
            self._dispatch.provider = addresses.provider if addresses else None
        parts.grants.switch(config, self._guards(config, addresses))
        parts.reconciler.switch(config, hooks, self._switch_systems)
        if addresses is not None and addresses is parts.addresses:
            addresses.switched()
        elif addresses is not None:
            addresses.start(config, parts.reconciler, parts.membership.roster)
        self.parts = replace(parts, config=self.config, guard=self._guard, addresses=addresses)
        if self._guard_absent:
            self._unguarded(True)

    def _begin_guard(self, guard: Guard) -> None:
        guard.on_trouble(self._guard_failed)
        guard.on_absence(self._unguarded)
        guard.start()

    def _guard_failed(self, reason: str | None) -> None:
        message = reason and f"the guard: {reason}; no alive hook starts until it is running"
        self._alarms.set(AlarmCode.GUARD_UNAVAILABLE, message)

    def stopService(self) -> Deferred[None]:
        """Leave the cluster in order, then end; see `flip.reconciler.shutdown`."""
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        deadline = self.reactor.seconds() + RELEASE_LIMIT
        left = await leave(self.reactor, self.parts.membership, self.parts.reconciler)
        await self.parts.state_hooks.stop(max(STATE_HOOK_GRACE, deadline - self.reactor.seconds()))
        self.parts.health.stop()
        if self.parts.consensus is not None:
            self.parts.consensus.stop()
        self.parts.reconciler.stop()
        # A `down` that went on would undo what the next process does.
        ended = succeed(None) if left else self._runner.end_all()
        self.parts.grants.stop()
        self.parts.lease_server.stop()
        self.parts.silence.stop()
        if self._guard is not None:
            await self._guard.stop()
        if self.parts.addresses is not None:
            self.parts.addresses.stop()
        await ended
        self._tending.stop()
        await super().stopService()
        self._alarms.stop()
        self.parts.moves.stop()
        self._local_moves.stop()
        self.parts.events.stop()
        self.journal.close()

    def _addresses(
        self,
        config: Config,
        hooks: Mapping[str, Mapping[str, Hook]],
        membership_log: MembershipLogger,
    ) -> AddressService | None:
        """What keeps this server's addresses; None where there are none without hooks."""
        held, systems = self.journal.held(), _with_addresses(config, hooks)
        provided = {one.config for one in held if Hook.of_record(one.down).provided}
        if self._kernel is None or not (systems or provided):
            return None
        return AddressService(
            self.reactor,
            self._kernel(),
            systems,
            {(one.system, one.datum) for one in held},
            rng=self._rng,
            together=self.journal.batch,
            note=membership_log.warn,
            ended=membership_log.note,
            trouble=self._alarms.set,
            configs=provided,
        )

    def _guards(self, config: Config, addresses: AddressService | None) -> dict[str, Guard]:
        """What runs the hooks of each exclusive system, and lets go in time."""
        guards: dict[str, Guard] = {}
        for name in config.me.systems:
            provided = config.systems[name].provider is not None
            guard = addresses.guard if provided and addresses is not None else self._guard
            if config.systems[name].exclusive and guard is not None:
                guards[name] = guard
        return guards

    def _unguarded(self, absent: bool) -> None:
        """While no guard is there no `alive` of its systems can start: others should serve."""
        eligibility = self.parts.reconciler.eligibility
        systems = (self.config.systems[name] for name in self.config.me.systems)
        guarded = [one.name for one in systems if one.exclusive and one.provider is None]
        self._guard_absent = absent
        eligibility.admit(UNGUARDED)
        if absent and guarded:
            eligibility.exclude(UNGUARDED, None, guarded, EligibilityState.FAILING)

    def _doubled(self, younger: bool) -> None:
        id = self.config.id
        if not younger:
            message = f"another process runs as {id}; it started later and must exit"
            self._alarms.set(AlarmCode.DUPLICATE_ID, message)
            return
        message = f"an older process runs as {id}: this one releases everything and exits"
        self._alarms.set(AlarmCode.DUPLICATE_ID, message)
        emptied = self.parts.reconciler.release_all().addTimeout(RELEASE_LIMIT, self.reactor)
        emptied.addBoth(lambda _: self._failed())


def _with_addresses(config: Config, names: Iterable[str]) -> dict[str, System]:
    """Which of these systems have addresses that flip keeps itself."""
    systems = (config.systems[name] for name in names)
    return {system.name: system for system in systems if system.provider == "address"}
