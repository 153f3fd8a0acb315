"""Drift detection: verifies periodically and at startup that held resources are present.

A resource can disappear without flip's involvement: an interface goes down, an address is deleted,
or a job dies. The `verify` hook detects this, and `alive` then runs again.

Between the periodic rounds, early rounds verify what has just started
(`flip.reconciler.per_system.starts`). They yield to a periodic round, and their failures do not
count. A success counts like any other.
"""

from __future__ import annotations

import enum
from collections import deque
from collections.abc import Mapping
from typing import Literal, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import LISTED
from flip.base.log import Logger
from flip.base.unit_names import BETWEEN_RUNS
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.membership.repeat import repeating
from flip.cluster.wire.claims import Phase
from flip.config import System
from flip.errors import HookFailed
from flip.process.programs.call import VERIFY_SERVICE, HookCall, HookResult
from flip.process.programs.runner import Provider, Runner
from flip.reconciler.candidacy.quarantine import Quarantine
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_queue import (
    STUCK,
    HookPriority,
    HookQueue,
    PassScheduler,
    UniqueQueue,
    stuck_after,
)
from flip.reconciler.local.hook_state import Activity
from flip.reconciler.local.resource_table import SYSTEMD_TIMEOUT, ResourceTable
from flip.reconciler.local.service_state import ServiceRepair
from flip.reconciler.per_system.active_units import ActiveUnits, UnitQuery
from flip.reconciler.per_system.attempts import AttemptResult, attempt
from flip.reconciler.per_system.starts import Starts

CONCURRENCY = 2  # concurrent verifications per system, in addition to its other hooks
PROVIDED = 50  # concurrent verifications by a provider; each costs less than a reconciliation pass

_log = Logger()


class _Round(enum.Enum):
    """The kind of the verifications that are queued or running."""

    NONE = enum.auto()
    PERIODIC = enum.auto()
    EARLY = enum.auto()
    YIELDING = enum.auto()  # an early round that was cancelled, because a periodic one is due


class _FailedCall(NamedTuple):
    """The call at which a verification has failed."""

    call: HookCall
    repair: ServiceRepair
    failure: HookFailed


def _is_between_runs(call: HookCall, failure: HookFailed | None) -> bool:
    """Return whether a unit is being recycled, which needs no repair and confirms no start."""
    return bool(call.hook.units) and failure is not None and failure.exit_status == BETWEEN_RUNS


class Verification:
    """Verifies the held data points of one system, if it has anything to verify them with.

    A verification never delays other work: it is cancelled as soon as its data point needs a
    different hook. Its result never causes a release directly.

    :param runner: runs the hook, even in exclusive systems, because it has no lease deadline.
    :param unit_query: queries systemd; without it, a hook checks the units of each data point.
    :ivar expects_stop: a change may be stopping the service, so a loss begins no quarantine.
    """

    def __init__(
        self,
        resource_table: ResourceTable,
        clock: IReactorTime,
        scheduler: PassScheduler,
        due: UniqueQueue,
        runner: Runner,
        quarantine: Quarantine,
        journal: Journal,
        unit_query: UnitQuery | None = None,
    ) -> None:
        self.starts = Starts(resource_table, clock, scheduler)
        self.expects_stop = False
        self._resource_table = resource_table
        self._clock = clock
        self._scheduler = scheduler
        self._due = due
        self._runner = runner
        self._quarantine = quarantine
        self._journal = journal
        self._active_units = ActiveUnits(resource_table, unit_query)
        self._running: dict[str, Deferred[HookResult | HookFailed]] = {}  # except cancelled ones
        self._round = _Round.NONE
        self._early: dict[str, Holding] = {}  # the running early verifications
        self._missing_count = 0  # the data points that were found missing since the last summary
        self._hook_queue = HookQueue(
            clock,
            scheduler,
            concurrency=self._concurrency,
            stuck_after=self._stuck_after,
        )
        self._loop = repeating(clock, self._tick, f"looking after {resource_table.system.name}")

    def start(self) -> None:
        """Start verifying every `check_interval`, if there is anything to verify."""
        if self._verifies:
            self._loop.start(self._resource_table.system.check_interval, now=False)

    def switch(self) -> None:
        """Apply the resource table's new configuration."""
        table = self._resource_table
        if self._in_bulk or not self._verifies:
            for holding in table.holdings.values():
                holding.verification.forget_loss()
        if not self._verifies or self._loop.interval != table.system.check_interval:
            self._loop.stop()
        if not self._loop.running:
            self.start()

    @property
    def _verifies(self) -> bool:
        return "verify" in self._resource_table.hooks or self._verifies_service

    @property
    def _verifies_service(self) -> bool:
        return (
            bool(self._resource_table.system.units) or VERIFY_SERVICE in self._resource_table.hooks
        )

    @property
    def _in_bulk(self) -> bool:
        """True if the provider's VIPs are all that is verified, so that many run at once."""
        return self._resource_table.system.provider is not None and not self._verifies_service

    def _stuck_after(self) -> float | None:
        system = self._resource_table.system
        if self._verifies_service:
            check = 0.0 if system.verify_check is None else system.verify_check.timeout
            # The formula of `stuck_after`, with the longest timeout of any verification.
            return 2 * max(SYSTEMD_TIMEOUT, system.hook_timeout, check) + STUCK
        return stuck_after(system)

    def _concurrency(self) -> int:
        return PROVIDED if self._in_bulk else CONCURRENCY

    def stop(self) -> None:
        """Stop verifying, and cancel running verifications."""
        self._loop.stop()
        self.starts.stop()
        self._hook_queue.clear()
        for datum in list(self._running):
            self.end(datum)

    def end(self, datum: str) -> None:
        """Cancel the running verification of a data point, if any."""
        running = self._running.pop(datum, None)
        if running is not None:
            running.cancel()

    def crashed(self, datum: str, reason: str) -> None:
        """Treat the crash of a unit as a failed verification, unless one has found it already."""
        holding = self._resource_table.holdings[datum]
        if self._resource_table.paused or holding.verification.missing:
            return
        self.end(datum)
        holding.service.need_repair(ServiceRepair.START)
        holding.found_missing()
        self._report_missing(datum, reason, holding.service.repair)
        self._quarantine.lost(datum)
        self._due.mark((datum,))

    def vanished(self, reasons: Mapping[str, str]) -> None:
        """Treat held data points whose VIPs are gone like a failed verification."""
        for datum, reason in reasons.items():
            holding = self._resource_table.holdings[datum]
            is_being_added = holding.hook.activity is Activity.ALIVE
            if holding.phase is not Phase.HELD or is_being_added or holding.verification.missing:
                continue
            self.end(datum)
            holding.found_missing()
            self._report_missing(datum, reason, ServiceRepair.NONE)
            self._quarantine.lost(datum)
            self._due.mark((datum,))
        self._report_summary()

    async def halted(self) -> bool:
        """Return whether the system is paused, and the service of a held data point is down."""
        table = self._resource_table
        held = [datum for datum, phase in table.claims().items() if phase is Phase.HELD]
        if not table.paused:
            return False
        calls = [
            call
            for datum in held
            for call, _ in table.verifications(datum, despite_pause=True)
            if not call.hook.provided
        ]
        system = table.system
        for call in calls:
            result = await attempt(self._runner, call)
            if table.system is not system:  # the calls are those of a replaced configuration
                return await self.halted()
            if isinstance(result, HookFailed):
                return True
        return False

    def may_be_kept(self, holding: Holding) -> bool:
        """Return whether verification can replace `alive` for a resource from a previous run.

        A built-in provider always needs `alive`, because that makes it maintain the resource.
        """
        hook = self._resource_table.hooks.get("verify")
        has_program = hook is not None and not hook.provided
        return holding.claim.kept and has_program and not self._resource_table.system.exclusive

    async def keep(self, datum: str, holding: Holding) -> AttemptResult:
        """Adopt a resource from a previous run if verification finds it present."""
        holding.claim.try_keeping()
        if not await self._verify(datum, holding):
            return AttemptResult.UNDECIDED
        name = self._resource_table.system.name
        _log.info("{system}: {datum} is already active on this node", system=name, datum=datum)
        return AttemptResult.HELD

    def _tick(self) -> None:
        """Begin a periodic round; in a system with units, after a query of their states."""
        if not self._resource_table.system.units:
            self._begin_round()
            return
        begun = Deferred.fromCoroutine(self._query_and_begin_round())
        begun.addErrback(lambda failure: _log.failure("unexpected error in a round", failure))

    async def _query_and_begin_round(self) -> None:
        # An answer may be older than the verification that uses it, so it confirms no start.
        await self._active_units.refresh(excepted=self.starts.unconfirmed())
        if self._loop.running:
            self._begin_round()

    def _begin_round(self) -> None:
        """Queue the held data points for a periodic round, unless a round is running."""
        if self._round is _Round.EARLY:
            self._round = _Round.YIELDING
            self._scheduler.ask()
        if self._round is not _Round.NONE:
            return  # the previous round is still running
        held = [
            datum for datum, phase in self._resource_table.claims().items() if phase is Phase.HELD
        ]
        if held and self._in_bulk and isinstance(self._runner, Provider):
            held = self._runner.doubtful(self._resource_table.system.name, held)
        if not held:
            self._report_summary()
            return  # without a pass, which would visit every system
        self._round = _Round.PERIODIC
        for datum in held:
            self._hook_queue.add(datum, HookPriority.CLEANING)
        self._scheduler.ask()

    def run_hooks(self) -> None:
        """Start queued verifications, up to the concurrency limit."""
        if self._round is not _Round.NONE:
            self._continue_round()
        if self._round is _Round.NONE and (due := self.starts.take_due()):
            self._round = _Round.EARLY
            self._hook_queue.add_all(due, HookPriority.CLEANING)
            self._scheduler.ask()

    def _continue_round(self) -> None:
        """Start the next verifications of the present round, and end it after the last."""
        yielding = self._round is _Round.YIELDING
        for datum, verified in list(self._early.items()):
            if yielding or verified.claim.again:  # a periodic round or an `alive` is waiting
                self.end(datum)
        verify = self._check if self._round is _Round.PERIODIC else self._confirm
        for datum in self._hook_queue.ready():
            holding = self._resource_table.holdings.get(datum)
            if yielding or holding is None or holding.phase is not Phase.HELD:
                continue
            if holding.hook.may_start and not holding.claim.again:
                # Otherwise `alive` is about to run anyway.
                self._hook_queue.begun(Deferred.fromCoroutine(verify(datum, holding)))
        if not self._hook_queue.outstanding:
            self._round = _Round.NONE
            self._report_summary()
            if yielding:
                self._begin_round()

    async def _confirm(self, datum: str, holding: Holding) -> None:
        """Verify a data point early, which only `starts` takes note of."""
        self._early[datum] = holding
        await self._run_calls(datum, holding, early=True)
        self._early.pop(datum, None)

    async def _check(self, datum: str, holding: Holding) -> None:
        """Verify a held data point, and schedule `alive` if it is missing."""
        if await self._verify(datum, holding) is False:
            holding.found_missing()
            if not self.expects_stop:
                self._quarantine.lost(datum, self._failing_for(datum, holding))

    def _failing_for(self, datum: str, holding: Holding) -> float:
        """Return the seconds for which a missing data point has failed every verification."""
        system = self._resource_table.system
        tolerated = 0.0
        if system.verify_check is not None and holding.service.repair is ServiceRepair.RESTART:
            # A check counts as failed only after `fall` consecutive failures.
            tolerated = (system.verify_check.fall - 1) * system.check_interval
        return max(tolerated, self.starts.age(datum))

    async def _verify(self, datum: str, holding: Holding) -> bool | None:
        """Return whether the resource is present, or None if that remains open."""
        outcome = await self._run_calls(datum, holding)
        if outcome is None:
            return None
        if outcome is True:
            holding.verification.forget_loss()
            return True
        call, repair, failure = outcome
        # The check of the units is killed if systemd does not answer, which proves nothing.
        unanswered = repair is ServiceRepair.START and failure.killed
        if unanswered or _is_between_runs(call, failure) or self._tolerates(holding, repair):
            return None
        holding.service.need_repair(repair)
        if not call.hook.provided:  # the provider knows whether it has restored a VIP
            holding.verification.lose(failure.details)
        self._report_missing(datum, failure.details, repair)
        return False

    async def _run_calls(
        self, datum: str, holding: Holding, *, early: bool = False
    ) -> _FailedCall | Literal[True] | None:
        """Return the first call that fails, True if all succeed, or None without a result.

        If the calls change meanwhile, the remaining ones do not run, and a failure does not count.

        :param early: verify only the service, and not the provider's VIPs.
        """
        holding.hook.start_check()
        began = self._clock.seconds()
        table = self._resource_table
        system = table.system
        calls = list(table.verifications(datum))
        remaining = deque(
            (call, repair) for call, repair in calls if self._is_needed(call, early=early)
        )
        failure = None
        cut_short = False
        while remaining and failure is None and not cut_short:
            call, repair = remaining.popleft()
            running = attempt(self._runner, call)
            self._running[datum] = running
            result = await running
            cancelled = self._running.pop(datum, None) is None  # cancelling removes the entry
            reconfigured = table.system is not system
            cut_short = cancelled or (reconfigured and self._differ(datum, system, calls))
            failure = result if isinstance(result, HookFailed) else None
            if remaining and _is_between_runs(call, failure):
                failure = None  # the units are being recycled, so let the next call decide
        holding.hook.end()
        self._due.mark((datum,))
        if failure is None:
            if remaining:
                return None  # cut short before all calls have run
            holding.verification.forget_misses()
            self.starts.passed(datum, began)
            return True
        if cut_short:
            return None
        self.starts.failed(datum, failure.details)
        return _FailedCall(call, repair, failure)

    def _is_needed(self, call: HookCall, *, early: bool) -> bool:
        """Return whether a verification has to run one of its calls."""
        if call.hook.provided:
            return not early
        return not (call.hook.units and self._active_units.covers(call.datum))

    def _differ(
        self, datum: str, before: System, calls: list[tuple[HookCall, ServiceRepair]]
    ) -> bool:
        """Return whether the present configuration verifies a data point in a different way."""
        table = self._resource_table
        if table.system.verify_check != before.verify_check or datum not in table.system.points:
            return True
        return list(table.verifications(datum)) != calls

    def _tolerates(self, holding: Holding, repair: ServiceRepair) -> bool:
        """Count a failure of a `verify` check; return whether it has failed too few times yet."""
        check = self._resource_table.system.verify_check
        if check is not None and repair is ServiceRepair.RESTART:
            holding.verification.count_miss(check.fall)
        else:
            holding.verification.forget_misses()
        return holding.verification.misses > 0  # the count returns to 0 when it reaches `fall`

    def _report_missing(self, datum: str, reason: str, repair: ServiceRepair) -> None:
        self._missing_count += 1
        name = self._resource_table.system.name
        text = f"{name}: {datum} is missing on this node; running the alive hook again ({reason})"
        if self._resource_table.system.units and repair is not ServiceRepair.NONE:
            text = f"{name}: the service of {datum} has failed; restarting its units ({reason})"
        if self._missing_count <= LISTED:
            _log.warn("{text}", text=text)
            self._journal.note_event("drift", text, EventDetails(name, (datum,)))

    def _report_summary(self) -> None:
        gone = self._missing_count
        self._missing_count = 0
        if gone > LISTED:
            name = self._resource_table.system.name
            text = f"{name}: {gone} data points were missing; running the alive hook again"
            _log.warn("{text}", text=text)
            self._journal.note_event("drift", text, EventDetails(name))
