"""Release of resources that are in the journal but were removed or regrouped since.

The configuration no longer has the hooks of a removed data point, so the hooks recorded in the
journal are used. The data point stays claimed by name until `down` succeeds, because peers that
still run the older configuration may want it (R4, R7).

A resource may also have moved into or out of a group, or to a different system with the same hooks.
The recorded data point is released with its recorded members. Until then, no data point that shares
one of those members may be acquired, because that `down` would remove it again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby, islice

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.config import System
from flip.config.resources import resource_of, slots
from flip.journal.journal import Held, Journal
from flip.log import LISTED, Logger
from flip.membership.roster import Claims
from flip.process.memories import Memory, deadline_of
from flip.programs.call import Hook, HookCall, HookResult, pause
from flip.programs.runner import Runner
from flip.reconciler.attempts import attempt
from flip.reconciler.hook_queue import SHARE, PassScheduler
from flip.reconciler.system import SystemReconciler
from flip.wire.claims import Phase

TIMEOUT = 10.0  # seconds; the configured timeout was removed with the configuration
Point = tuple[str, str]  # system, datum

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
        self.hook_began: float | None = None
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
        return OrphansMemory(self._rounds, deadline_of(self._retry), tuple(self.errors.items()))

    def resume(self, memory: OrphansMemory) -> None:
        """Continue the backoff, after `remember`, unless there is something new to release."""
        self.errors = {point: error for point, error in memory.errors if point in self._left}
        if self._left and self.errors.keys() == self._left.keys() and memory.due is not None:
            left = max(0.0, memory.due - self._clock.seconds())
            self._rounds, self._retry = memory.rounds, self._clock.callLater(left, self._try_again)

    @property
    def busy(self) -> bool:
        """True while a hook is running or waiting for a retry."""
        return self._running or self._retry is not None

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
        if self._left and not self._running and self._retry is None and not self._stopped:
            Deferred.fromCoroutine(self._release_all()).addErrback(
                lambda failure: _log.failure("cannot release orphaned resources", failure)
            )

    def retry(self) -> None:
        """Reset the backoff, and retry immediately."""
        self._rounds = 0
        if self._retry is not None:
            self._retry.cancel()
            self._try_again()

    def forsake(self, point: Point) -> None:
        """Drop a claim, either after `down` succeeded or by operator request."""
        del self._left[point]
        self.errors.pop(point, None)
        self._journal.forget(*point)
        self._turn.ask()

    def stop(self) -> None:
        """Stop retrying."""
        self._stopped = True
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None

    async def _release_all(self) -> None:
        """Try to release each data point once, and schedule a retry for those that remain."""
        self._running = True
        self._rounds += 1
        for step in _steps(list(reversed(self._left.values()))):
            self.hook_began = self._clock.seconds()
            await gatherResults([Deferred.fromCoroutine(self._release(held)) for held in step])
        self._running, self.hook_began = False, None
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
            return  # force-released in the meantime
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
    """Yield release batches: one data point for an external hook, many for a built-in provider."""
    for provided, alike in groupby(left, lambda held: Hook.of_record(held.down).provided):
        while step := list(islice(alike, SHARE if provided else 1)):
            yield step


class Overlap:
    """Blocks data points that overlap unreleased ones from an earlier configuration.

    :param systems: the reconcilers, by system.
    :param hooks: the hooks, by system and event.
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
        self._groups: list[Held] = []  # as recorded, possibly under an earlier configuration

    def remember(self, held: Iterable[Held]) -> dict[str, list[Held]]:
        """Register the journal's records; those that are no longer configured become orphans.

        :returns: the records that are still configured, by system.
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

    def _remember(self, recorded: Sequence[Held]) -> None:
        self._groups = [held for held in recorded if held.members != (held.datum,)]
        owners = {name: _owners(reconciler.system) for name, reconciler in self._systems.items()}
        alike: dict[tuple[str, ...], list[str]] = {}  # systems, by their `down` command
        for name, hooks in self._hooks.items():
            if not hooks["down"].provided:  # a built-in provider tracks ownership itself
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
        self._block_successors([held for held in recorded if self._has_departed(held)])

    def _has_departed(self, held: Held) -> bool:
        """Return whether a record's data point is no longer configured with these members."""
        reconciler = self._systems.get(held.system)
        if reconciler is None or held.datum not in reconciler.points:
            return True
        return reconciler.configured(held.datum)[0] != held.members

    def _block_successors(self, departed: Sequence[Held]) -> None:
        """Block the data points of other systems that have their resources, with any hooks."""
        formers: dict[str, list[Held]] = {}
        for held in departed:
            for member in held.members:
                formers.setdefault(resource_of(member), []).append(held)
        for name, reconciler in self._systems.items() if formers else ():
            provided = reconciler.system.provider is not None
            for slot in slots(reconciler.system):
                for held in formers.get(slot.resource, ()):
                    if held.system != name and not (
                        provided and Hook.of_record(held.down).provided
                    ):
                        former = held.system, held.datum
                        self._waiting.setdefault((name, slot.datum), []).append(former)

    def switch(self, hooks: Mapping[str, Mapping[str, Hook]]) -> None:
        """Recompute the overlaps after the reconcilers have applied a new configuration."""
        self._hooks = hooks
        self._waiting.clear()
        outdated = (
            holding.outdated
            for reconciler in self._systems.values()
            for holding in reconciler.holdings.values()
        )
        self._remember([*self._orphaned.left(), *(one for one in outdated if one is not None)])

    def with_members(self, claims: dict[str, Mapping[str, Phase]]) -> Claims:
        """Add unsure claims on the members of former groups, which a peer may never have known."""
        self._groups = [one for one in self._groups if self._is_left((one.system, one.datum))]
        members: dict[str, dict[str, Phase]] = {}
        for held in self._groups:
            if held.datum in claims.get(held.system, ()):
                members.setdefault(held.system, {}).update(
                    dict.fromkeys(held.members, Phase.UNSURE)
                )
        return claims | {name: {**some, **claims[name]} for name, some in members.items()}

    def concerns(self, system: str) -> bool:
        """Return whether any data point of a system may be blocked."""
        return any(name == system for name, _ in self._waiting)

    def obstacle(self, system: str, datum: str) -> str | None:
        """Return why a data point is blocked, or None if it is not."""
        for former in self._waiting.get((system, datum), ()):
            if self._is_left(former):
                return f"this node must first release {former[1]} from an earlier configuration"
        return None

    def mark(self) -> None:
        """Queue the data points that are no longer blocked for a decision."""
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
    """Map each member to the ID of its data point, where the two differ."""
    return {
        member: point.id
        for point in system.special.values()
        for member in point.members
        if member != point.id
    }
