"""Execution of one system's hooks, and classification of their results.

`SystemReconciler` decides which hook is due. `Attempts` runs it, updates the data point's
`Holding`, and returns an `AttemptResult`, from which the caller updates the claim. A resource is
*never live* if there is no evidence that it was ever active on this node (`LiveEvidence.fresh`).
"""

from __future__ import annotations

import enum
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import NamedTuple, Protocol

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.unit_names import RESTART
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.leases.permit import Permit, UnrestrictedPermit
from flip.cluster.wire.claims import Phase
from flip.errors import HookFailed
from flip.process.programs.call import Hook, HookCall, HookResult, is_absent
from flip.process.programs.hooks import is_own
from flip.process.programs.runner import Provider, Runner
from flip.reconciler.candidacy.quarantine import Quarantine
from flip.reconciler.local.claim_state import Progress
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_queue import HookQueue
from flip.reconciler.local.hook_state import Activity
from flip.reconciler.local.replacements import Replacements
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.local.service_state import ServiceRepair
from flip.reconciler.local.slow_releases import note_release
from flip.reconciler.per_system.hook_log import HookLog
from flip.reconciler.per_system.run_times import RunTimes

# The `down` failures (7.5 s) after which a resource that was never live counts as absent.
NEVER_LIVE_FAILURES = 5
CLEANING_ATTEMPTS = 3  # for unclaimed resources only; retries under a claim are unlimited

Job = tuple[str, str, Holding]  # a hook event, a data point and its local state
StartService = Callable[[HookCall], Awaitable[HookResult | HookFailed]]


_log = Logger()


def attempt(runner: Runner, call: HookCall) -> Deferred[HookResult | HookFailed]:
    """Run a hook, and return its failure as a result instead of raising it.

    Any exception other than `HookFailed` is logged as a bug, and the hook's effect is unknown.
    """
    return maybeDeferred(runner.run, call).addErrback(_failed)


async def release(
    runner: Runner, call: HookCall, replacements: Replacements
) -> HookResult | HookFailed:
    """Run `down` like `attempt`; if its program is gone, run the configured replacement."""
    result = await attempt(runner, call)
    if isinstance(result, HookResult) or not is_absent(call, result.details):
        return result
    if (hook := replacements.find(call)) is None:
        return result
    replacement_result = await attempt(runner, call._replace(hook=hook))
    if isinstance(replacement_result, HookResult):
        return replacement_result
    message = f"{result.details}; its replacement failed too: {replacement_result.details}"
    return HookFailed(
        message,
        clean=replacement_result.clean,
        killed=replacement_result.killed,
        refused=replacement_result.refused,
    )


def _needed(alive: HookCall, holding: Holding) -> HookCall | None:
    """Return what must run of an `alive`, or None if nothing must.

    Announcing a held data point again leaves its service alone, unless that needs a repair.
    """
    hook = alive.hook
    if holding.phase is not Phase.HELD or not (hook.service or hook.units):
        return alive
    if holding.service.repair is ServiceRepair.NONE:
        return alive.without_service if hook.provided else None
    if holding.service.repair is ServiceRepair.RESTART and hook.units:
        return alive._replace(hook=restarting(hook))
    return alive


def restarting(hook: Hook, spared: int = 0) -> Hook:
    """Return an `alive` hook that restarts its units instead of starting them.

    :param spared: the number of units at the beginning that it only starts.
    """
    if RESTART in hook.units:
        return hook
    arguments = (*hook.units[:spared], RESTART, *hook.units[spared:])
    program = hook.program._replace(arguments=arguments)
    if hook.provided:
        return hook._replace(service=program)  # the provider still maintains the VIPs
    return program


def _failed(failure: Failure) -> HookFailed:
    """Return a hook's failure as `HookFailed`, and log it if it is unexpected."""
    if isinstance(failure.value, HookFailed):
        return failure.value
    if not failure.check(CancelledError):  # a cancellation is deliberate
        _log.failure("a hook could not be run", failure)
    return HookFailed(failure.getErrorMessage())


class _VipFirst(Runner, Protocol):
    """See `flip.reconciler.per_system.vip_first.VipFirst`."""

    def applies(self, call: HookCall) -> bool: ...

    async def start(
        self, call: HookCall, holding: Holding, start_service: StartService, *, may_run: bool
    ) -> HookResult | HookFailed: ...


class VipsLost(CancelledError):
    """A starting service's VIPs have expired or were withdrawn; a peer may have them by now."""


class AttemptResult(enum.Enum):
    """The outcome of one hook run."""

    HELD = "held"  # the resource is active
    GONE = "gone"  # considered released; the claim is dropped
    FAILED = "failed"  # retried after a backoff
    UNDECIDED = "undecided"  # no usable result; the data point needs a new decision


class FinishedBatch(NamedTuple):
    """The provider's results for a batch, whose hooks count as running until `record` is called.

    :ivar can_wait: whether every job has acquired its data point, so that none needs a reaction.
    """

    record: Callable[[], list[AttemptResult]]
    can_wait: bool


class Attempts:
    """Runs `alive` and `down` for the data points of one system.

    :param runner: runs the hooks.
    :param hook_queue: the queue from which the hooks are started.
    :param vip_first: runs them instead, if the system has that setting.
    :ivar durations: hook durations, by event and success.
    """

    def __init__(
        self,
        resource_table: ResourceTable,
        clock: IReactorTime,
        runner: Runner,
        permit: Permit,
        hook_queue: HookQueue,
        quarantine: Quarantine,
        journal: Journal,
        vip_first: _VipFirst | None = None,
    ) -> None:
        self.hook_log = HookLog(resource_table.system.name, clock)
        self.durations = RunTimes()
        self._resource_table = resource_table
        self._clock = clock
        self._runner = runner
        self._provider = runner if isinstance(runner, Provider) else None
        self._permit = permit
        self._hook_queue = hook_queue
        self._quarantine = quarantine
        self._journal = journal
        self._vip_first = vip_first
        self._starting: dict[str, Callable[[], None]] = {}  # each ends a start; see `abandon`
        self._stopped = False  # hooks that end later have no consequences

    def stop(self) -> None:
        """Stop acting on hook failures; running hooks are allowed to finish."""
        self._stopped = True
        self.hook_log.idle()

    def starts_units(self, datum: str) -> bool:
        """Return whether a running `alive` waits for systemd, and can be abandoned."""
        return datum in self._starting

    def abandon(self, datum: str) -> None:
        """Stop waiting for the units of a data point that must be released.

        Their start may never end, and the VIPs must not come up then. systemd replaces the start
        job by the stop job.
        """
        self._starting.pop(datum)()

    @property
    def provided(self) -> bool:
        """True if a built-in provider implements the hooks, so that `provide` can be used."""
        return self._provider is not None and not self._resource_table.system.runs_programs

    def has_expired(self, datum: str) -> bool:
        """Return whether the provider is about to report a held data point as lost."""
        name = self._resource_table.system.name
        return self._provider is not None and self._provider.has_expired(name, datum)

    async def provide(self, jobs: Sequence[Job]) -> FinishedBatch:
        """Run a batch of `alive` and `down` jobs, none of them outdated or previously failed."""
        assert self._provider is not None
        began = self._clock.seconds()
        calls = []
        progress = [holding.claim.progress for _, _, holding in jobs]
        for event, datum, holding in jobs:
            if event == "alive":
                calls.append(self._begin(datum, holding))
            else:
                calls.append(self._resource_table.down(datum, holding))
            holding.hook.start(event, began)
        running = maybeDeferred(self._provider.run_all, calls)
        results = await running.addErrback(lambda failure: [_failed(failure)] * len(calls))
        seconds = self._clock.seconds() - began
        outstanding = self._hook_queue.outstanding

        def record() -> list[AttemptResult]:
            outcomes = []
            for call, job, before, result in zip(calls, jobs, progress, results, strict=True):
                event, _, holding = job
                error = self._note(call, holding, result, seconds, outstanding)
                if event == "alive":
                    outcomes.append(self._after_alive(call, holding, error, before))
                else:
                    outcomes.append(self._after_down(holding, error))
            return outcomes

        succeeded = set(map(type, results)) == {HookResult}
        acquired = succeeded and {holding.phase for _, _, holding in jobs} == {Phase.TAKING}
        return FinishedBatch(record, can_wait=acquired and not self._stopped)

    async def alive(self, datum: str, holding: Holding) -> AttemptResult:
        """Run `alive`."""
        before = holding.claim.progress
        was_started = holding.claim.started
        call = self._begin(datum, holding)
        was_paused = self._resource_table.paused
        try:
            error = await self._run(call, holding, was_started=was_started)
        except CancelledError as interruption:
            holding.alive_abandoned()
            if isinstance(interruption, VipsLost):
                self._resource_table.claim(datum, holding, Phase.UNSURE)
            return AttemptResult.UNDECIDED
        # The operator may have interrupted a repair that was running when the pause began.
        pause_began = self._resource_table.paused and not was_paused
        excused = pause_began and holding.phase is Phase.HELD
        return self._after_alive(call, holding, error, before, excused=excused)

    def _begin(self, datum: str, holding: Holding) -> HookCall:
        """Prepare an `alive` call, and register the matching `down` call with the permit."""
        self._resource_table.begin_alive(datum, holding)
        call = self._resource_table.alive(datum)
        if isinstance(self._permit, UnrestrictedPermit) and len(call.members) == 1:
            return call  # without a lease or a rollback, nothing needs the `down` call
        down = self._resource_table.down(datum, holding)
        self._permit.begin(datum, down)
        if holding.phase is Phase.TAKING and len(call.members) > 1:
            # Roll back only a first acquisition: a held group stays up if a re-announcement fails
            # for one member.
            call = call._replace(undo=down.hook)
        return call

    def _after_alive(
        self,
        call: HookCall,
        holding: Holding,
        error: HookFailed | None,
        before: Progress,
        excused: bool = False,
    ) -> AttemptResult:
        """Classify the result of `alive`, and tell the quarantine of too many failures.

        :param before: the progress of the claim before the hook.
        :param excused: whether this failure must not begin a quarantine.
        """
        if error is None:
            return AttemptResult.HELD
        if self._stopped:
            return AttemptResult.UNDECIDED
        holding.alive_failed(before, killed=error.killed, clean=error.clean)
        if error.after_service:
            holding.service.forget_repair()  # it has started, and only its VIPs have failed
        if self._is_obsolete(call):
            holding.hook.reset_backoff()
            return AttemptResult.UNDECIDED
        tried_enough = holding.hook.failure_count >= self._quarantine.attempts and not excused
        # A hook that was withheld, or killed because its lease expired, is not at fault.
        if tried_enough and not (error.refused or self._permit.lapsed(call.datum)):
            self._quarantine.gave_up(call.datum, f"alive: {error.details}")
        return AttemptResult.FAILED

    def _is_obsolete(self, call: HookCall) -> bool:
        """Return whether a change since an `alive` began may have removed a cause of failure."""
        table = self._resource_table
        if call.datum not in table.system.points:
            return True
        current = table.alive(call.datum)
        if current.timeout > call.timeout:
            return True
        # A shorter timeout cures nothing, and only `_begin` sets `undo`, so neither counts.
        return current != call._replace(timeout=current.timeout, undo=None)

    async def down(self, datum: str, holding: Holding) -> AttemptResult:
        """Run `down`."""
        call = self._resource_table.down(datum, holding)
        error = await self._run(call, holding)
        outcome = self._after_down(holding, error)
        # A resource for which `alive` has never worked may be absent although `down` fails.
        never_live = (
            outcome is AttemptResult.FAILED and holding.phase is not None and holding.evidence.fresh
        )
        if not never_live or error is None or not self._suggests_absent(error):
            return outcome
        if is_own(call.hook):
            return outcome  # a built-in hook fails only if the resource is present
        if call.hook.service:
            return outcome  # a service that failed to start may have left a part, such as a mount
        return await self._resolve_never_live(datum, holding)

    def _after_down(self, holding: Holding, error: HookFailed | None) -> AttemptResult:
        """Classify the result of `down`; a failed release under a claim is to be retried."""
        if error is None:
            return AttemptResult.GONE
        if self._stopped:
            return AttemptResult.UNDECIDED
        if holding.phase is not None or holding.superseded:
            return AttemptResult.FAILED  # the resource may be active, so this is never given up
        if holding.cleaning and holding.hook.failure_count < CLEANING_ATTEMPTS:
            return AttemptResult.FAILED
        return AttemptResult.GONE  # nothing claims it, so the failing cleanup is given up

    async def _run(
        self, call: HookCall, holding: Holding, *, was_started: bool = True
    ) -> HookFailed | None:
        """Run a hook; return its failure, or None on success.

        :param was_started: `ClaimState.started` before the hook.
        """
        began = self._clock.seconds()
        holding.hook.start(call.event, began)
        if call.event == "down":
            runner = self._vip_first or self._runner
            ended = await release(runner, call, self._resource_table.replacements)
            if isinstance(ended, HookResult):
                self._time_release(holding, ended.duration)
        elif (needed := _needed(call, holding)) is None:
            ended = HookResult(duration=0.0)
        elif self._vip_first is not None and self._vip_first.applies(needed):
            ended = await self._vip_first.start(needed, holding, self._start, may_run=was_started)
        else:
            ended = await self._start(needed)
        seconds = self._clock.seconds() - began
        return self._note(call, holding, ended, seconds, self._hook_queue.outstanding)

    def release_forced(self, holding: Holding) -> None:
        """Record how long a release had lasted when an operator gave up on it."""
        hook = holding.hook
        last_attempt = self._clock.seconds() - hook.began if hook.activity is Activity.DOWN else 0.0
        self._time_release(holding, last_attempt)

    def _time_release(self, holding: Holding, last_attempt: float) -> None:
        """Record the length of a release that ends now, including its failed attempts."""
        seconds = last_attempt
        failures = holding.hook.failures
        if failures is not None and failures.consecutive:
            seconds = self._clock.seconds() - failures.since
        note_release(self._journal, self._resource_table.system, holding, seconds)

    async def _start(self, call: HookCall) -> HookResult | HookFailed:
        """Run an `alive`; if it waits for systemd, `abandon` can end it.

        :raises CancelledError: it has failed after it was abandoned.
        """
        starting = attempt(self._runner, call)
        if not call.hook.units:
            return await starting
        kill = partial(self._permit.kill, call.datum)
        # The guard runs the hooks of an exclusive system, so only it can end one.
        guarded = self._resource_table.system.exclusive
        self._starting[call.datum] = kill if guarded else starting.cancel
        result = await starting
        abandoned = self._starting.pop(call.datum, None) is None  # `abandon` removes the entry
        if abandoned and isinstance(result, HookFailed):
            raise CancelledError()
        return result

    def _note(
        self,
        call: HookCall,
        holding: Holding,
        ended: HookResult | HookFailed,
        seconds: float,
        due: int,
    ) -> HookFailed | None:
        """Record a hook's result; return its failure, or None on success.

        :param due: the number of hooks that were running or queued when it ended.
        """
        succeeded = isinstance(ended, HookResult)
        self.durations[call.event, succeeded].add(seconds)
        if isinstance(ended, HookResult):
            # It was live already (held, or kept from a previous run), or was never acquired here.
            redundant = (
                holding.phase is Phase.HELD or holding.claim.kept or not holding.evidence.recorded
            )
            self.durations.succeeded(call, ended.duration, redundant=redundant)
            holding.hook_succeeded()
            self.hook_log.done(call.event, call.datum, ended.duration, due)
            return None
        holding.hook.failed(f"{call.event}: {ended.details}", seconds)
        blameless = call.hook.program.provided or ended.refused or self._permit.lapsed(call.datum)
        if call.event == "alive" and not blameless:
            self.durations.failed[call.hook][call.datum] = call.members
        times = holding.hook.failure_count
        listed = self.hook_log.failed(call.event, call.datum, times, ended.details, due)
        if listed and times == 1:  # retries would only repeat the event
            text = f"{call.system}: {call.event} {call.datum} failed: {ended.details}"
            about = EventDetails(call.system, (call.datum,), reason=call.event)
            self._journal.note_event("failed", text, about)
        return ended

    def _suggests_absent(self, error: HookFailed) -> bool:
        """Return whether a hook's failure suggests that a never-live resource is absent.

        A killed hook is no evidence, and no failure is sufficient in an exclusive system.
        """
        return not error.killed and not self._resource_table.system.exclusive

    async def _resolve_never_live(self, datum: str, holding: Holding) -> AttemptResult:
        """Decide whether to drop the claim on a resource for which `alive` and `down` both fail.

        Keeping the claim would block every other node. The `verify` hook decides if there is one;
        otherwise the claim is dropped after `NEVER_LIVE_FAILURES` failures.
        """
        if "verify" in self._resource_table.hooks:
            holding.hook.start_absence_check(self._clock.seconds())
            ended = await attempt(self._runner, self._resource_table.verify(datum))
            holding.hook.end()
            if self._stopped:
                return AttemptResult.UNDECIDED
            holding.evidence.absence_checked(present=isinstance(ended, HookResult))
            absent = isinstance(ended, HookFailed) and self._suggests_absent(ended)
        else:
            absent = holding.hook.failure_count >= NEVER_LIVE_FAILURES
        if not absent:
            return AttemptResult.FAILED
        name = self._resource_table.system.name
        text = (
            f"{name}: {datum} was never active on this node, so other nodes may acquire it although"
            f" its down hook fails ({holding.hook.error})"
        )
        _log.warn("{text}", text=text)
        self._journal.note_event("never-live", text, EventDetails(name, (datum,)))
        return AttemptResult.GONE
