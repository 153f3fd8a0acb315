"""The parts of one system in `flip.holdings`, whose caller supplied the placement and the passes.

That release had no quarantine and no check for concurrent claims, so these classes have neither.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import cast

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.adapters.holdings import Immediate, collaborator
from flip.allocation.candidates import Candidates
from flip.config import System
from flip.exclusive.permit import Permit
from flip.journal.journal import Held, Journal
from flip.log import Logger
from flip.programs.call import Hook, pause
from flip.programs.runner import Runner
from flip.reconciler.candidacy.quarantine import Quarantine
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.hook_queue import HookQueue, PassScheduler
from flip.reconciler.local.resource_table import Holding, ResourceTable
from flip.reconciler.per_system.attempts import AttemptResult, Attempts, HookLog
from flip.reconciler.per_system.system import SystemReconciler
from flip.reconciler.per_system.verification import Verification
from flip.wire.claims import Phase

_log = Logger()


class _Table(ResourceTable):
    """A `ResourceTable` that commits each deletion itself, because no pass does."""

    def forget(self, datum: str) -> None:
        with self._journal.batch():
            super().forget(datum)

    def equip(self, me: str, event: str, hook: Hook | None) -> None:
        """Supply the node ID and a hook, which a `Book` is not given."""
        self._me = me
        others = {name: kept for name, kept in self.hooks.items() if name != event}
        self.hooks = others if hook is None else others | {event: hook}


class Book:
    """The holdings of one system; see `ResourceTable`.

    :param down: the hook that releases a data point.
    """

    def __init__(self, system: System, down: Hook, journal: Journal) -> None:
        # Until `ReleasedAttempts` supplies `alive`, the table only asks whether its program exists.
        self.table = _Table("", system, {"alive": down, "down": down}, journal)
        self.holdings = self.table.holdings
        self.journal = journal

    def claims(self) -> dict[str, Phase]:
        """Return this node's claims."""
        return dict(self.table.claims())

    def remember(self, recorded: Iterable[Held], *, complete: bool) -> None:
        """Claim as unsure the resources that a previous run may have left."""
        self.table.remember(recorded, complete=complete)

    def claim(self, datum: str, holding: Holding, phase: Phase) -> None:
        """Create a claim or change its phase."""
        self.table.claim(datum, holding, phase)

    def hold(self, datum: str) -> None:
        """Mark a data point as held."""
        self.table.hold(datum)

    def drop(self, datum: str) -> None:
        """Remove a released or withdrawn data point."""
        self.table.drop(datum)

    def forget(self, datum: str) -> None:
        """Drop the claim on a data point."""
        self.table.forget(datum)

    def present(self, datum: str) -> tuple[tuple[str, ...], str]:
        """Return a data point's members, and its hook config as JSON."""
        return self.table.present(datum)

    def down(self, datum: str, holding: Holding) -> tuple[Hook, tuple[str, ...], str]:
        """Return the hook that releases a data point, with its members and config."""
        call = self.table.down(datum, holding)
        return call.hook, call.members, call.config


def _quarantine(system: System, given_up: dict[str, str], yields: Callable[[], bool]) -> Quarantine:
    """Return a quarantine that leaves the consequences of repeated failures to `yields`."""

    def gave_up(datum: str, error: str) -> None:
        if yields():
            given_up[datum] = error

    return cast(
        Quarantine,
        collaborator(
            attempts=system.alive_attempts,
            given_up=given_up,
            gave_up=gave_up,
            reset=given_up.clear,
            lost=lambda datum, failing_for=0.0: None,
            repaired=lambda datum: None,
            stop=lambda: None,
        ),
    )


class _Outstanding:
    """The size of the caller's hook queue."""

    def __init__(self, count: Callable[[], int]) -> None:
        self._count = count

    @property
    def outstanding(self) -> int:
        return self._count()


class ReleasedAttempts:
    """Runs `alive` and `down`, and applies their results to a `Book`.

    :param outstanding: returns the number of running and queued hooks.
    :param mark: called with each data point that needs a new decision.
    :param drop: called with each data point that was released.
    :param gave_up: called when `alive` has failed too often; returns whether peers take over.
    :ivar given_up: the data points that this node gave up on, each with its error.
    """

    def __init__(
        self,
        me: str,
        system: System,
        alive: Hook,
        clock: IReactorTime,
        book: Book,
        runner: Runner,
        permit: Permit,
        tally: HookLog,
        *,
        outstanding: Callable[[], int],
        mark: Callable[[str], None],
        drop: Callable[[str, Holding], None],
        gave_up: Callable[[], bool],
    ) -> None:
        self.given_up: dict[str, str] = {}
        self._clock = clock
        self._book = book
        self._mark = mark
        self._drop = drop
        book.table.equip(me, "alive", alive)
        queue = cast(HookQueue, _Outstanding(outstanding))
        quarantine = _quarantine(system, self.given_up, gave_up)
        self._attempts = Attempts(
            book.table, clock, runner, permit, queue, quarantine, book.journal
        )
        self._attempts.hook_log = tally

    def stop(self) -> None:
        """Schedule no more retries; running hooks are allowed to finish."""
        self._attempts.stop()

    def alive(self, datum: str, holding: Holding) -> Deferred[None]:
        """Run `alive`."""
        running = Deferred.fromCoroutine(self._attempts.alive(datum, holding))
        return running.addCallback(self._ended, datum, holding).addErrback(_log_failure)

    def down(self, datum: str, holding: Holding) -> Deferred[None]:
        """Run `down`."""
        running = Deferred.fromCoroutine(self._attempts.down(datum, holding))
        return running.addCallback(self._ended, datum, holding).addErrback(_log_failure)

    def keep(self, datum: str, holding: Holding) -> None:
        """Hold a data point that was being acquired, because it is active on this node."""
        if holding.phase is Phase.TAKING:
            self._book.hold(datum)
            self.given_up.pop(datum, None)

    def _ended(self, end: AttemptResult, datum: str, holding: Holding) -> None:
        if end is AttemptResult.HELD:
            self.keep(datum, holding)
        elif end is AttemptResult.GONE:
            self._drop(datum, holding)
        elif end is AttemptResult.FAILED:
            seconds = pause(holding.failures)
            holding.wait(self._clock.callLater(seconds, self._resume, datum, holding))
        self._mark(datum)

    def _resume(self, datum: str, holding: Holding) -> None:
        holding.waited()
        self._mark(datum)


def _log_failure(failure: Failure) -> None:
    _log.failure("unexpected error handling a hook result", failure)


class ReleasedVerification(Verification):
    """A `Verification` that schedules its own hooks.

    :param mark: called with each data point that needs a new decision.
    :param note: called with the kind and the text of each event.
    """

    def __init__(
        self,
        me: str,
        system: System,
        hook: Hook | None,
        clock: IReactorTime,
        book: Book,
        runner: Runner,
        *,
        mark: Callable[[str], None],
        note: Callable[[str, str], None],
    ) -> None:
        def mark_each(data: Iterable[str]) -> None:
            for datum in data:
                mark(datum)

        book.table.equip(me, "verify", hook)
        super().__init__(
            book.table,
            clock,
            PassScheduler(clock, self.run_hooks),
            collaborator(mark=mark_each),
            runner,
            _quarantine(system, {}, lambda: False),
            collaborator(note_event=lambda kind, text, about: note(kind, text)),
        )

    def stop(self) -> None:
        """Stop verifying, and cancel running verifications."""
        self._scheduler.stop()
        super().stop()

    def keep(self, datum: str, holding: Holding) -> Deferred[bool | None]:  # type: ignore[override]
        """Fire with whether a resource from a previous run is present; None if cancelled."""
        holding.try_keeping()
        return Deferred.fromCoroutine(self._verify(datum, holding))


class SystemKeeper(SystemReconciler):
    """A `SystemReconciler` that is given its placement by `plan`.

    :param acting: returns whether this node may acquire and release resources.
    :param in_touch: returns whether it has quorum.
    :param due: called when `consider` and `run_hooks` have work to do.
    :param dropped: called with the system and each data point whose claim was dropped.
    :param gave_up: called with the system when `alive` has failed too often; returns whether peers
        take over.
    :param looker: runs the `verify` hook, if `runner` does not.
    :ivar released: whether the system releases everything because no node is healthy.
    """

    def __init__(
        self,
        me: str,
        system: System,
        hooks: Mapping[str, Hook],
        clock: IReactorTime,
        outlook: ClusterView,
        journal: Journal,
        runner: Runner,
        permit: Permit,
        *,
        acting: Callable[[], bool],
        in_touch: Callable[[], bool],
        due: Callable[[], None],
        dropped: Callable[[str, str], None],
        gave_up: Callable[[str], bool],
        looker: Runner | None = None,
    ) -> None:
        super().__init__(
            _Table(me, system, hooks, journal),
            clock,
            Immediate(due),
            outlook,
            journal,
            placement=collaborator(
                owners={},
                next_owner=lambda datum: self.owners.get(datum),
                wanted=frozenset(),
                provisional=frozenset(),
                candidates=Candidates(frozenset()),
                stop=lambda: None,
            ),
            quarantine=_quarantine(system, {}, lambda: gave_up(system.name)),
            conflict_check=collaborator(
                is_complete=lambda system, datum: True,
                open=lambda system, datum: True,  # only a permit can be outstanding
                close=lambda system, datum: None,
            ),
            permit=permit,
            runner=runner,
            verify_runner=looker or runner,
        )
        self.released = False
        self._is_acting = acting
        self._in_touch = in_touch
        self._on_dropped = dropped

    def plan(self, owners: Mapping[str, str], wanted: frozenset[str]) -> None:
        """Apply a new placement: the intended owners, and what this node should hold."""
        before = self.owners
        toggled = self.wanted ^ wanted
        self.placement.owners = dict(owners)
        self.placement.wanted = wanted
        data = self.system.data
        self.mark(
            [datum for datum in data if datum in toggled or before.get(datum) != owners.get(datum)]
        )

    def consider(self) -> None:
        """Decide on the next batch of marked data points."""
        self._refresh()
        super().consider()

    def run_hooks(self) -> None:
        """Start the queued hooks that may run now."""
        self._refresh()
        super().run_hooks()

    def forsake(self, datum: str) -> None:
        """Drop the claim on a data point that is being released, although `down` fails."""
        self.force_release(datum)
        self._report_dropped()

    def _refresh(self) -> None:
        self.gates.acting = self._is_acting()
        self.gates.has_quorum = self._in_touch()
        self.gates.releases = self.released

    def _drop(self, datum: str, holding: Holding) -> None:
        super()._drop(datum, holding)
        self._report_dropped()

    def _report_dropped(self) -> None:
        while self.dropped:
            self._on_dropped(self.system.name, self.dropped.pop(0))
