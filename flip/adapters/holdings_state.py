"""The released signatures of the values, views and stores in `flip.holdings`.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Self

from twisted.internet.interfaces import IDelayedCall

from flip.config import Config
from flip.exclusive.claimant import Claimant
from flip.journal.disk import Disk
from flip.journal.grant_store import GrantStore, InThread
from flip.journal.journal import Held
from flip.membership.roster import Roster
from flip.reconciler.candidacy.failback import Failback, FailbackStage
from flip.reconciler.cluster.cluster_view import ClusterView, Obstacle, RivalClaims
from flip.reconciler.local.resource_table import Holding
from flip.reconciler.per_system.system import SystemReconciler
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState
from flip.wire.messages import ClaimNumber


class ReleasedHolding(Holding):
    """A `Holding` with the released order of fields."""

    __slots__ = ()

    def __init__(
        self,
        phase: Phase | None = None,
        started: bool = False,
        begun: bool = False,
        again: bool = False,
        recorded: bool = False,
        outdated: Held | None = None,
        kept: bool = False,
        cleaning: bool = False,
        running: str | None = None,
        failures: int = 0,
        error: str | None = None,
        retry: IDelayedCall | None = None,
        **later: Any,
    ) -> None:
        super().__init__(
            phase,
            started,
            begun,
            again=again,
            recorded=recorded,
            outdated=outdated,
            kept=kept,
            cleaning=cleaning,
            running=running,
            failures=failures,
            error=error,
            retry=retry,
            **later,
        )


class Rivals(RivalClaims):
    """A `RivalClaims` that is created from, and compared by, the five released fields."""

    __slots__ = ()

    def __new__(
        cls, contested: bool, blocked: bool, served: bool, outranked: bool, outranking: bool
    ) -> Self:
        # The values of the two fields that `RivalClaims` has gained since the release.
        later = not contested, not contested
        return tuple.__new__(cls, (contested, blocked, served, outranked, outranking, *later))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, tuple) and self[:5] == other[:5]

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(self[:5])


class _Reachable(Mapping[str, bool]):
    """The results of a function, by peer."""

    def __init__(self, roster: Roster, reachable: Callable[[str], bool | None]) -> None:
        self._roster = roster
        self._reachable = reachable

    def __getitem__(self, id: str) -> bool:
        return bool(self._reachable(id))

    def __iter__(self) -> Iterator[str]:
        return iter(self._roster.others)

    def __len__(self) -> int:
        return len(self._roster.others)


class ReleasedOutlook(ClusterView):
    """A `ClusterView` that asks a function whether a peer answered the last probe."""

    def __init__(
        self, config: Config, roster: Roster, reachable: Callable[[str], bool | None]
    ) -> None:
        super().__init__(config, roster, _Reachable(roster, reachable))


def hinder(
    self: ClusterView,
    obstacle: Obstacle,
    concerns: Callable[[str], bool] = lambda system: True,
    *,
    always: bool = False,
) -> None:
    """Register an obstacle, which by default may apply to any system."""
    self.add_obstacle(obstacle, concerns, always=always)


def _given_up(self: SystemReconciler) -> dict[str, str]:
    """Return the data points that this node gave up on, each with its error."""
    return self.quarantine.given_up


given_up = property(_given_up)


def settle(self: Failback) -> None:
    """Apply the failback policy now that the initial sync has finished."""
    self.update()


def recovered(self: Failback, system: str, before: EligibilityState) -> None:
    """Apply the failback policy to a system that this node can serve again."""
    if self.memory().node is FailbackStage.STARTING:
        return  # the whole cluster may be starting
    state = self.states[system]
    if state.stage is not FailbackStage.STARTING or before is EligibilityState.UNFIT:
        self.states[system] = state.at(FailbackStage.RETURNING)
    self.update()


def register(
    self: GrantStore,
    disk: Disk,
    now: Callable[[], float],
    elsewhere: InThread,
    report: Callable[[str], None],
) -> None:
    """Initialize a `GrantStore` that reports one-time and persistent errors alike."""
    GrantStore.__init__(self, disk, now, elsewhere, report, report)


class ReleasedClaimant(Claimant):
    """A `Claimant` that is told of claims as pairs, and returns only the new permits."""

    def asked(  # type: ignore[override]
        self, nonce: int, voter: str, points: Iterable[tuple[str, ClaimNumber]], now: float
    ) -> None:
        """Record that a request for these claims is being sent."""
        super().asked(nonce, voter, dict(points), now)

    def answered(  # type: ignore[override]
        self, voter: str, nonce: int, granted: Iterable[tuple[str, ClaimNumber]], now: float
    ) -> list[str]:
        """Record a voter's grants; return the data points that have become permitted."""
        return super().answered(voter, nonce, granted, now).permitted
