"""Release of resources that are in the journal but were removed or regrouped since.

The configuration no longer has the hooks of a removed data point, so the hooks recorded in the
journal are used. The data point stays claimed by name until `down` succeeds, because peers that
still run the older configuration may want it (R4, R7).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby, islice

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.abbreviation import LISTED
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.config.values import UNLIMITED
from flip.process.memories import Memory
from flip.process.programs.call import Hook, HookCall, HookResult, pause
from flip.process.programs.runner import Runner
from flip.reconciler.local.hook_queue import SHARE, PassScheduler
from flip.reconciler.local.replacements import Replacements
from flip.reconciler.per_system.attempts import release

TIMEOUT = 10.0  # seconds; the configured timeout was removed with the configuration

_log = Logger()


class OrphansMemory(Memory, frozen=True):
    """The number of failed rounds, when the next is due, and each data point's last error."""

    rounds: int = 0
    due: float | None = None
    errors: tuple[tuple[Point, str], ...] = ()


class OrphanedResources:
    """Runs the recorded `down` hooks of unconfigured data points until each succeeds.

    :ivar errors: the last error of each data point whose release is failing.
    :ivar hook_began: when the running hook started; None while none runs.
    :ivar dropped: the data points whose claims were dropped, until `Overlap` has noted them.
    """

    def __init__(
        self,
        me: str,
        clock: IReactorTime,
        scheduler: PassScheduler,
        journal: Journal,
        runner: Runner,
        replacements: Replacements | None = None,
    ) -> None:
        self.errors: dict[Point, str] = {}
        self.hook_began: float | None = None
        self.dropped: list[Point] = []
        self._me = me
        self._clock = clock
        self._journal = journal
        self._runner = runner
        self._replacements = replacements or Replacements()
        self._scheduler = scheduler
        self._left: dict[Point, Held] = {}  # the records that remain to be released
        self._rounds = 0  # attempts to release them all; the backoff grows with it
        self._running = False
        self._timers = Timers(clock)

    def __contains__(self, point: Point) -> bool:
        return point in self._left

    def remember(self, recorded: Iterable[Held]) -> None:
        """Set the orphaned data points from their journal records."""
        self._left = {(held.system, held.datum): held for held in recorded}
        for held in list(self._left.values())[:LISTED]:
            _log.warn(
                "{system}: {datum} is left from an older configuration and will be released",
                system=held.system,
                datum=held.datum,
            )
        if len(self._left) > LISTED:
            _log.warn(
                "{count} data points in total are left from an older configuration",
                count=len(self._left),
            )

    def memory(self) -> OrphansMemory:
        """Return the current state."""
        due = self._timers.deadline(self.act)
        return OrphansMemory(self._rounds, due, tuple(self.errors.items()))

    def resume(self, memory: OrphansMemory) -> None:
        """Continue the backoff, after `remember`, unless there is something new to release."""
        self.errors = {point: error for point, error in memory.errors if point in self._left}
        if self._left and self.errors.keys() == self._left.keys() and memory.due is not None:
            self._rounds = memory.rounds
            self._timers.by(memory.due, self.act)

    @property
    def busy(self) -> bool:
        """True while a hook is running or waiting for a retry."""
        return self._running or self._timers.pending(self.act)

    def left(self) -> Iterable[Held]:
        """Return the records of the data points that remain to be released."""
        return self._left.values()

    def claims(self) -> dict[str, dict[str, Phase]]:
        """Return an unsure claim for each data point that remains to be released."""
        claims: dict[str, dict[str, Phase]] = {}
        for system, datum in self._left:
            claims.setdefault(system, {})[datum] = Phase.UNSURE
        return claims

    def act(self) -> None:
        """Start releasing, unless a round is already running or scheduled."""
        if self._left and not self.busy and not self._timers.stopped:
            ended = Deferred.fromCoroutine(self._release_all())
            ended.addErrback(
                lambda failure: _log.failure("cannot release orphaned resources", failure)
            )
            ended.addCallback(lambda _: self._end_round())

    def retry(self) -> None:
        """Reset the backoff, and retry immediately."""
        self._rounds = 0
        if self._timers.pending(self.act):
            self._timers.cancel(self.act)
            self.act()

    def drop(self, point: Point) -> None:
        """Drop a claim, either after `down` succeeded or by operator request."""
        del self._left[point]
        self.dropped.append(point)
        self.errors.pop(point, None)
        self._journal.forget(*point)
        self._scheduler.ask()

    def stop(self) -> None:
        """Stop retrying."""
        self._timers.stop()

    async def _release_all(self) -> None:
        """Try to release each data point once."""
        self._running = True
        self._rounds += 1
        for batch in _steps(list(reversed(self._left.values()))):
            self.hook_began = self._clock.seconds()
            await gatherResults([self._try_release(held) for held in batch])

    def _end_round(self) -> None:
        """Schedule a retry for the data points that remain."""
        self._running = False
        self.hook_began = None
        if self._left:
            self._timers.start(pause(self._rounds), self.act)
            self._scheduler.ask()  # a failure ends the waits of `SharedServices`

    def _try_release(self, held: Held) -> Deferred[None]:
        """Run `_release`, and count an unexpected exception as a failure of this data point.

        The round must go on, because a retry would overlap the other hooks of the batch.
        """
        return Deferred.fromCoroutine(self._release(held)).addErrback(self._report_bug, held)

    def _report_bug(self, failure: Failure, held: Held) -> None:
        point = held.system, held.datum
        if point in self._left:
            self.errors[point] = failure.getErrorMessage()
        _log.failure(
            "{system}: unexpected error releasing {datum}, left from an older configuration",
            failure,
            system=held.system,
            datum=held.datum,
        )

    async def _release(self, held: Held) -> None:
        point = held.system, held.datum
        if point not in self._left or self._timers.stopped:
            return
        hook = Hook.of_record(held.down)
        timeout = UNLIMITED if hook.units else TIMEOUT
        call = HookCall(
            hook=hook,
            event="down",
            system=held.system,
            datum=held.datum,
            config=held.config,
            node=self._me,
            timeout=timeout,
            members=held.members,
        )
        result = await release(self._runner, call, self._replacements)
        if point not in self._left:
            return  # force-released in the meantime
        if isinstance(result, HookResult):
            self.drop(point)
            return
        self.errors[point] = result.details
        if len(self.errors) <= LISTED:
            _log.error(
                "{system}: cannot release {datum}, left from an older configuration: {error}",
                system=held.system,
                datum=held.datum,
                error=result.details,
            )


def _steps(records: Iterable[Held]) -> Iterator[list[Held]]:
    """Yield release batches: one data point for an external hook, many for a built-in provider."""
    for provided, alike in groupby(
        records, lambda held: Hook.of_record(held.down).program.provided
    ):
        while batch := list(islice(alike, SHARE if provided else 1)):
            yield batch
