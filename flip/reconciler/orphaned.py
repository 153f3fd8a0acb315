"""What the journal names and this node's configuration does not, or in another way.

Nobody here knows the hooks of what is gone from the configuration any more, so the journal's
are used; until `down` has ended well it stays claimed, by name, because members that still run
the older configuration may want it (R4, R7).

A text may also have been a data point of its own and be a member of a group now, or the other
way round, or belong to another system with the same hooks. What the journal names is let go of
with the members of its time; until then nothing that has one of those members may be taken, or
that `down` would take it away again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby, islice

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.config import System
from flip.journal.journal import Held, Journal
from flip.log import LISTED, Logger
from flip.programs.call import Hook, HookCall, HookResult, pause
from flip.programs.runner import Runner
from flip.reconciler.attempts import attempt
from flip.reconciler.hook_queue import SHARE, PassScheduler
from flip.reconciler.system import SystemReconciler
from flip.wire.claims import Phase

TIMEOUT = 10.0  # seconds; the configuration that said otherwise is gone
Point = tuple[str, str]  # system, datum

_log = Logger()


class OrphanedResources:
    """Runs the recorded `down` hooks, until each has ended well.

    :ivar errors: why the last try failed, for what it failed for.
    """

    def __init__(
        self,
        me: str,
        clock: IReactorTime,
        turn: PassScheduler,
        journal: Journal,
        runner: Runner,
    ) -> None:
        self.errors: dict[Point, str] = {}
        self._me = me
        self._clock = clock
        self._journal = journal
        self._runner = runner
        self._turn = turn
        self._left: dict[Point, Held] = {}
        self._rounds = 0
        self._running = self._stopped = False
        self._retry: IDelayedCall | None = None

    def __contains__(self, point: Point) -> bool:
        return point in self._left

    def remember(self, recorded: Iterable[Held]) -> None:
        """What the journal names."""
        self._left = {(held.system, held.datum): held for held in recorded}
        for held in list(self._left.values())[:LISTED]:
            _log.warn(
                "{system}: {datum} is left from an older configuration and will be released",
                system=held.system,
                datum=held.datum,
            )
        if len(self._left) > LISTED:
            _log.warn(
                "{count} data points in all are left from an older configuration",
                count=len(self._left),
            )

    @property
    def busy(self) -> bool:
        """Whether a hook runs, or waits for another try."""
        return self._running or self._retry is not None

    def left(self) -> Iterable[Held]:
        """All of it."""
        return self._left.values()

    def claims(self) -> dict[str, dict[str, Phase]]:
        """All that is left, as claims."""
        claims: dict[str, dict[str, Phase]] = {}
        for system, datum in self._left:
            claims.setdefault(system, {})[datum] = Phase.UNSURE
        return claims

    def act(self) -> None:
        """This node may let go of things now."""
        if self._left and not self._running and self._retry is None and not self._stopped:
            Deferred.fromCoroutine(self._release_all()).addErrback(
                lambda failure: _log.failure("cannot release leftovers", failure)
            )

    def retry(self) -> None:
        """Do not wait for the next round."""
        self._rounds = 0
        if self._retry is not None:
            self._retry.cancel()
            self._try_again()

    def forsake(self, point: Point) -> None:
        """Drop the claim although `down` has not ended well; an operator says so."""
        del self._left[point]
        self.errors.pop(point, None)
        self._journal.forget(*point)
        self._turn.ask()

    def stop(self) -> None:
        """Try no more."""
        self._stopped = True
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None

    async def _release_all(self) -> None:
        """Try all of it once, and what is left then after a pause."""
        self._running = True
        self._rounds += 1
        for step in _steps(list(reversed(self._left.values()))):
            await gatherResults([Deferred.fromCoroutine(self._release(held)) for held in step])
        self._running = False
        if self._left and not self._stopped:
            self._retry = self._clock.callLater(pause(self._rounds), self._try_again)

    async def _release(self, held: Held) -> None:
        point = held.system, held.datum
        if point not in self._left or self._stopped:
            return
        hook = Hook.of_record(held.down)
        call = HookCall(
            hook, "down", held.system, held.datum, held.config, self._me, TIMEOUT, held.members
        )
        ended = await attempt(self._runner, call)
        if point not in self._left:
            return  # forsaken meanwhile
        if isinstance(ended, HookResult):
            self.forsake(point)
            return
        self.errors[point] = ended.details
        if len(self.errors) <= LISTED:
            _log.error(
                "{system}: cannot release {datum}, left from an older configuration: {error}",
                system=held.system,
                datum=held.datum,
                error=ended.details,
            )

    def _try_again(self) -> None:
        self._retry = None
        self.act()


def _steps(left: Iterable[Held]) -> Iterator[list[Held]]:
    """What is let go of at once: programs run one after the other, addresses go by the many."""
    for provided, alike in groupby(left, lambda held: Hook.of_record(held.down).provided):
        while step := list(islice(alike, SHARE if provided else 1)):
            yield step


class Overlap:
    """Which data points of the present configuration wait for which of an earlier one.

    :param systems: the keepers, by system.
    :param hooks: per system, its hooks by event.
    """

    def __init__(
        self,
        systems: Mapping[str, SystemReconciler],
        orphaned: OrphanedResources,
        hooks: Mapping[str, Mapping[str, Hook]],
    ) -> None:
        self._systems = systems
        self._orphaned = orphaned
        self._hooks = hooks
        self._waiting: dict[Point, list[Point]] = {}

    def remember(self, held: Iterable[Held]) -> dict[str, list[Held]]:
        """What the journal names.

        :returns: by system, what the keepers know; the rest is left over.
        """
        known: dict[str, list[Held]] = {name: [] for name in self._systems}
        left = []
        for one in held:
            reconciler = self._systems.get(one.system)
            if reconciler is not None and one.datum in reconciler.points:
                known[one.system].append(one)
            else:
                left.append(one)
        self._orphaned.remember(left)
        self._remember([*left, *(one for recorded in known.values() for one in recorded)])
        return known

    def _remember(self, recorded: Iterable[Held]) -> None:
        owners = {name: _owners(reconciler.system) for name, reconciler in self._systems.items()}
        alike: dict[tuple[str, ...], list[str]] = {}  # by what `down` is, which systems have it
        for name, hooks in self._hooks.items():
            if not hooks["down"].provided:  # flip itself knows what is whose
                alike.setdefault(hooks["down"].recorded, []).append(name)
        for held in recorded:
            for name in dict.fromkeys((held.system, *alike.get(held.down, ()))):
                for member in held.members if name in self._systems else ():
                    point = name, owners[name].get(member, member)
                    former = held.system, held.datum
                    if (point != former or former in self._orphaned) and (
                        point[1] in self._systems[name].points
                    ):
                        self._waiting.setdefault(point, []).append(former)

    def switch(self, hooks: Mapping[str, Mapping[str, Hook]]) -> None:
        """Go by another configuration, as the keepers do: see what waits for what is left."""
        self._hooks = hooks
        self._waiting.clear()
        outdated = (
            holding.outdated
            for reconciler in self._systems.values()
            for holding in reconciler.holdings.values()
        )
        self._remember([*self._orphaned.left(), *(one for one in outdated if one is not None)])

    def concerns(self, system: str) -> bool:
        """Whether any data point of a system may have to wait."""
        return any(name == system for name, _ in self._waiting)

    def obstacle(self, system: str, datum: str) -> str | None:
        """What a data point waits for, in words; None when it need not wait."""
        for former in self._waiting.get((system, datum), ()):
            if self._is_left(former):
                return f"this node has yet to let go of {former[1]} of an earlier configuration"
        return None

    def mark(self) -> None:
        """Have the keepers decide about what need not wait any more."""
        for system, datum in list(self._waiting):
            if self.obstacle(system, datum) is None:
                del self._waiting[system, datum]
                self._systems[system].mark((datum,))

    def _is_left(self, former: Point) -> bool:
        system, datum = former
        reconciler = self._systems.get(system)
        holding = None if reconciler is None else reconciler.holdings.get(datum)
        outdated = holding is not None and holding.outdated is not None
        return outdated or former in self._orphaned


def _owners(system: System) -> dict[str, str]:
    """The data point that each member belongs to, where that goes by another name."""
    return {
        member: point.id
        for point in system.special.values()
        for member in point.members
        if member != point.id
    }
