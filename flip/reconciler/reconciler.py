"""The reconciler for all of this node's systems, driven by membership changes.

It implements rules R1 to R9 of docs/internals/design.md, and drives R11 through `Roles`. A trigger
only marks data points, which queues them for a decision, and schedules a *pass*: one run of the
reconciler over the marked data points (`_run_pass`). `flip.reconciler.parts` creates the objects
that a pass calls, and `flip.reconciler.visits` limits the systems in one pass.

The node applies a configuration change by calling `prepare`, then the lease client's `switch`, and
then `switch`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.boot_records import BootRecord
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.steps import Backlog, Stepper
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.leases.lease_client import LeaseClient
from flip.cluster.leases.voter_poll import VoterPoll
from flip.cluster.membership.health import BACKOFF
from flip.cluster.membership.member import Change
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Record, Status
from flip.config import Config
from flip.errors import CannotRelease
from flip.process.memories import RememberingObjects
from flip.process.programs.runner import Runner
from flip.reconciler.candidacy.damping import record_votes
from flip.reconciler.changes.outgoing_systems import interim
from flip.reconciler.cluster.cluster_view import by_system, decision_fields
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.local import slow_releases
from flip.reconciler.local.hook_queue import ClaimBatcher, PassScheduler
from flip.reconciler.local.replacements import Hooks
from flip.reconciler.outdated.config_ranks import rank
from flip.reconciler.outdated.mismatch_states import MismatchEvent
from flip.reconciler.outdated.whole_systems import SERVING
from flip.reconciler.parts import ReconcilerParts, is_large
from flip.reconciler.per_system.active_units import UnitQuery
from flip.reconciler.per_system.claim_conflicts import Question
from flip.reconciler.per_system.system import SystemReconciler
from flip.reconciler.restart_ticket import RestartTicket
from flip.reconciler.visits import Visits, needs_several_passes

PASS_SCALE = 30  # servers; beyond this, the pause between passes grows with their cost

_log = Logger()


class Reconciler:
    """Acquires and releases resources until this node holds what the placement assigns to it.

    :param runner: runs the hooks of non-exclusive systems; the guard runs the others.
    :param hooks: the `alive` and `down` hooks of each of this node's systems.
    :param grants: the lease client for exclusive systems.
    :param is_local: returns whether this host has an IP address.
    :param voter_poll: without it, an exclusive handover does not wait for the voters.
    :param unit_query: queries systemd for the verification of units.
    :param primary_exemptions: without it, a pair's primary waits for a silent peer after every
        start.
    :param backlog: for events; the one that all parts of the node share.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        membership: ClusterMembership,
        journal: Journal,
        runner: Runner,
        hooks: Hooks,
        grants: LeaseClient,
        *,
        is_local: Callable[[str], bool] = lambda ip: False,
        voter_poll: VoterPoll | None = None,
        unit_query: UnitQuery | None = None,
        primary_exemptions: BootRecord | None = None,
        backlog: Backlog | None = None,
    ) -> None:
        self.voter_poll = voter_poll
        self._config = config
        self._clock = clock
        self._membership = membership
        self._journal = journal
        self._grants = grants
        self._scheduler = PassScheduler(
            clock,
            self._run_pass,
            lambda: pass_pause(self._config, membership),
            self._start_hooks,
            lambda: waits_for_lull(self._config),
        )
        self._claim_batcher = ClaimBatcher(clock, self._scheduler)
        self._timers = Timers(clock)
        self._had_quorum = False
        self._ticket: RestartTicket | None = None  # kept until the quorum first changes
        self._release_waiters: list[Deferred[None]] = []  # the pending results of `release_all`
        self._outgoing: frozenset[str] = frozenset()  # those that `prepare` found not yet empty
        self._on_vacated: Callable[[], None] = lambda: None  # called when one of them is empty
        parts = self._parts = ReconcilerParts(
            config,
            clock,
            membership,
            journal,
            runner,
            hooks,
            grants,
            scheduler=self._scheduler,
            mark_all=self._mark_all,
            is_local=is_local,
            voter_poll=voter_poll,
            unit_query=unit_query,
            primary_exemptions=primary_exemptions,
            backlog=backlog or Backlog(Stepper(clock)),
        )
        self._visits = Visits(parts.systems, self._scheduler)
        # The parts that the rest of the node uses.
        self.systems = parts.systems
        self.ownership = parts.ownership
        self.replacements = parts.replacements
        self.orphaned = parts.orphaned
        self.former_holders = parts.former_holders
        self.cluster_view = parts.cluster_view
        self.eligibility = parts.eligibility
        self.readiness = parts.readiness
        self.failback = parts.failback
        self.roles = parts.roles
        self.pauses = parts.pauses
        self.relay_watch = parts.relay_watch
        self.mismatch = parts.mismatch
        self.config_mismatch = parts.config_mismatch
        self.no_healthy_node = parts.no_healthy_node

    def prepare(self, config: Config, hooks: Hooks) -> tuple[Config, Hooks]:
        """Return the configuration and hooks to use until outgoing systems are empty.

        This already begins the change; see `ReconcilerParts.prepare`. `switch` must follow.
        """
        not_empty = self._parts.prepare(config, hooks)
        self._outgoing = frozenset(system.system.name for system in not_empty)
        return interim(config, hooks, not_empty)

    def switch(self, config: Config, hooks: Hooks, vacated: Callable[[], None]) -> None:
        """Apply a new configuration; no hook runs for unaffected data points.

        :param config: the result of `prepare`, as is `hooks`.
        :param vacated: called when an outgoing system is empty and `prepare` must be called again.
        """
        self._config = config
        self._on_vacated = vacated
        self._parts.switch(config, hooks)
        self._scheduler.ask()

    def start(self, ticket: RestartTicket | None = None) -> None:
        """Claim the resources that a previous run may have left, and subscribe to changes.

        :param ticket: from a graceful restart; the resources that were held are adopted.
        """
        self._ticket = ticket
        self._parts.start(ticket)
        self.declare_claims()
        self._membership.roster.subscribe(self._member_changed)
        self._membership.on_quorum_change(self._quorum_changed)
        self._membership.on_voted_down(self._voted_down)
        self._membership.quorum_tracker.on_reached(self._reached)
        self._grants.on_changed(self._lease_changed)
        if self.voter_poll is not None:
            self.voter_poll.observers.append(self._poll_changed)
        self.readiness.update()  # the quorum may have been reached before the subscription
        self.relay_watch.quorum_changed()

    def remembering(self) -> RememberingObjects:
        """Return the parts whose state survives a restart; they resume before `start`."""
        return self._parts.remembering()

    def claim_added(self, before: Config) -> None:
        """Claim as unsure the data points that an earlier configuration did not have.

        A member that has lost its state needs this for the first revision that it learns.
        """
        for name, system in self.systems.items():
            known = before.systems[name].points if name in before.me.systems else ()
            system.claim_unsure([datum for datum in system.system.data if datum not in known])
        self.declare_claims()

    def declare_claims(self) -> None:
        """Publish this node's claims now, ahead of the next pass."""
        self._membership.own.amend(claims=self._parts.overlap.with_members(self.claims()))

    def stop(self) -> None:
        """Cancel all timers and ignore further changes; running hooks are allowed to finish."""
        self._timers.stop()
        self._scheduler.stop()
        self._claim_batcher.stop()
        self._parts.stop()

    def claims(self) -> dict[str, Mapping[str, Phase]]:
        """Return all of this node's claims, by system and data point."""
        claims = {name: reconciler.claims() for name, reconciler in self.systems.items()}
        for name, phases in self.orphaned.claims().items():
            claims[name] = {**claims.get(name, {}), **phases}
        return {name: phases for name, phases in claims.items() if phases}

    def claims_in(self, name: str) -> Mapping[str, Phase]:
        """Return this node's claims in one system, by data point."""
        return self._parts.claims_in(name)

    @property
    def holds_outdated(self) -> bool:
        """True while a resource acquired under an earlier configuration awaits release."""
        return bool(self.outdated_systems())

    def outdated_systems(self) -> set[str]:
        """Return the systems in which such a resource was acquired."""
        names = {held.system for held in self.orphaned.left()}
        for name, reconciler in self.systems.items():
            if any(holding.outdated is not None for holding in reconciler.holdings.values()):
                names.add(name)
        return names

    def reconsider(self) -> None:
        """Decide on every data point again, as after a new summary (R7) or the end of a wait."""
        self._mark_all()

    def reannounce(self) -> None:
        """Announce everything that this node holds again, as after a split brain."""
        self._parts.reannouncer.repeat()

    def retry(self, system: str | None = None) -> None:
        """Try failed hooks again now, declare this node eligible, and forget slow releases."""
        for name, reconciler in self.systems.items():
            if system in (None, name):
                reconciler.retry()
        self.orphaned.retry()
        self.failback.retry(system)
        slow_releases.forget(self._journal, system)

    def retry_if_here(self, system: str) -> None:
        """Retry a system's failed hooks, unless the system is not currently running here."""
        if system in self.systems:
            self.systems[system].retry()

    def force_release(self, system: str, datum: str) -> None:
        """Drop the claim on a data point, configured or not, although `down` has not succeeded.

        :raises CannotRelease: this node does not claim the data point, or is serving it.
        """
        point = (system, datum)
        name = f"{system}: {datum}"
        me = self._config.id
        reconciler = self.systems.get(system)
        phase = reconciler.claims().get(datum) if reconciler is not None else None
        holding = reconciler.holdings.get(datum) if reconciler is not None else None
        superseded = holding is not None and holding.superseded
        if point in self.orphaned:
            self.orphaned.drop(point)
        elif reconciler is None or (phase is None and not superseded):
            raise CannotRelease(f"{name} is not claimed by {me}.")
        elif phase in SERVING:
            raise CannotRelease(
                f"{name} is in state '{phase.name.lower()}' on {me}, not being"
                " released. To move it, run 'flip drain' or stop this node."
            )
        else:
            reconciler.force_release(datum)
        text = f"{name}: the claim was dropped by force although the release has not succeeded"
        _log.warn("{text}", text=text)
        self._journal.note_event("forsaken", text, EventDetails(system, (datum,)))
        self._scheduler.ask()

    def lose(self, points: Iterable[tuple[str, str]]) -> None:
        """Mark data points that expired during a stall as unsure; peers may hold them by now."""
        for name, datum in points:
            if name in self.systems:
                self.systems[name].lose((datum,))

    def release_all(self) -> Deferred[None]:
        """Release everything regardless of placement; the result fires when no claim is left."""
        self.readiness.leave()
        emptied: Deferred[None] = Deferred()
        self._release_waiters.append(emptied)
        return emptied

    def _member_changed(self, change: Change) -> None:
        if self._timers.stopped:
            return
        self._grants.member_changed(change)
        touched = self.cluster_view.learn(change)  # the data points whose claims have changed
        # These are the data points that may no longer have to wait for a former holder.
        if freed := self.former_holders.member_changed(change):
            self._claims_changed(freed)
        if touched:
            self._claims_changed(touched)
        if change.member != self._config.id:
            self._parts.reannouncer.member_changed(change, touched)
            self.failback.member_changed(change)
            self._forward_releases(change, touched)
        if _affects_all_decisions(change):
            self._mark_all()
        elif self.cluster_view.ranks.mismatch_persists and change.member != self._config.id:
            self._scheduler.ask()  # the mismatch alarm names the peer's revision, which comes later

    def _forward_releases(self, change: Change, touched: Iterable[Point]) -> None:
        """Pass an outdated peer's releases on to the next owners, which it may not know (R7)."""
        if change.record is None or not rank(change.record) < self.cluster_view.ranks.own:
            return
        claims = change.claims or {}
        owners = (
            self.systems[name].owners.get(datum)
            for name, datum in touched
            if name in self.systems and datum not in claims.get(name, {})
        )
        if peers := frozenset(id for id in owners if id is not None) - {self._config.id}:
            self._membership.push_soon(peers)

    def _claims_changed(self, touched: Iterable[Point]) -> None:
        for name, data in by_system(touched).items():
            if name in self.systems:
                self.systems[name].claims_changed(data)
        self._scheduler.ask()

    def _quorum_changed(self) -> None:
        if self._timers.stopped:
            return
        if self._membership.has_quorum != self._had_quorum:
            # Without quorum, this node cannot see which peers announce the same resources, so it
            # announces its own again whenever it loses or regains quorum (R6).
            self._had_quorum = self._membership.has_quorum
            ticket = self._ticket
            self._ticket = None
            # The first quorum after a timely graceful restart is exempt: no peer has taken over.
            if ticket is None or ticket.reannounce or not ticket.valid(self._clock.seconds()):
                self._parts.reannouncer.repeat()
        self.readiness.update()
        self.relay_watch.quorum_changed()
        self.roles.update()

    def _reached(self, member: str) -> None:
        # A handover that was waiting for an unreachable next owner can proceed.
        for reconciler in self.systems.values():
            reconciler.mark(tuple(reconciler.holdings))
        self.roles.update()

    def _lease_changed(self, system: str, data: Iterable[str]) -> None:
        if not self._timers.stopped and system in self.systems:
            self.systems[system].mark(data)

    def _poll_changed(self, system: str) -> None:
        if not self._timers.stopped and system in self.systems:
            self.systems[system].mark_all()

    def _voted_down(self) -> None:
        """Handle being voted down, before the refutation is sent, so that it carries the result."""
        if self._timers.stopped:
            return
        self._membership.check_stall()  # detect a stall first, or this node may seem ready
        roster = self._membership.roster
        is_new_failure = record_votes(roster, self._journal, acting=self.readiness.open)
        if is_new_failure:
            self.failback.voted_down()
        self.cluster_view.ranks.apply(MismatchEvent.SEPARATED)  # peers may have taken over (R7)
        self.roles.update(voted_down=True)
        for system in self.systems.values():
            system.voted_down()
        self._parts.reannouncer.repeat()

    def _mark_all(self) -> None:
        # Deferred to the next pass, because a hundred peers may change at once.
        self._visits.request_marks()
        self._scheduler.ask()

    def _run_pass(self) -> None:
        """Run one pass, in which each step uses the result of the one before.

        Eligibility determines the placement, and that the decisions. Their claims are journaled and
        then published before any hook starts (R2), so a crash leaves at worst a needless claim.
        """
        systems = self._visits.next_pass()
        # This pass may be the first code to run after a stall.
        self._membership.check_stall()
        self._update_eligibility(systems)
        self.mismatch.update()
        self._update_placements(systems)
        self.no_healthy_node.update(systems)
        self._visits.mark(systems)
        with self._journal.batch():
            for system in systems.values():
                system.consider()
        self.roles.update()  # a new claim begins a term
        self._publish()
        if self.readiness.open or self.readiness.leaving or self.relay_watch.relayed:
            self.orphaned.act()
        for system in systems.values():
            system.run_hooks()  # it applies R1 itself, with the readiness of this pass
        self._report_emptied()

    def _report_emptied(self) -> None:
        """Notify the callers of `switch` and `release_all` that wait for releases."""
        if any(not self.systems[name].holdings for name in self._outgoing):
            self._outgoing = frozenset()
            self._timers.ensure(0, self._on_vacated)
        if self._release_waiters and not self.claims():
            waiters = self._release_waiters
            self._release_waiters = []
            for waiter in waiters:
                waiter.callback(None)

    def _start_hooks(self) -> None:
        """Start queued hooks between passes, when the systems may not know of a lost quorum."""
        self._membership.check_stall()
        if self.readiness.open:
            for system in self.systems.values():
                system.run_hooks()

    def _update_eligibility(self, systems: Mapping[str, SystemReconciler]) -> None:
        """Update and publish this node's eligibility, and its comparisons of summaries (R7)."""
        for system in systems.values():
            system.quarantine.update()
        self.roles.update()
        if self.relay_watch.relayed:
            self.failback.fell_behind()
        self.failback.update(systems)
        self.eligibility.declare()
        comparisons = self.cluster_view.newest.comparisons()
        if comparisons != self._membership.own.record.comparisons:
            self._membership.own.amend(comparisons=comparisons)

    def _update_placements(self, systems: Mapping[str, SystemReconciler]) -> None:
        """Update each system's placement, announce after conflicts, and mark what is unblocked."""
        for name, system in systems.items():
            giving_way = self.relay_watch.giving_way(name)
            system.update(self.readiness, self.eligibility.state(name), giving_way)
        self._parts.reannouncer.announce_conflicts(systems)
        self._parts.overlap.mark()
        self._parts.shared_services.update()
        if self.readiness.open:
            self._parts.succession.mark()
            if self.cluster_view.ranks.planning():  # no present peer has a newer configuration
                self.cluster_view.ranks.apply(MismatchEvent.UP_TO_DATE)

    def _publish(self) -> None:
        """Publish claims, to waiting next owners first; then request leases and check conflicts."""
        concerned = {
            owner
            for system in self.systems.values()
            for datum in system.dropped
            if (owner := system.placement.next_owner(datum)) is not None
        }
        self._parts.overlap.note_releases()
        for system in self.systems.values():
            system.dropped.clear()
        claims = self._parts.overlap.with_members(self.claims())
        crowded = [name for name, system in self.systems.items() if system.crowded]
        if self._claim_batcher.should_publish(self._membership.own.claims, claims, crowded):
            self._membership.own.amend(claims=claims, concerns=frozenset(concerned))
        self._grants.act()  # the lease client sends its requests and releases
        for member, question in self._parts.conflict_check.questions().items():
            self._membership.consult(member).addCallback(self._answered, member, question)

    def _answered(self, verdict: object, member: str, question: Question) -> None:
        if checked := self._parts.conflict_check.answered(member, question):
            self._claims_changed(checked)


def _affects_all_decisions(change: Change) -> bool:
    """Return whether a change of a member concerns more than the claims that it has touched."""
    return (
        decision_fields(change.record) != decision_fields(change.record_before)
        or change.state is not change.state_before
        or (change.claims is None) != (change.claims_before is None)
        or (
            change.claims is None
            and _incarnation(change.record) != _incarnation(change.record_before)
        )
    )


def _incarnation(record: Record | None) -> int:
    return 0 if record is None else record.incarnation


def pass_pause(config: Config, membership: ClusterMembership) -> float:
    """Return the minimum seconds between reconciliation passes.

    In a large cluster, peers' changes can ask for a pass with every datagram. A node that lags, or
    may not act anyway, handles them in batches. Leases have deadlines, and are never delayed.
    """
    if not is_large(config) or membership.own.record.status == Status.LEAVING:
        return 0.0
    pause = max(membership.backoff(), 0.0 if membership.ready else BACKOFF)
    pause *= max(1.0, len(config.servers) / PASS_SCALE)
    return 0.0 if _has_leases(config) else pause


def waits_for_lull(config: Config) -> bool:
    """Return whether passes are long, and have no lease's deadline to keep."""
    return needs_several_passes(config.me.systems) and not _has_leases(config)


def _has_leases(config: Config) -> bool:
    return any(config.systems[name].exclusive for name in config.me.systems)
