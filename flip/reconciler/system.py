"""One system's data points: from what the topology wants to what this node holds.

The keeper never replays a queue of changes. Whatever happens only marks data
points as due; `consider` then compares what is wanted with what is claimed and
takes the next step of `flip.reconciler.decision`, one hook at a time per point.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Coroutine, Iterable, Mapping, Sequence
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.allocation.topology import TOPOLOGIES
from flip.config import Config, System
from flip.durations import Durations
from flip.exclusive.permit import Permit
from flip.journal.journal import EventDetails, Held, Journal
from flip.log import Logger
from flip.programs.call import Hook, pause
from flip.programs.runner import Runner
from flip.reconciler.attempts import AttemptResult, Attempts, Job
from flip.reconciler.claim_conflicts import ClaimConflictCheck
from flip.reconciler.cluster_view import ClusterView, PlacementMode
from flip.reconciler.decision import Step
from flip.reconciler.handover import Handover
from flip.reconciler.hook_queue import (
    HookPriority,
    HookQueue,
    PassScheduler,
    UniqueQueue,
    limit,
    patience,
)
from flip.reconciler.placement import SystemPlacement
from flip.reconciler.quarantine import Quarantine
from flip.reconciler.readiness import Readiness
from flip.reconciler.resource_table import Holding, ResourceTable
from flip.reconciler.situations import Situations, checks_conflicts
from flip.reconciler.verification import CHECK, Verification
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState

MANY = 50  # programs that wait

_log = Logger()


class SystemReconciler:
    """Keeps the data points of one system.

    :param permit: the right to serve its data points.
    :param conflict_check: what others have to say where nobody votes on that.
    :param looker: runs the hook that only looks, where that is not `runner`.
    :ivar acting: whether this node may take and let go (R1).
    :ivar ending: whether it lets go of everything.
    :ivar in_touch: whether it reaches a quorum.
    :ivar dropped: whose claims were dropped since that was published.
    """

    def __init__(
        self,
        resource_table: ResourceTable,
        clock: IReactorTime,
        turn: PassScheduler,
        cluster_view: ClusterView,
        journal: Journal,
        division: SystemPlacement,
        quarantine: Quarantine,
        conflict_check: ClaimConflictCheck,
        permit: Permit,
        runner: Runner,
        looker: Runner,
    ) -> None:
        self.division = division
        self.quarantine = quarantine
        self.acting = self.ending = self.in_touch = self._releases = False
        self.dropped: list[str] = []
        self._resource_table = resource_table
        self._clock = clock
        self._cluster_view = cluster_view
        self._journal = journal
        self._conflict_check = conflict_check
        self._permit = permit
        self._due = UniqueQueue(turn)
        self._go_by(resource_table.system)
        self._handover = Handover(clock, turn, self._is_served)
        self._hook_queue = HookQueue(
            clock, turn, limit(resource_table.system), patience(resource_table.system)
        )
        self._attempts = Attempts(
            resource_table, clock, runner, permit, self._hook_queue, quarantine, journal
        )
        self._looks = Verification(
            resource_table, clock, turn, self._due, looker, quarantine, journal
        )

    def _go_by(self, system: System) -> None:
        self.system = system
        self._points = frozenset(system.data)
        self._topology = TOPOLOGIES[system.type]

    def switch(self, config: Config, hooks: Mapping[str, Hook]) -> None:
        """Go by another configuration; hooks that run go on."""
        system, shared = config.systems[self.system.name], not self.single_owner
        if (system, hooks) != (self.system, self._resource_table.hooks):
            self._go_by(system)
            self._resource_table.switch(system, hooks)
            self._hook_queue.switch(limit(system), patience(system))
            self._looks.switch()
            self.quarantine.switch()
            if shared and self.single_owner:
                self.announce(self.claims())  # others had it, and may have let go of it by now (R6)
        self.division.switch(config)
        self.mark_all()

    @property
    def hooks(self) -> Mapping[str, Hook]:
        """Its hooks, by event."""
        return self._resource_table.hooks

    @property
    def durations(self) -> Mapping[tuple[str, bool], Durations]:
        """Of its hooks, by event, and by whether they ended well."""
        return self._attempts.durations

    @property
    def points(self) -> frozenset[str]:
        """All configured data points, for membership tests."""
        return self._points

    @property
    def owners(self) -> dict[str, str]:
        """Who should hold what."""
        return self.division.owners

    @property
    def wanted(self) -> frozenset[str]:
        """What this node should hold."""
        return self.division.wanted

    @property
    def holdings(self) -> Mapping[str, Holding]:
        """What this node knows and does about each data point; none is as good as a blank one."""
        return self._resource_table.holdings

    @property
    def single_owner(self) -> bool:
        """Whether a data point belongs to one node only."""
        return self._topology.single_owner

    @property
    def crowded(self) -> bool:
        """Whether many programs have yet to be run."""
        return self.system.provider is None and self._hook_queue.outstanding > MANY

    def claims(self) -> Mapping[str, Phase]:
        """What this node claims of this system."""
        return self._resource_table.claims()

    def failures(self) -> dict[str, str]:
        """What failed last, by data point: hooks that are retried, and what was given up."""
        failing = {
            datum: holding.error
            for datum, holding in self.holdings.items()
            if holding.error is not None
        }
        return self.quarantine.given_up | failing

    def remember(self, recorded: Iterable[Held], *, complete: bool) -> None:
        """Claim as unsure what may be left of an earlier life (R4); see `ResourceTable.remember`."""
        # Of an exclusive system everything is let go of first, whatever the journal says.
        self._resource_table.remember(recorded, complete=complete and not self.system.exclusive)
        self._looks.start()

    def look(self, readiness: Readiness, standing: EligibilityState) -> None:
        """See who should hold what by now, and what this node may do about it (R1).

        :param standing: how well it can serve this system.
        """
        self._mark_own(self.division.update())
        self._conflict_check.look(self.system.name, self.division)
        before = self.acting, self.ending, self._releases
        # Its health has to be known, and to the plan.
        known = standing is not EligibilityState.UNKNOWN and not self.division.without_me
        self.acting = readiness.open and known
        self.in_touch = readiness.in_touch
        self._releases = self.division.candidates.way is PlacementMode.RELEASE
        isolated = readiness.isolated and self.system.on_isolation == "release"
        if isolated and not self.ending:
            text = f"{self.system.name}: isolated, so it lets go of everything"
            _log.warn("{text}", text=text)
            self._journal.note_event("isolated", text, EventDetails(self.system.name))
        self.ending = isolated or readiness.leaving
        if readiness.leaving:
            self._handover.hurry()
        if (self.acting, self.ending, self._releases) != before:
            self.mark_all()

    def mark(self, data: Iterable[str]) -> None:
        """Something about these data points may have changed."""
        self._due.mark(data)

    def heed(self, data: Collection[str]) -> None:
        """What others claim of these has changed."""
        self._handover.heed(data)
        self._mark_own(data)

    def _mark_own(self, data: Iterable[str]) -> None:
        wanted, deputed, holdings = self.wanted, self.division.deputed, self.holdings
        self.mark([one for one in data if one in wanted or one in deputed or one in holdings])

    def mark_all(self) -> None:
        """Something that concerns every data point has changed."""
        mine = self.division.wanted | self.division.deputed | self.holdings.keys()
        self.mark((*filter(mine.__contains__, self.system.data), *self.holdings))

    def announce(self, data: Iterable[str]) -> None:
        """Run `alive` again for those of `data` that are held: the last word to the neighbours."""
        for datum in data:
            holding = self.holdings.get(datum)
            if holding is not None and (holding.phase is Phase.HELD or holding.running == "alive"):
                holding.again = True
                self.mark((datum,))

    def doubt(self, data: Collection[str]) -> None:
        """Treat data points as possibly active here, like those at a start without a journal."""
        self._resource_table.doubt(data)
        self.mark(data)

    def pending(self, datum: str) -> bool:
        """Whether this node should have a data point, and has not."""
        holding = self.holdings.get(datum)
        phase = None if holding is None else holding.phase
        return datum in self.wanted and phase is not Phase.HELD

    def configured(self, datum: str) -> tuple[tuple[str, ...], str]:
        """A data point's members, and its configuration as JSON."""
        return self._resource_table.present(datum)

    def lose(self, data: Iterable[str]) -> None:
        """What was held is not here any more, and by now others may hold it: nothing is sure."""
        for datum in data:
            holding = self.holdings.get(datum)
            if holding is None:
                continue
            self._looks.end(datum)
            if holding.running is not None:
                continue  # the end of the hook that runs says how it is
            if holding.phase is Phase.HELD:
                self._resource_table.claim(datum, holding, Phase.UNSURE)
            self.mark((datum,))

    def stop(self) -> None:
        """Cancel all timers; hooks that run are left to end, and no other starts."""
        self.division.stop()
        self.quarantine.stop()
        self._attempts.stop()
        self._looks.stop()
        self._handover.stop()
        self._hook_queue.clear()
        for holding in self.holdings.values():
            holding.stop_waiting()

    def retry(self) -> None:
        """Forget all failures and try again at once; others may give it data again."""
        self.quarantine.forgive()
        for datum, holding in self.holdings.items():
            if holding.failures:
                holding.failures = 0
                holding.stop_waiting()
                self.mark((datum,))

    def forsake(self, datum: str) -> None:
        """Drop the claim of what is being released although `down` has not ended well.

        For an operator who knows that nothing is left of it: while `down` never
        ends well, nobody else may take the data point.
        """
        holding = self.holdings[datum]
        holding.stop_waiting()
        if holding.running is None:
            self._drop(datum, holding)
            self.mark((datum,))
            return
        # Hooks of one data point never overlap: it stays here until this one ends.
        holding.phase, holding.outdated = None, None
        self._resource_table.forget(datum)
        self.dropped.append(datum)

    def consider(self) -> None:
        """Decide about the next data points that are due; hooks start with `run_hooks`."""
        if self._hook_queue.full and self._attempts.provided and not self.system.exclusive:
            return  # to claim the next ones would only hold up those that are being put
        holdings, now, division = self.holdings, self._situations(), self.division
        for datum in self._due.take():
            holding = holdings.get(datum)
            if holding is None:
                # Of what is neither wanted nor here there is no question, so `heed` and `mark_all`
                # leave it out: in a large cluster that is most of it.
                if datum in division.wanted or datum in division.deputed:
                    self._consider(datum, Holding(), now)
            elif holding.running is None:
                self._consider(datum, holding, now)
            elif holding.running == CHECK:
                self._interrupt(datum, holding, now)
            else:
                holding.overtaken = True  # its end brings the data point back here
                if holding.running == "alive" and self._permit.lapsed(datum):
                    self._permit.kill(datum)

    def _interrupt(self, datum: str, holding: Holding, now: Situations) -> None:
        """End a look, if there is something to do."""
        meanwhile = Step.TAKE if holding.phase is Phase.TAKING else Step.REST
        if now.step(datum, holding) is not meanwhile:
            self._looks.end(datum)  # which brings the data point back here

    def _consider(self, datum: str, holding: Holding, now: Situations) -> None:
        step = now.step(datum, holding)
        if step in (Step.CLAIM, Step.ASK, Step.TAKE):
            if holding.phase is not Phase.TAKING:
                self._resource_table.claim(datum, holding, Phase.TAKING)
                holding.taken = self._clock.seconds()
            if step is Step.ASK:
                self._permit.pursue(datum)
                if checks_conflicts(self.system) and not self._conflict_check.open(
                    self.system.name, datum
                ):
                    self.mark((datum,))  # nobody has anything to say to it once it is published
            if step is Step.TAKE and holding.retry is None:
                self._hook_queue.add(datum, HookPriority.ALIVE)
        elif step is Step.RELEASE:
            self._release(datum, holding)
        elif step is Step.WITHDRAW:
            self._drop(datum, holding)
            self.mark((datum,))
        elif self._announcing(datum, holding) and holding.retry is None:
            self._hook_queue.add(datum, HookPriority.ALIVE)
        elif self._cleanable(datum, holding) and holding.retry is None:
            self._hook_queue.add(datum, HookPriority.CLEANING)

    def _situations(self) -> Situations:
        ending = self.ending or (self._releases and self.acting)
        parts = self._cluster_view, self.division, self._conflict_check, self._permit
        return Situations(self.system, *parts, self.acting, ending)

    def _announcing(self, datum: str, holding: Holding) -> bool:
        if not holding.again or holding.phase is not Phase.HELD:
            return False
        # Neither a retry nor the last word on what is held and kept is a change (R1).
        # Waiting with it until this node has settled would leave the neighbours dark.
        keeps = self.in_touch and datum in self.wanted
        return self.acting or keeps or holding.error is not None

    def _cleanable(self, datum: str, holding: Holding) -> bool:
        return holding.cleaning and datum not in self.wanted and self.acting

    def _release(self, datum: str, holding: Holding) -> None:
        if holding.phase is not Phase.RELEASING:
            self._resource_table.claim(datum, holding, Phase.RELEASING)
        if holding.retry is None:
            urgency = HookPriority.DOWN if holding.recorded else HookPriority.CLEANING
            self._hook_queue.add(
                datum, HookPriority.LAPSED if self._permit.lapsed(datum) else urgency
            )

    def _drop(self, datum: str, holding: Holding) -> None:
        holding.stop_waiting()
        self._resource_table.drop(datum)
        self._permit.relinquish(datum)
        self._conflict_check.close(self.system.name, datum)
        self.dropped.append(datum)

    def run_hooks(self) -> None:
        """Start the hooks that may begin now; their claims must have been published."""
        together: list[Job] = []
        now, holdings, provided = self._situations(), self.holdings, self._attempts.provided
        downs = self._handover.room(len(self._points)) if self.system.provider else math.inf
        for datum in self._hook_queue.ready(together, downs):
            holding = holdings.get(datum)
            if holding is None or holding.running is not None or holding.retry is not None:
                continue
            event = self._event(datum, holding, now.step(datum, holding))
            if event is None:
                self.mark((datum,))
            elif provided and holding.outdated is None and holding.error is None:
                together.append((event, datum, holding))
            else:
                self._begin([(event, datum, holding)], self._run(event, datum, holding))
        if together:
            self._begin(together, self._attempts.together(together))
        if not self._hook_queue.outstanding:
            self._attempts.hook_log.idle(
                more=bool(self._due) or self._resource_table.held < len(self.wanted)
            )
        self._looks.go_on()

    def _event(self, datum: str, holding: Holding, step: Step) -> str | None:
        """Which hook the present situation asks for, whatever it was queued for."""
        if (step is Step.TAKE and holding.phase is Phase.TAKING) or (
            step is Step.REST and self._announcing(datum, holding)
        ):
            return "alive"
        if (step is Step.RELEASE and holding.phase is Phase.RELEASING) or (
            holding.phase is None and self._cleanable(datum, holding)
        ):
            return "down"
        return None

    async def _run(self, event: str, datum: str, holding: Holding) -> list[AttemptResult]:
        take = self._looks.keep if self._looks.may_be_kept(holding) else self._attempts.alive
        return [await (take if event == "alive" else self._attempts.down)(datum, holding)]

    def _begin(self, jobs: Sequence[Job], hooks: Coroutine[Any, Any, list[AttemptResult]]) -> None:
        ended = Deferred.fromCoroutine(hooks).addCallback(self._ended, jobs)
        ended.addErrback(lambda why: _log.failure("the keeper failed over a hook's result", why))
        self._hook_queue.begun(ended, len(jobs))

    def _ended(self, ends: Sequence[AttemptResult], jobs: Sequence[Job]) -> None:
        """Write down what came of hooks, and have their data points decided about anew."""
        gone, due = [], []
        for end, (_, datum, holding) in zip(ends, jobs, strict=True):
            if end is AttemptResult.HELD and holding.phase is Phase.TAKING:
                self._resource_table.hold(datum)
                self.quarantine.given_up.pop(datum, None)
            elif end is AttemptResult.HELD and holding.phase is Phase.HELD:
                self._resource_table.announced(datum)
            elif end is AttemptResult.GONE:
                gone.append(datum)
                self._drop(datum, holding)
            elif end is AttemptResult.FAILED:
                holding.retry = self._clock.callLater(
                    pause(holding.failures), self._resume, datum, holding
                )
            # Where `alive` did what was wanted, and still is, nothing is left to decide.
            if end is not AttemptResult.HELD or holding.overtaken or holding.again:
                due.append(datum)
        if self.system.provider is not None:
            self._handover.begin(self._awaited(gone))
        self._mark_own(due)

    def _awaited(self, data: Sequence[str]) -> list[str]:
        """Those that their heir is going to take now."""
        owners, name = self.owners, self.system.name
        data = [datum for datum in data if datum in owners and not self._is_served(datum)]
        heirs = {owners[datum]: datum for datum in data}
        ready = {id for id, datum in heirs.items() if self._cluster_view.ready(id, name, datum)}
        return [datum for datum in data if owners[datum] in ready]

    def _is_served(self, datum: str) -> bool:
        return Phase.HELD in self._cluster_view.claimants(self.system.name, datum).values()

    def _resume(self, datum: str, holding: Holding) -> None:
        holding.retry = None
        self.mark((datum,))
