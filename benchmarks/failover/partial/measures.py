"""Pure functions that compute a trial's results, and judge the two goals."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from benchmarks.failover.measures import Silence, gap
from benchmarks.failover.prober import PERIOD

OK = 0  # the exit status of `flip health`
HEALTH_LIMIT = 45.0  # seconds for which health may be OK after a VIP has died


class Limitation(NamedTuple):
    """A disadvantage that docs/start/comparison.md explains.

    :ivar excess: the most seconds of additional outage that it accounts for.
    """

    reason: str
    excess: float


class HealthSample(NamedTuple):
    """One answer of `flip health`; `at` is in seconds."""

    at: float
    node: int
    status: int
    message: str

    @property
    def reports_nothing(self) -> bool:
        """Whether it is OK, or only has the alarm that a busy lab host causes."""
        return self.status == OK or self.message.endswith("[node-slow]")


@dataclass(frozen=True)
class Result:
    """The results of one trial, in seconds, each for the VIP that fared worse.

    :ivar outage: the sum of the silences during the fault.
    :ivar outage_after: the same after its end.
    :ivar stale_ok: how long a VIP had been silent, at most, when any node said OK.
    :ivar health: the changes of the worst status, timed from the start of the fault.
    :ivar proof: the evidence that the fault was in effect.
    """

    outage: float
    outage_after: float = 0.0
    two_owners: float = 0.0
    stale_ok: float = 0.0
    health: Sequence[HealthSample] = ()
    proof: str = ""


def outage(silences: Iterable[Silence], begin: float, end: float) -> float:
    """Return the sum of the silences within [begin, end], so that flapping counts in full."""
    return sum(gap([silence], begin, end) for silence in silences)


def stale_ok(silences: Iterable[Silence], samples: Sequence[HealthSample]) -> float:
    """Return the longest time from the start of a silence to an OK during it."""
    return max(
        (
            sample.at - fell
            for fell, heard in silences
            for sample in samples
            if sample.reports_nothing and fell <= sample.at < (inf if heard is None else heard)
        ),
        default=0.0,
    )


def health_changes(samples: Iterable[HealthSample], begin: float) -> list[HealthSample]:
    """Return each change of the worst status among the nodes, timed from `begin`."""
    latest: dict[int, HealthSample] = {}
    changes: list[HealthSample] = []
    for sample in sorted(samples):
        latest[sample.node] = sample
        worst = max(latest.values(), key=lambda answer: answer.status)
        if worst.status != (changes[-1].status if changes else OK):
            changes.append(worst._replace(at=sample.at - begin))
    return changes


def judge(flip: Result, keepalived: Result, limitation: Limitation | None) -> tuple[bool, str]:
    """Return whether a row is acceptable, and its verdict.

    An outage of keepalived after the fault does not excuse one of flip during it.
    """
    during = flip.outage - keepalived.outage
    excess = max(during, during + flip.outage_after - keepalived.outage_after)
    worse = round(excess / PERIOD) > 1  # by more than the finest resolution
    missed = []
    if worse and (limitation is None or excess > limitation.excess):
        missed.append("outage")
    if flip.stale_ok > HEALTH_LIMIT:
        missed.append("health")
    if missed:
        return False, f"MISSED: {', '.join(missed)}"
    return True, f"worse: {limitation.reason}" if worse and limitation else "met"
