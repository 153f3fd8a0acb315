"""The classes of `flip.holdings` that reported to callbacks instead of scheduling a pass."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from types import SimpleNamespace
from typing import Any, cast

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import Clock

from flip.config import Config, System
from flip.journal.journal import Journal
from flip.programs.runner import Runner
from flip.reconciler.alarms import ConfigMismatchAlarm, NoHealthyNodeAlarm
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.lifecycle import NodeState, SyncProgress
from flip.reconciler.candidacy.readiness import Readiness
from flip.reconciler.changes.orphaned import OrphanedResources
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.local.hook_queue import (
    HookPriority,
    HookQueue,
    PassScheduler,
    UniqueQueue,
    stuck_after,
)
from flip.reconciler.per_system.placement import SystemPlacement
from flip.reconciler.per_system.system import SystemReconciler
from flip.reconciler.reannouncer import Reannouncer
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState

Late = Callable[[Callable[[], None]], IDelayedCall]


def collaborator(**members: object) -> Any:
    """Return an object with just the members that a current class uses of a collaborator."""
    return SimpleNamespace(**members)


class Immediate(PassScheduler):
    """A scheduler that passes each request to a callback at once."""

    def __init__(self, callback: Callable[[], object] = lambda: None) -> None:
        super().__init__(Clock(), lambda: None)
        self._callback = callback

    def ask(self) -> None:
        """Call the callback."""
        self._callback()


class Due(UniqueQueue):
    """A `UniqueQueue` that calls `ask` when there is something to take."""

    def __init__(self, ask: Callable[[], None]) -> None:
        super().__init__(Immediate(ask))


def stuck(clock: IReactorTime, system: System) -> Late | None:
    """Return a function that schedules a call for when a hook is stuck; None for a provider."""
    seconds = stuck_after(system)
    return None if seconds is None else partial(clock.callLater, seconds)


class Slots(HookQueue):
    """A `HookQueue` that starts the work itself.

    :param work: starts the work for a key, or returns None if there is none. It must not fail.
    :param idle: called when nothing is running or queued.
    :param late: schedules a call for when work is stuck, so that its slot is reused.
    """

    def __init__(
        self,
        limit: int,
        work: Callable[[str], Deferred[None] | None],
        idle: Callable[[], None] = lambda: None,
        late: Late | None = None,
    ) -> None:
        # No time passes, so it never yields.
        super().__init__(
            Clock(), Immediate(self.fill), concurrency=lambda: limit, stuck_after=lambda: None
        )
        self._work = work
        self._idle = idle
        self._late = late
        self._deadlines: dict[Deferred[None], IDelayedCall] = {}
        self._filling = False

    def add(self, key: str, urgency: HookPriority) -> None:
        """Queue work, or raise its priority."""
        super().add(key, urgency)

    def fill(self) -> None:
        """Start as much work as the limit allows."""
        if self._filling:
            return  # work has finished synchronously, and the loop below continues
        self._filling = True
        try:
            for key in self.ready():
                if (done := self._work(key)) is not None:
                    self._occupy(done)
        finally:
            self._filling = False
        if not self.outstanding:
            self._idle()

    def clear(self) -> None:
        """Discard the queued work; running work continues."""
        super().clear()
        while self._deadlines:
            self._deadlines.popitem()[1].cancel()

    def _occupy(self, done: Deferred[None]) -> None:
        slot: Deferred[None] = Deferred()
        self.begun(slot)
        if self._late is not None and not done.called:
            self._deadlines[slot] = self._late(partial(self._vacate, slot))
        done.addCallback(lambda _: self._vacate(slot))

    def _vacate(self, slot: Deferred[None]) -> None:
        deadline = self._deadlines.pop(slot, None)
        if deadline is not None and deadline.active():
            deadline.cancel()
        if not slot.called:
            slot.callback(None)


class Fitness(Eligibility):
    """An `Eligibility` that leaves publishing to its caller.

    :param changed: called after every change.
    :param recovered: called before that with a system that this node can serve again, and its
        previous state.
    """

    def __init__(
        self,
        clock: IReactorTime,
        systems: Iterable[str],
        changed: Callable[[], None],
        recovered: Callable[[str, EligibilityState], None] = lambda system, before: None,
    ) -> None:
        unpublished = collaborator(own=collaborator(amend=lambda **fields: None))
        super().__init__(clock, Immediate(self._report), unpublished, systems)
        self._changed = changed
        self._recovered = recovered
        self._reported: dict[str, EligibilityState] = {}

    def _report(self) -> None:
        before = self._reported
        self._reported = {system: self.state(system) for system in self.ineligible}
        for system, state in before.items():
            if state >= EligibilityState.FAILING > self.state(system):
                self._recovered(system, state)
        self._changed()


class Gate(Readiness):
    """A `Readiness` with callbacks.

    :param changed: called when `open` or `isolated` has changed.
    :param unsettled: called with True when `patience` has run out, and with False when ready.
    """

    def __init__(
        self,
        clock: IReactorTime,
        membership: ClusterMembership,
        *,
        delay: float,
        timeout: float,
        patience: float,
        changed: Callable[[], None],
        unsettled: Callable[[bool], None],
    ) -> None:
        super().__init__(
            clock,
            membership,
            Immediate(),
            Fitness(clock, (), lambda: None),
            delay=delay,
            timeout=timeout,
            patience=patience,
            large=False,
        )
        self._changed = changed
        self._unsettled = unsettled

    def update(self) -> None:
        """Re-evaluate the quorum and readiness state."""
        if self._membership.ready:
            self._unsettled(False)
        super().update()

    def _become(self, state: NodeState) -> None:
        before = (self.open, self.isolated)
        progress = self.state.progress
        super()._become(state)
        if state.progress is SyncProgress.OVERDUE and state.progress is not progress:
            self._unsettled(True)
        if (self.open, self.isolated) != before:
            self._changed()


class Leftovers(OrphanedResources):
    """An `OrphanedResources` that calls `changed` whenever its claims have changed."""

    def __init__(
        self,
        me: str,
        clock: IReactorTime,
        journal: Journal,
        runner: Runner,
        changed: Callable[[], None],
    ) -> None:
        super().__init__(me, clock, Immediate(changed), journal, runner)


class Division(SystemPlacement):
    """A `SystemPlacement` that updates itself after `delay`.

    :param claims: returns this node's claims in the system.
    :param divided: called with the owners and this node's data points after each placement.
    """

    def __init__(
        self,
        config: Config,
        system: str,
        clock: IReactorTime,
        outlook: ClusterView,
        claims: Callable[[], Mapping[str, Phase]],
        divided: Callable[[Mapping[str, str], frozenset[str]], None],
    ) -> None:
        table = collaborator(system=config.systems[system], claims=claims)
        super().__init__(config, table, clock, Immediate(self.update), outlook)
        self._divided = divided

    def update(self) -> list[str]:
        """Recompute the placement if necessary, and report a new one."""
        owners = self.owners
        wanted = self.wanted
        affected = super().update()
        if self.owners is not owners or self.wanted is not wanted:
            self._divided(self.owners, self.wanted)
        return affected


class _System:
    """A system's reconciler, with a separately supplied placement."""

    def __init__(self, placement: SystemPlacement, reconciler: SystemReconciler | None) -> None:
        self.placement = placement
        self.system = placement._system
        self._reconciler = reconciler

    def __getattr__(self, name: str) -> object:
        return getattr(self._reconciler, name)


class _Systems(Mapping[str, SystemReconciler]):
    """A live view that joins placements and reconcilers, which callers fill in later."""

    def __init__(
        self, placements: Mapping[str, SystemPlacement], systems: Mapping[str, SystemReconciler]
    ) -> None:
        self._placements = placements
        self._systems = systems

    def __getitem__(self, name: str) -> SystemReconciler:
        return cast(SystemReconciler, _System(self._placements[name], self._systems.get(name)))

    def __iter__(self) -> Iterator[str]:
        return iter(self._placements)

    def __len__(self) -> int:
        return len(self._placements)


class Distress(NoHealthyNodeAlarm):
    """A `NoHealthyNodeAlarm` that is given the placements, by system."""

    def __init__(
        self, divisions: Mapping[str, SystemPlacement], outlook: ClusterView, journal: Journal
    ) -> None:
        super().__init__(_Systems(divisions, {}), outlook, journal)


class Difference(ConfigMismatchAlarm):
    """A `ConfigMismatchAlarm` without a grace period for rollouts, which needs no clock."""

    def __init__(self, me: str, outlook: ClusterView, journal: Journal) -> None:
        config = collaborator(
            id=me, digest=outlook.ranks.own[1], revision=0, systems={}, servers={}
        )
        super().__init__(config, Clock(), outlook, journal)


class LastWord(Reannouncer):
    """A `Reannouncer` that knows no ping times, and so suspects no conflict from missed records.

    :param two_sided: whether both sides of a partition can take over.
    """

    def __init__(
        self,
        systems: Mapping[str, SystemReconciler],
        divisions: Mapping[str, SystemPlacement],
        outlook: ClusterView,
        *,
        two_sided: bool,
    ) -> None:
        super().__init__(_Systems(divisions, systems), outlook, Clock(), {}, outlook._config)
        self._two_sided = two_sided
