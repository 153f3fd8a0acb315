"""Reconciliation of one system: brings the held data points in line with the placement.

Reconciliation is level-triggered: events only mark data points. `consider` compares placement and
claims, and takes the next step from `flip.reconciler.per_system.decision`, one hook at a time per
data point.

Marking a data point queues it for a decision. In each pass, `Reconciler` calls `update`, then
`consider`, then publishes the claims, and only then calls `run_hooks`.

A `Holding` is the local state of one data point; no hook starts while its `retry` timer is set. A
cleanup runs `down` without a claim, in case a previous run has left the resource behind (R4).

This class takes the steps, and its parts do the rest. A data point passes through:

1. `_due`, the marked data points.
2. `_consider`, which changes its claim and queues its hook. `_consider_new` does that in bulk for
   data points without a `Holding`.
3. `_hook_queue`, where it may wait so long that the decision no longer holds.
4. `_event`, which therefore decides again when the hook's turn comes.
5. `_dispatcher`, which runs the hook.
6. `HookOutcomes`, which records the result and marks the data point again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import groupby

from twisted.internet.interfaces import IReactorTime

from flip.allocation.topology import TOPOLOGIES
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Held
from flip.cluster.leases.permit import Permit
from flip.cluster.leases.voter_poll import VoterPoll
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.config import Config, System
from flip.process.programs.call import Hook
from flip.process.programs.runner import Runner
from flip.reconciler.candidacy.quarantine import Quarantine
from flip.reconciler.candidacy.readiness import Readiness
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_queue import (
    HookPriority,
    HookQueue,
    PassScheduler,
    ResultBacklog,
    UniqueQueue,
    concurrency,
    stuck_after,
)
from flip.reconciler.local.hook_state import Activity
from flip.reconciler.local.point_changes import ended_by_barrier
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.local.service_state import ServiceRepair
from flip.reconciler.per_system.active_units import UnitQuery
from flip.reconciler.per_system.attempts import Attempts
from flip.reconciler.per_system.claim_conflicts import ClaimConflictCheck
from flip.reconciler.per_system.decision import Step
from flip.reconciler.per_system.expired import ExpiredClaims
from flip.reconciler.per_system.hook_dispatch import QueuedHooks
from flip.reconciler.per_system.hook_outcomes import HookOutcomes
from flip.reconciler.per_system.placement import SystemPlacement
from flip.reconciler.per_system.planned_stops import PlannedStops
from flip.reconciler.per_system.release_pacing import ReleasePacing
from flip.reconciler.per_system.repeated_alive import RepeatedAlive
from flip.reconciler.per_system.run_times import RunTimes
from flip.reconciler.per_system.situations import Situations, checks_conflicts
from flip.reconciler.per_system.system_gates import GivingWay, SystemGates
from flip.reconciler.per_system.verification import Verification
from flip.reconciler.per_system.vip_first import VipFirst

MANY = 50  # outstanding hook processes above which claim updates are batched
RETURN_TIME = 2.0  # seconds for peers to learn that this node is eligible again, and to withdraw
# Each publishes a claim. TAKE also runs `alive`, and ASK requests a lease or consults the rivals.
CLAIMING = (Step.TAKE, Step.ASK, Step.CLAIM)


class SystemReconciler:
    """The reconciler for the data points of one system.

    :param permit: the permission to serve each data point; lease-based in exclusive systems.
    :param conflict_check: detects concurrent claims in systems without leases.
    :param verify_runner: runs the `verify` hook; differs from `runner` in exclusive systems.
    :param is_healthy: returns whether no fault makes this node ineligible for the system.
    :ivar gates: what this node may and must do with all of the system's data points.
    :ivar expired: the claims whose VIPs have expired, and may return without quorum.
    :ivar dropped: the data points whose claims were dropped; `Reconciler` clears it in each pass.
    :ivar overlapped: the data points that wait for this node's release of a former one (`Overlap`).
    """

    def __init__(
        self,
        resource_table: ResourceTable,
        clock: IReactorTime,
        scheduler: PassScheduler,
        cluster_view: ClusterView,
        journal: Journal,
        *,
        placement: SystemPlacement,
        quarantine: Quarantine,
        conflict_check: ClaimConflictCheck,
        permit: Permit,
        runner: Runner,
        verify_runner: Runner,
        voter_poll: VoterPoll | None = None,
        unit_query: UnitQuery | None = None,
        is_healthy: Callable[[], bool] = lambda: True,
    ) -> None:
        self.placement = placement
        self.quarantine = quarantine
        self.dropped: list[str] = []
        self.overlapped: set[str] = set()
        self._resource_table = resource_table
        self._clock = clock
        self._cluster_view = cluster_view
        self._conflict_check = conflict_check
        self._permit = permit
        self._voter_poll = voter_poll
        self.gates = SystemGates(cluster_view, placement, journal)
        self._due = UniqueQueue(scheduler)
        self._configure(resource_table.system)
        self._handover = ReleasePacing(resource_table, clock, scheduler, cluster_view, placement)
        self._backlog = ResultBacklog(scheduler, journal.batch)
        self._hook_queue = HookQueue(
            clock,
            scheduler,
            concurrency=lambda: concurrency(self.system),
            stuck_after=lambda: stuck_after(self.system),
        )
        self._stops = PlannedStops(resource_table, cluster_view, self.gates, permit, is_healthy)
        vip_first = VipFirst(
            resource_table, runner, verify_runner, self._stops.is_planned, self._ends_start
        )
        self._attempts = Attempts(
            resource_table, clock, runner, permit, self._hook_queue, quarantine, journal, vip_first
        )
        self._vip_first = vip_first
        self._repeats = RepeatedAlive(resource_table, self.gates, self._attempts.has_expired)
        self.expired = ExpiredClaims(resource_table, cluster_view, self.mark)
        self._verifier = Verification(
            resource_table,
            clock,
            scheduler,
            self._due,
            verify_runner,
            quarantine,
            journal,
            unit_query,
        )
        self.starts = self._verifier.starts
        outcomes = HookOutcomes(
            resource_table,
            quarantine,
            self.starts,
            self._handover,
            drop=self._drop,
            postpone=self.postpone,
            mark_own=self._mark_own,
        )
        self._dispatcher = QueuedHooks(
            resource_table,
            journal,
            self._hook_queue,
            self._backlog,
            self._attempts,
            self._verifier,
            needed_event=self._event,
            mark=self.mark,
            ended=outcomes.record,
        )

    def _configure(self, system: System) -> None:
        self.system = system
        self._points = frozenset(system.data)
        self._topology = TOPOLOGIES[system.type]

    def switch(self, config: Config, hooks: Mapping[str, Hook], *, leaving: bool = False) -> None:
        """Apply a new configuration; running hooks continue."""
        system = config.systems[self.system.name]
        was_replicated = not self.single_owner
        if (system, hooks) != (self.system, self._resource_table.hooks):
            down_is_back = hooks["down"].runnable and not self.hooks["down"].runnable
            self._configure(system)
            self._resource_table.switch(system, hooks, leaving=leaving)
            self._withdraw_idle_claims(ended_by_barrier(system))
            if down_is_back and not (leaving or self.ending or system.exclusive):
                self._postpone_releases()
            self._verifier.switch()
            self.quarantine.switch()
            if was_replicated and self.single_owner:
                self.announce(self.claims())  # peers held these too, and may have released (R6)
        self.placement.switch(config)
        self.mark_all()

    def _withdraw_idle_claims(self, data: Iterable[str]) -> None:
        """Drop those claims on `data` under which nothing has started, with their grants."""
        for datum in sorted(data):
            holding = self.holdings.get(datum)
            if holding is not None and holding.claim.is_idle:
                self._drop(datum, holding)

    def _postpone_releases(self) -> None:
        """Delay the releases that a missing `down` program has caused, now that it is back.

        The placement is about to return these resources to this node, where they may be active.
        """
        for datum, holding in self.holdings.items():
            waiting = holding.phase is Phase.RELEASING and not holding.hook.is_running
            if waiting and holding.outdated is None:
                holding.hook.stop_waiting()
                self.postpone(datum, holding, RETURN_TIME)

    @property
    def ending(self) -> bool:
        """True while this node is releasing everything; `SystemGates` has the reasons."""
        return self.gates.ending

    @ending.setter
    def ending(self, value: bool) -> None:
        self.gates.ending = value

    @property
    def hooks(self) -> Mapping[str, Hook]:
        """The system's hooks, by event."""
        return self._resource_table.hooks

    @property
    def durations(self) -> RunTimes:
        """The hook durations, by event and success."""
        return self._attempts.durations

    @property
    def points(self) -> frozenset[str]:
        """All configured data points, for membership tests."""
        return self._points

    @property
    def owners(self) -> dict[str, str]:
        """The intended owner of each data point."""
        return self.placement.owners

    @property
    def wanted(self) -> frozenset[str]:
        """The data points that this node should hold."""
        return self.placement.wanted

    @property
    def holdings(self) -> Mapping[str, Holding]:
        """The local state by data point; a missing entry is equivalent to a blank one."""
        return self._resource_table.holdings

    @property
    def single_owner(self) -> bool:
        """True if each data point has at most one owner."""
        return self._topology.single_owner

    @property
    def crowded(self) -> bool:
        """True if enough hook processes are running or queued to batch the claim updates."""
        return self.system.runs_programs and self._hook_queue.exceeds(MANY)

    @property
    def is_busy(self) -> bool:
        """True if the next pass is known to have work in this system."""
        return bool(self._due or self._hook_queue.outstanding or self.placement.is_due)

    def claims(self) -> Mapping[str, Phase]:
        """Return this node's claims in this system."""
        return self._resource_table.claims()

    def failures(self) -> dict[str, str]:
        """Return the last error of each data point that is being retried or was given up."""
        return self.quarantine.given_up | self._resource_table.errors()

    def failing_starts(self) -> list[str]:
        """Return those of `failures` whose error is that of `alive`."""
        failed = {datum: self.quarantine.start_failed(datum) for datum in self.quarantine.given_up}
        for datum, holding in self.holdings.items():
            if holding.hook.error is not None:
                failed[datum] = holding.failed_event == "alive"
        return [datum for datum, in_alive in failed.items() if in_alive]

    def remember(self, recorded: Sequence[Held], *, complete: bool, adopt: bool = False) -> None:
        """Claim what a previous run may have left (R4, R9), and start verification."""
        if self.system.exclusive:
            # No lease survives a restart, so every data point is claimed as unsure and released
            # first, unless a graceful restart has left no record.
            released_before_restart = adopt and not recorded
            complete = complete and released_before_restart
        self.mark(self._resource_table.remember(recorded, complete=complete, adopt=adopt))
        self._verifier.start()

    def update(
        self,
        readiness: Readiness,
        state: EligibilityState,
        giving_way: GivingWay = GivingWay.NOTHING,
    ) -> None:
        """Update the placement, and whether this node may act on it (R1).

        :param state: this node's eligibility state for the system.
        """
        self._mark_own(self.placement.update())
        self._conflict_check.observe(self.system.name, self.placement)
        gates_changed = self.gates.update(self.system, readiness, state, giving_way)
        if readiness.leaves(self.system.name):
            self._handover.hurry()
        self._stops.update()
        self._vip_first.review()
        if gates_changed:
            self.mark_all()

    def mark(self, data: Iterable[str]) -> None:
        """Queue data points whose situation may have changed."""
        self._due.mark(data)

    def claims_changed(self, data: Collection[str]) -> None:
        """Handle a change in the peers' claims on these data points."""
        self._handover.claims_changed(data)
        self._mark_own(data)

    def _mark_own(self, data: Iterable[str]) -> None:
        """Mark those of the data points that this node wants or has state for."""
        wanted = self.wanted
        provisional = self.placement.provisional
        holdings = self.holdings
        self.mark(
            [
                datum
                for datum in data
                if datum in wanted or datum in provisional or datum in holdings
            ]
        )

    def mark_all(self) -> None:
        """Queue every data point that this node wants or has state for."""
        mine = self.placement.wanted | self.placement.provisional | self.holdings.keys()
        in_order = filter(mine.__contains__, self.system.data)
        self.mark((*in_order, *self.holdings))  # holdings may no longer be configured

    def announce(self, data: Iterable[str]) -> None:
        """Run `alive` again for the given data points that are held, to update neighbours (R6)."""
        for datum in data:
            holding = self.holdings.get(datum)
            if holding is None:
                continue
            if holding.phase is Phase.HELD or holding.hook.activity is Activity.ALIVE:
                holding.claim.announce_again()
                self.mark((datum,))

    def expect_stop(self, expected: bool) -> None:
        """Note whether the `down` of a former data point may be stopping the service."""
        self._verifier.expects_stop = expected

    def start_service(self, datum: str) -> bool:
        """Run the whole `alive` of a claimed data point again; return False if that must wait.

        It waits for the end of a pause, and for any other `alive`: one that is running would clear
        the request, and one that is due must not be delayed, because it may restore the VIPs.
        """
        holding = self.holdings[datum]
        has_other_alive = holding.claim.again or holding.hook.activity is Activity.ALIVE
        if has_other_alive or self._resource_table.paused:
            return False
        self._verifier.end(datum)
        holding.service.need_repair(ServiceRepair.START)
        self.announce((datum,))
        return True

    def voted_down(self) -> None:
        """Note that peers have taken this node for down, and may have acquired its VIPs."""
        self._stops.voted_down()
        self._vip_first.review()

    def crashed(self, datum: str, reason: str) -> None:
        """Handle the failure of a held data point's unit, which systemd is about to restart."""
        self._verifier.crashed(datum, reason)

    def vanished(self, reasons: Mapping[str, str]) -> None:
        """Handle held data points whose VIPs a hook has added, and that are gone."""
        self._verifier.vanished(reasons)

    def pause(self, paused: bool) -> None:
        """Stop or continue verifying and repairing the services of the held data points."""
        if paused == self._resource_table.paused:
            return
        self._resource_table.paused = paused
        for datum, holding in self.holdings.items():
            if paused and holding.phase is Phase.HELD:
                self._verifier.end(datum)
                holding.pause()
        self.mark_all()

    async def halted(self) -> bool:
        """Return whether this system is paused, and the service of a held data point is down."""
        return await self._verifier.halted()

    def reclaim(self, datum: str, phase: Phase) -> None:
        """Give an unsure claim the phase that it had before a graceful restart."""
        self._resource_table.claim(datum, self.holdings[datum], phase)

    def claim_unsure(self, data: Collection[str]) -> None:
        """Treat data points as possibly active here, like those at a start without a journal."""
        self._resource_table.claim_unsure(data)
        self.mark(data)

    def stop_stray(self, datum: str) -> bool:
        """Clean up units that run without a claim; return False if they must be left alone."""
        table = self._resource_table
        self.mark((datum,))
        return self._situations().may_stop_stray(datum, table) and table.clean_stray(datum)

    def pending(self, datum: str) -> bool:
        """Return whether this node should hold a data point but does not yet."""
        if self.system.disabled:
            return False
        holding = self.holdings.get(datum)
        phase = None if holding is None else holding.phase
        provisional = datum in self.placement.provisional
        fills_in = provisional and not self._cluster_view.claims(self.system.name, datum)
        return (datum in self.wanted or fills_in) and phase is not Phase.HELD

    def configured(self, datum: str) -> tuple[tuple[str, ...], str]:
        """Return a data point's members, and its hook config as JSON."""
        return self._resource_table.present(datum)

    def lose(self, data: Iterable[str]) -> None:
        """Mark held data points as unsure, because they expired and peers may hold them by now."""
        self._backlog.flush()  # those results predate the loss
        for datum in data:
            holding = self.holdings.get(datum)
            if holding is None:
                continue
            self._verifier.end(datum)
            if holding.hook.is_running:
                continue  # the running hook's result determines the state
            if holding.phase is Phase.HELD:
                self._resource_table.claim(datum, holding, Phase.UNSURE)
            self.mark((datum,))

    def stop(self) -> None:
        """Cancel all timers and queued hooks; running hooks are allowed to finish."""
        self._backlog.flush()
        self.placement.stop()
        self.quarantine.stop()
        self._attempts.stop()
        self._vip_first.stop()
        self._verifier.stop()
        self._handover.stop()
        self._hook_queue.clear()
        for holding in self.holdings.values():
            holding.hook.stop_waiting()

    def retry(self) -> None:
        """Clear all failures, end the quarantine, and retry immediately."""
        self.quarantine.reset()
        self.mark(
            [datum for datum, holding in self.holdings.items() if holding.hook.reset_backoff()]
        )

    def force_release(self, datum: str) -> None:
        """Drop the claim on a data point that is being released, although `down` fails.

        This is an operator override: a failing `down` otherwise blocks every other node.
        """
        holding = self.holdings[datum]
        holding.hook.stop_waiting()
        self._vip_first.withdraw(datum, holding)
        self._attempts.release_forced(holding)
        if not holding.hook.is_running:
            self._drop(datum, holding)
            self.mark((datum,))
            return
        # Hooks of one data point never overlap, so keep the holding until this one finishes.
        holding.force_release()
        self._resource_table.forget(datum)
        self.dropped.append(datum)

    def consider(self) -> None:
        """Decide on the next batch of marked data points; `run_hooks` starts the hooks."""
        if not self._due:
            return
        paced = self._paced
        if paced and self._hook_queue.full:
            return
        situations = self._situations()
        due = self._due.take(ask=not paced)  # if paced, `run_hooks` schedules the next pass
        for has_state, data in groupby(due, self.holdings.__contains__):
            if has_state:
                self._consider_known(data, situations)
            else:
                self._consider_new(data, situations)

    @property
    def _paced(self) -> bool:
        """True if decisions wait while the provider is busy, because they would only delay it.

        `run_hooks` then asks for the next pass or, if the queue is full, the end of a batch does.
        """
        return self._attempts.provided and not self.system.exclusive

    def _consider_new(self, data: Iterable[str], situations: Situations) -> None:
        """Decide on data points without local state, which can only be claimed or left alone."""
        wanted = self.wanted
        provisional = self.placement.provisional
        blank = Holding()
        waiting = self.overlapped if self.system.units else ()  # see `_awaits_former_name`
        due = [
            datum
            for datum in data
            if (datum in wanted or datum in provisional) and datum not in waiting
        ]
        for step, run in groupby(due, lambda datum: situations.step(datum, blank)):
            if step not in CLAIMING:
                continue
            claimed = list(run)
            self._resource_table.claim_new(claimed, self._clock.seconds())
            if step is Step.TAKE:
                self._hook_queue.add_all(claimed, HookPriority.ALIVE)
            elif step is Step.ASK:
                for datum in claimed:
                    self._ask(datum)

    def _consider_known(self, data: Iterable[str], situations: Situations) -> None:
        """Decide on data points that have local state, whether or not a hook is running."""
        holdings = self.holdings
        for datum in data:
            holding = holdings[datum]
            if not holding.hook.is_running:
                self._consider(datum, holding, situations)
            elif holding.hook.activity is Activity.CHECK:
                self._interrupt(datum, holding, situations)
            else:
                holding.hook.overtake()  # the data point is marked again when the hook finishes
                starting = self._attempts.starts_units(datum)
                if holding.hook.activity is Activity.ALIVE and self._permit.lapsed(datum):
                    self._permit.kill(datum)
                elif starting and situations.ends_start(datum, holding):
                    self._attempts.abandon(datum)

    def _ends_start(self, datum: str, holding: Holding) -> bool:
        """Return whether a start is in vain; an isolated node keeps at most what it has held."""
        is_cut_off = self.gates.isolated and holding.phase is Phase.TAKING
        return is_cut_off or self._situations().ends_start(datum, holding)

    def _interrupt(self, datum: str, holding: Holding, situations: Situations) -> None:
        """Cancel a running verification if the data point needs a different action."""
        # A verification under a taking claim runs in place of `alive`, so TAKE is what it does.
        undisturbed_step = Step.TAKE if holding.phase is Phase.TAKING else Step.REST
        if situations.step(datum, holding) is not undisturbed_step:
            self._verifier.end(datum)  # this marks the data point again

    def _consider(self, datum: str, holding: Holding, situations: Situations) -> None:
        """Take the next step for a data point that has no hook running."""
        if self._awaits_former_name(datum, holding):
            return
        step = situations.step(datum, holding)
        # An outdated holding has the `down` of its record, so it needs no configured program.
        runnable = situations.equipped or holding.outdated is not None
        table = self._resource_table
        if step is Step.RELEASE and situations.left_to_cohost(datum, holding, table):
            step = Step.WITHDRAW  # `down` could remove the VIP of a peer on this host
            holding.defer_cleanup()
        if step is Step.REST and holding.stray and not situations.may_stop_stray(datum, table):
            step = Step.WITHDRAW
        if step in CLAIMING:
            self._acquire(datum, holding, step)
        elif step is Step.RELEASE:
            self._release(datum, holding)
        elif step is Step.WITHDRAW:
            self._drop(datum, holding)
            self.mark((datum,))
        elif self._repeats.is_due(datum, holding, situations) and holding.hook.may_start:
            self._hook_queue.add(datum, HookPriority.ALIVE)
        elif runnable and situations.cleanable(datum, holding, table) and holding.hook.may_start:
            self._hook_queue.add(datum, HookPriority.CLEANING)

    def _awaits_former_name(self, datum: str, holding: Holding) -> bool:
        """Return whether a data point's units are still to be released under an earlier name.

        Even a cleanup must not stop them, because only the `down` of that name knows what must stop
        first. A recorded claim of the data point itself goes ahead.
        """
        return (
            datum in self.overlapped and bool(self.system.units) and not holding.evidence.recorded
        )

    def _acquire(self, datum: str, holding: Holding, step: Step) -> None:
        """Take one of the `CLAIMING` steps."""
        if holding.phase is not Phase.TAKING:
            self._resource_table.claim(datum, holding, Phase.TAKING)
            holding.claim.date(self._clock.seconds())
        if step is Step.ASK:
            self._ask(datum)
        if step is Step.TAKE and holding.hook.retry is None:
            self._hook_queue.add(datum, HookPriority.ALIVE)

    def _ask(self, datum: str) -> None:
        """Request the lease of a claimed data point, or consult its potential rivals."""
        self._permit.pursue(datum)
        if checks_conflicts(self.system) and not self._conflict_check.open(self.system.name, datum):
            self.mark((datum,))  # no peer to consult: proceed once the claim is published

    def _situations(self) -> Situations:
        gates = self.gates
        return Situations(
            self.system,
            self._cluster_view,
            self.placement,
            self._conflict_check,
            self._permit,
            acting=gates.acting,
            ending=gates.ending or (gates.releases and gates.acting),
            equipped=self._resource_table.equipped,
            excluded=gates.excluded,
            ready=gates.ready,
            giving_way=gates.giving_way,
            voter_poll=self._voter_poll,
        )

    def _release(self, datum: str, holding: Holding) -> None:
        """Claim a data point as releasing, and queue its `down`."""
        if holding.phase is not Phase.RELEASING:
            self._resource_table.claim(datum, holding, Phase.RELEASING)
        if self.single_owner and self._resource_table.cannot_release(holding):
            peers = self._cluster_view.present_claimants(self.system.name, datum)
            if Phase.HELD in peers.values():  # the claim could only block later handovers
                self._resource_table.supersede(datum)
                self._permit.relinquish(datum)
        if holding.phase is not None and holding.hook.retry is None:
            urgency = HookPriority.DOWN if holding.evidence.recorded else HookPriority.CLEANING
            lapsed = self._permit.lapsed(datum)
            self._hook_queue.add(datum, HookPriority.LAPSED if lapsed else urgency)

    def _drop(self, datum: str, holding: Holding) -> None:
        """Drop a claim that was released or withdrawn, and what was requested for it."""
        holding.hook.stop_waiting()
        self._resource_table.drop(datum)
        self._permit.relinquish(datum)
        self._conflict_check.close(self.system.name, datum)
        self.dropped.append(datum)

    def run_hooks(self) -> None:
        """Start the queued hooks that may run now; their claims must already be published."""
        downs = self._handover.release_limit(len(self._points))
        if self._hook_queue.outstanding:
            self._dispatcher.start_queued(self._situations(), release_limit=downs)
        if self._paced and not self._hook_queue.full:  # otherwise the end of a batch asks
            self._due.ask()
        self._backlog.advance()
        if not self._hook_queue.outstanding:
            more = bool(self._due) or self._resource_table.held < len(self.wanted)
            self._attempts.hook_log.idle(more=more)
        self._verifier.run_hooks()

    def _event(self, datum: str, holding: Holding, situations: Situations) -> str | None:
        """Return the hook event that is needed now, which may differ from the one queued.

        This changes no claim. If the step no longer fits the claim's phase, the result is None, and
        the data point goes back to `_consider`. A pending cleanup has no claim, and gives "down".
        """
        if self._awaits_former_name(datum, holding):
            return None
        step = situations.step(datum, holding)
        acquires = step is Step.TAKE and holding.phase is Phase.TAKING
        if acquires or (step is Step.REST and self._repeats.is_due(datum, holding, situations)):
            return "alive"
        releases = step is Step.RELEASE and holding.phase is Phase.RELEASING
        if releases or situations.cleanable(datum, holding, self._resource_table):
            return "down"
        return None

    def postpone(self, datum: str, holding: Holding, seconds: float) -> None:
        """Start no hook for a data point for `seconds`, and then decide again."""
        holding.hook.wait(self._clock.callLater(seconds, self._resume, datum, holding))

    def _resume(self, datum: str, holding: Holding) -> None:
        holding.hook.waited()
        self.mark((datum,))
