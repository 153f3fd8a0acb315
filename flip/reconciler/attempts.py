"""Runs the hooks of one system, and says what came of each."""

from __future__ import annotations

import enum
from collections import defaultdict
from collections.abc import Sequence

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.durations import Durations
from flip.errors import HookFailed
from flip.exclusive.permit import Permit
from flip.journal.journal import EventDetails, Journal
from flip.log import Logger
from flip.programs.call import HookCall, HookResult
from flip.programs.hooks import is_own
from flip.programs.runner import Provider, Runner
from flip.reconciler.hook_log import HookLog
from flip.reconciler.hook_queue import HookQueue
from flip.reconciler.quarantine import Quarantine
from flip.reconciler.resource_table import Holding, ResourceTable
from flip.wire.claims import Phase

VAIN = 5  # failures of `down`, in 7.5 s, after which nothing can be here that never was
CLEANING_ATTEMPTS = 3  # of what was never claimed; a claim is never dropped by giving up

Job = tuple[str, str, Holding]  # an event, and a data point to run its hook for

_log = Logger()


def attempt(runner: Runner, call: HookCall) -> Deferred[HookResult | HookFailed]:
    """Run a hook; that it fails is a result, too.

    Anything but `HookFailed` is a bug, goes to the log as one, and nobody knows how far it came.
    """
    return maybeDeferred(runner.run, call).addErrback(_failed)


def _failed(failure: Failure) -> HookFailed:
    if isinstance(failure.value, HookFailed):
        return failure.value
    if not failure.check(CancelledError):  # whoever cancelled it knows
        _log.failure("a hook could not be run", failure)
    return HookFailed(failure.getErrorMessage())


class AttemptResult(enum.Enum):
    """What came of a hook."""

    HELD = "held"
    GONE = "gone"  # by all that is known: it is claimed no more
    FAILED = "failed"  # it is tried again after a pause
    UNDECIDED = "undecided"


class Attempts:
    """The attempts to make the data points of one system live, and to end them.

    :param runner: runs the hooks.
    :param hook_queue: where they waited.
    :ivar durations: of the hooks, by event, and by whether they ended well.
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
    ) -> None:
        self.hook_log = HookLog(resource_table.system.name, clock)
        self.durations: defaultdict[tuple[str, bool], Durations] = defaultdict(Durations)
        self._resource_table = resource_table
        self._clock = clock
        self._runner = runner
        self._provider = runner if isinstance(runner, Provider) else None
        self._permit = permit
        self._hook_queue = hook_queue
        self._quarantine = quarantine
        self._journal = journal
        self._stopped = False

    def stop(self) -> None:
        """Draw no conclusions from failures any more; hooks that run are left to end."""
        self._stopped = True
        self.hook_log.idle()

    @property
    def provided(self) -> bool:
        """Whether the system's present hooks can be run `together`."""
        return self._provider is not None and self._resource_table.hooks["down"].provided

    async def together(self, jobs: Sequence[Job]) -> list[AttemptResult]:
        """`alive` and `down` for many, of which none is outdated or has failed before."""
        assert self._provider is not None
        began, calls = self._clock.seconds(), []
        untouched = [(holding.started, holding.begun) for _, _, holding in jobs]
        for event, datum, holding in jobs:
            calls.append(
                (self._begin if event == "alive" else self._resource_table.down)(datum, holding)
            )
            holding.running, holding.overtaken = event, False
        running = maybeDeferred(self._provider.run_all, calls)
        results = await running.addErrback(lambda failure: [_failed(failure)] * len(calls))
        seconds, ends = self._clock.seconds() - began, []
        for call, job, before, result in zip(calls, jobs, untouched, results, strict=True):
            event, datum, holding = job
            error = self._note(call, holding, result, seconds)
            if event == "alive":
                ends.append(self._after_alive(datum, holding, error, before))
            else:
                ends.append(self._after_down(holding, error))
        return ends

    async def alive(self, datum: str, holding: Holding) -> AttemptResult:
        """Run `alive`."""
        untouched = holding.started, holding.begun
        error = await self._run(self._begin(datum, holding), holding)
        return self._after_alive(datum, holding, error, untouched)

    def _begin(self, datum: str, holding: Holding) -> HookCall:
        """`alive` is next; what undoes it is told to whoever watches over the right to it."""
        holding.started, holding.begun, holding.again = True, True, False
        holding.cleaning = False
        call, down = self._resource_table.alive(datum), self._resource_table.down(datum, holding)
        self._permit.begin(datum, down)
        if holding.phase is Phase.TAKING and len(call.members) > 1:
            # What is held stays, when to run `alive` once more fails for one member of a group.
            call = call._replace(undo=down.hook)
        return call

    def _after_alive(
        self, datum: str, holding: Holding, error: HookFailed | None, untouched: tuple[bool, bool]
    ) -> AttemptResult:
        if error is None:
            return AttemptResult.HELD
        if self._stopped:
            return AttemptResult.UNDECIDED
        if error.killed:
            holding.fresh = False  # it may have come as far as that
        elif error.clean and holding.phase is Phase.TAKING:
            holding.started, holding.begun = untouched
        holding.again = holding.again or holding.phase is Phase.HELD
        tried_enough = holding.failures >= self._quarantine.attempts
        # What lapsed was killed, and this node may be as good as any other.
        if tried_enough and not self._permit.lapsed(datum):
            self._quarantine.gave_up(datum, f"alive: {error.details}")
        return AttemptResult.FAILED

    async def down(self, datum: str, holding: Holding) -> AttemptResult:
        """Run `down`."""
        call = self._resource_table.down(datum, holding)
        error = await self._run(call, holding)
        end = self._after_down(holding, error)
        never_live = end is AttemptResult.FAILED and holding.phase is not None and holding.fresh
        # One of flip's own fails only for what is there.
        if never_live and error is not None and self._is_vain(error) and not is_own(call.hook):
            return await self._doubt(datum, holding)
        return end

    def _after_down(self, holding: Holding, error: HookFailed | None) -> AttemptResult:
        if error is None:
            return AttemptResult.GONE
        if self._stopped:
            return AttemptResult.UNDECIDED
        if holding.phase is None:
            cleans = holding.cleaning and holding.failures < CLEANING_ATTEMPTS
            return AttemptResult.FAILED if cleans else AttemptResult.GONE
        return AttemptResult.FAILED

    async def _run(self, call: HookCall, holding: Holding) -> HookFailed | None:
        """Run a hook; returns why it failed."""
        holding.running, holding.overtaken, began = call.event, False, self._clock.seconds()
        ended = await attempt(self._runner, call)
        return self._note(call, holding, ended, self._clock.seconds() - began)

    def _note(
        self, call: HookCall, holding: Holding, ended: HookResult | HookFailed, seconds: float
    ) -> HookFailed | None:
        """Write down how a hook ended; returns why it failed."""
        holding.running = None
        well = isinstance(ended, HookResult)
        self.durations[call.event, well].add(seconds)
        due = self._hook_queue.outstanding
        if isinstance(ended, HookResult):
            holding.failures, holding.error = 0, None
            self.hook_log.done(call.event, call.datum, ended.duration, due)
            return None
        holding.failures += 1
        holding.error = f"{call.event}: {ended.details}"
        listed = self.hook_log.failed(call.event, call.datum, holding.failures, ended.details, due)
        if listed and holding.failures == 1:  # the next attempts say nothing new
            text = f"{call.system}: {call.event} {call.datum} failed: {ended.details}"
            about = EventDetails(call.system, (call.datum,), reason=call.event)
            self._journal.note_event("failed", text, about)
        return ended

    def _is_vain(self, error: HookFailed) -> bool:
        """Whether `down` itself says that it cannot do anything about what was never live.

        Of an exclusive data point that is not enough.
        """
        return not error.killed and not self._resource_table.system.exclusive

    async def _doubt(self, datum: str, holding: Holding) -> AttemptResult:
        """Do not keep others from what neither `alive` nor `down` can do anything about here.

        Where a hook can look its word counts, else that of many failures.
        """
        if "verify" in self._resource_table.hooks:
            holding.running = "check"
            ended = await attempt(self._runner, self._resource_table.look(datum))
            holding.running = None
            if self._stopped:
                return AttemptResult.UNDECIDED
            holding.fresh = isinstance(ended, HookFailed)
            vain = isinstance(ended, HookFailed) and self._is_vain(ended)
        else:
            vain = holding.failures >= VAIN
        if not vain:
            return AttemptResult.FAILED
        text = (
            f"{self._resource_table.system.name}: {datum} was never live here, so others may take it although"
            f" its down hook fails ({holding.error})"
        )
        _log.warn("{text}", text=text)
        self._journal.note_event(
            "never-live", text, EventDetails(self._resource_table.system.name, (datum,))
        )
        return AttemptResult.GONE
