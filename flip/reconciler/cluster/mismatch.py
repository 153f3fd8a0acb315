"""Decides when a configuration mismatch has outlasted a revision's rollout (R7).

Nodes activate a revision at slightly different times, so no node acts in place of another for
`ROLLOUT`. An outage ends that wait, because it would otherwise last for the rest of it. This module
supplies the inputs of `flip.reconciler.outdated.mismatch_states`, and runs its timers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from twisted.internet.interfaces import IReactorTime

from flip.base.observers import call_each
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.config import Config
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.outdated.mismatch_states import (
    ROLLOUT_STAGES,
    Activated,
    Compared,
    MismatchEvent,
    MismatchStage,
    Resumed,
)

ROLLOUT = 10.0  # seconds allowed for a revision to become active on all nodes
VACANCY = 2.0  # seconds of that time for which a data point may be unserved, unless it is new


class MismatchWatch:
    """Compares the configurations of the present nodes, and advances `ConfigRanks.mismatch`.

    :param persisted: called when a mismatch begins to persist, which changes the placement.
    :ivar observers: called after each comparison.
    :ivar lagging: the peers, present or not, that have not been seen to run this configuration.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        cluster_view: ClusterView,
        journal: Journal,
        persisted: Callable[[], None],
    ) -> None:
        self.observers: list[Callable[[], None]] = []
        self.lagging = config.servers.keys() - {config.id}
        self._config = config
        self._clock = clock
        self._cluster_view = cluster_view
        self._ranks = cluster_view.ranks
        self._journal = journal
        self._persisted = persisted
        self._timers = Timers(clock)
        self._holders: set[tuple[str, str]] = set()  # (system, node) that served in this rollout
        self._added: dict[str, set[str]] = {}  # by system, what this node's latest change added
        self._ranks.apply(Activated(clock.seconds()))

    @property
    def digest(self) -> bytes:
        """The digest of this node's configuration."""
        return self._config.digest

    @property
    def due(self) -> float | None:
        """When the time for a rollout ends; None if no rollout is awaited."""
        return self._timers.deadline(self._elapse, MismatchEvent.ROLLOUT_ENDED)

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        if config.digest != self._config.digest:
            self._ranks.apply(Activated(self._clock.seconds()))
            self.lagging = config.servers.keys() - {config.id}
            data_before = {name: system.data for name, system in self._config.systems.items()}
            self._added = {
                name: set(system.data).difference(data_before.get(name, ()))
                for name, system in config.systems.items()
            }
        self._config = config

    def resume(
        self, *, persists: bool, agreed_since: float, due: float | None, lagging: Iterable[str] = ()
    ) -> None:
        """Continue where a previous run with the same configuration has stopped."""
        self.lagging.intersection_update(lagging)
        stage = MismatchStage.AGREED
        if persists:
            stage = MismatchStage.PERSISTING
        elif due is not None:
            stage = MismatchStage.ROLLING_OUT
            self._timers.by(due, self._elapse, MismatchEvent.ROLLOUT_ENDED)
        self._ranks.apply(Resumed(stage, agreed_since))

    def stop(self) -> None:
        """Cancel the timers."""
        self._timers.stop()

    def update(self) -> None:
        """Compare the configurations."""
        ranks = self._ranks
        before = ranks.mismatch.stage
        caught_up = set(filter(ranks.follows, self.lagging))
        self.lagging -= caught_up
        compared = Compared(
            now=self._clock.seconds(),
            differs=bool(ranks.differing()),
            converging=ranks.is_converging(),
            all_known=not self._cluster_view.unknown(),
            caught_up=bool(caught_up),
        )
        # Each step below reads the stage that the previous one has left.
        ranks.apply(compared)
        if before is MismatchStage.AGREED and ranks.mismatch.stage in ROLLOUT_STAGES:
            self._begin_rollout()
        if compared.differs and ranks.mismatch.stage in ROLLOUT_STAGES:
            self._holders.update(self._cluster_view.holders())
            if self._has_outage():
                ranks.apply(MismatchEvent.OUTAGE)
        if ranks.mismatch.stage not in ROLLOUT_STAGES:
            self._holders.clear()
            self._timers.clear()
        call_each(self.observers)
        if ranks.mismatch_persists and before is not MismatchStage.PERSISTING:
            self._persisted()

    def _begin_rollout(self) -> None:
        """Start the timers of a rollout, and note the systems in which this node has claims."""
        self._holders = {(held.system, self._config.id) for held in self._journal.held()}
        self._timers.start(ROLLOUT, self._elapse, MismatchEvent.ROLLOUT_ENDED)
        self._timers.start(VACANCY, self._elapse, MismatchEvent.VACANCY_ENDED)

    def _elapse(self, event: MismatchEvent) -> None:
        self._ranks.apply(event)
        self.update()

    def _has_outage(self) -> bool:
        """Return whether waiting for the rollout keeps a data point unserved that is not new.

        A change can make a holder release at once, so a vacancy alone counts only after `VACANCY`.
        """
        view = self._cluster_view
        if any(view.is_lost(*holder) for holder in self._holders):
            return True
        if self._ranks.mismatch.stage is MismatchStage.ACTIVATING:
            return False  # this stage lasts until `VACANCY` has passed
        return any(
            datum not in self._added.get(name, ())
            for name, system in self._config.systems.items()
            if not system.disabled
            for datum in view.unclaimed(name)
        )
