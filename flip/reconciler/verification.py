"""Is it really here? Looks after what is held, now and then, and at start.

What a node holds can go away without its doing: an interface is taken down, somebody
deletes an address, a job dies. A hook that looks finds that; `alive` then runs again.
"""

from __future__ import annotations

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.errors import HookFailed
from flip.journal.journal import EventDetails, Journal
from flip.log import LISTED, Logger
from flip.membership.repeat import repeating
from flip.programs.call import HookResult
from flip.programs.runner import Provider, Runner
from flip.reconciler.attempts import AttemptResult, attempt
from flip.reconciler.hook_queue import HookPriority, HookQueue, PassScheduler, UniqueQueue, patience
from flip.reconciler.quarantine import Quarantine
from flip.reconciler.resource_table import Holding, ResourceTable
from flip.wire.claims import Phase

CHECK = "check"  # the event; what a holding says that it runs meanwhile
CONCURRENCY = 2  # looks of one system at once, beside its other hooks
PROVIDED = 50  # the same where they are no processes: each costs less than a turn of the keeper

_log = Logger()


class Verification:
    """Looks after the data points of one system, if it has a hook that can: "verify".

    A look never stands in the way: when something has to be done about its data point it
    is ended at once, and what it says is never a reason to let go.

    :param runner: runs it, in exclusive systems too: the guard is for what lets go in time.
    """

    def __init__(
        self,
        resource_table: ResourceTable,
        clock: IReactorTime,
        turn: PassScheduler,
        due: UniqueQueue,
        runner: Runner,
        quarantine: Quarantine,
        journal: Journal,
    ) -> None:
        self._resource_table = resource_table
        self._turn = turn
        self._due = due
        self._runner = runner
        self._quarantine = quarantine
        self._journal = journal
        self._looks: dict[str, Deferred[HookResult | HookFailed]] = {}  # but for what is ended
        self._in_round = False
        self._gone = 0
        self._hook_queue = HookQueue(clock, turn, self._at_once(), patience(resource_table.system))
        self._loop = repeating(
            clock, self._look_at_all, f"looking after {resource_table.system.name}"
        )

    def start(self) -> None:
        """Look every `check_interval`, if there is anything to look with."""
        if "verify" in self._resource_table.hooks:
            self._loop.start(self._resource_table.system.check_interval, now=False)

    def switch(self) -> None:
        """Go by another configuration, as the book does."""
        self._hook_queue.switch(self._at_once(), patience(self._resource_table.system))
        interval = (
            self._resource_table.system.check_interval
            if "verify" in self._resource_table.hooks
            else None
        )
        if self._loop.running and self._loop.interval != interval:
            self._loop.stop()
        if not self._loop.running:
            self.start()

    def _at_once(self) -> int:
        return CONCURRENCY if self._resource_table.system.provider is None else PROVIDED

    def stop(self) -> None:
        """Look no more; what runs is ended."""
        if self._loop.running:
            self._loop.stop()
        self._hook_queue.clear()
        for datum in list(self._looks):
            self.end(datum)

    def end(self, datum: str) -> None:
        """Something else has to be done about a data point: if it is looked at, not any more."""
        look = self._looks.pop(datum, None)
        if look is not None:
            look.cancel()

    def may_be_kept(self, holding: Holding) -> bool:
        """Whether a look can tell that `alive` need not be run for what an earlier life left.

        What flip provides itself it also has to look after from now on.
        """
        hook = self._resource_table.hooks.get("verify")
        return holding.kept and not (
            hook is None or hook.provided or self._resource_table.system.exclusive
        )

    async def keep(self, datum: str, holding: Holding) -> AttemptResult:
        """Look whether what an earlier life left is here."""
        holding.kept = False
        if not await self._look(datum, holding):
            return AttemptResult.UNDECIDED
        name = self._resource_table.system.name
        _log.info("{system}: {datum} is here already", system=name, datum=datum)
        return AttemptResult.HELD

    def _look_at_all(self) -> None:
        if self._in_round:
            return  # the last one has not ended
        self._in_round = True
        held = [
            datum for datum, phase in self._resource_table.claims().items() if phase is Phase.HELD
        ]
        if self._resource_table.hooks["verify"].provided and isinstance(self._runner, Provider):
            held = self._runner.doubtful(self._resource_table.system.name, held)
        for datum in held:
            self._hook_queue.add(datum, HookPriority.CLEANING)
        self._turn.ask()

    def go_on(self) -> None:
        """Begin the looks that may begin now."""
        if not self._in_round:
            return
        for datum in self._hook_queue.ready():
            holding = self._resource_table.holdings.get(datum)
            if holding is None or holding.phase is not Phase.HELD:
                continue
            if holding.running is None and not holding.again and holding.retry is None:
                # Else `alive` runs anyway.
                self._hook_queue.begun(Deferred.fromCoroutine(self._check(datum, holding)))
        if not self._hook_queue.outstanding:
            self._in_round = False
            self._tell_of_many()

    async def _check(self, datum: str, holding: Holding) -> None:
        """Look whether what is held is here."""
        if await self._look(datum, holding) is False:
            holding.again = True
            self._quarantine.lost(datum)

    async def _look(self, datum: str, holding: Holding) -> bool | None:
        """Whether it is here; None: that was not found out."""
        holding.running = CHECK
        look = self._looks[datum] = attempt(self._runner, self._resource_table.look(datum))
        result = await look
        holding.running = None
        self._due.mark((datum,))
        cut_short = self._looks.pop(datum, None) is None
        if isinstance(result, HookResult):
            return True
        if cut_short:
            return None
        self._tell(datum, result.details)
        return False

    def _tell(self, datum: str, reason: str) -> None:
        self._gone += 1
        text = f"{self._resource_table.system.name}: {datum} is not here, so alive runs again ({reason})"
        if self._gone <= LISTED:
            _log.warn("{text}", text=text)
            self._journal.note_event(
                "drift", text, EventDetails(self._resource_table.system.name, (datum,))
            )

    def _tell_of_many(self) -> None:
        gone, self._gone = self._gone, 0
        if gone > LISTED:
            name = self._resource_table.system.name
            text = f"{name}: {gone} data points were not here, so alive runs again"
            _log.warn("{text}", text=text)
            self._journal.note_event("drift", text, EventDetails(name))
