"""Parallel runs of one schedule with many seeds, and statistics over their results."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from typing import Any

from flip.simulation.playback import Play
from flip.simulation.report.answers import Answers, NodeFailure, Ownership
from flip.simulation.report.series import total
from flip.simulation.schedules import Schedule
from flip.simulation.workers import worker_processes

SHARE = 0.95  # the quantile that is reported as `p95`


@dataclass(frozen=True)
class AnswerDistribution:
    """The distribution of one measurement over many runs.

    :ivar count: the number of runs with a value; in the others, the event did not occur.
    :ivar runs: the number of runs that could have had a value.
    :ivar p95: the 95th percentile (nearest rank).
    """

    median: float | None
    p95: float | None
    max: float | None
    count: int
    runs: int


def spread(values: Sequence[float | None]) -> AnswerDistribution:
    """Return the distribution of `values`, in which None means that a run had no value."""
    ordered = sorted(value for value in values if value is not None)
    if not ordered:
        return AnswerDistribution(None, None, None, 0, len(values))
    median = ordered[math.ceil(0.5 * len(ordered)) - 1]
    p95 = ordered[math.ceil(SHARE * len(ordered)) - 1]
    return AnswerDistribution(median, p95, ordered[-1], len(ordered), len(values))


@contextmanager
def repeated(
    play: Play, schedule: Schedule, count: int, workers: int
) -> Iterator[Iterator[Answers]]:
    """Provide the results of `count` runs with consecutive seeds, starting at the schedule's.

    Results are in seed order, regardless of the number of `workers`. The worker processes start
    when the context is entered and stop when it exits.
    """
    schedules = (replace(schedule, seed=schedule.seed + number) for number in range(count))
    task = _Task(play)
    if workers == 1 or count == 1:
        yield map(task, schedules)
        return
    with worker_processes(min(workers, count)) as pool:
        yield pool.imap(task, schedules)


@dataclass(frozen=True)
class _Task:
    """A worker's job, which returns only the results and not the whole recording."""

    play: Play

    def __call__(self, schedule: Schedule) -> Answers:
        return self.play(schedule).answers


@dataclass(frozen=True)
class RepeatedRuns:
    """Statistics over many runs, each keyed by the name of the measurement.

    :ivar failures: statistics per failure, such as "flip1 killed at 5 s".
    :ivar data: statistics per data point, such as "ip 192.168.0.1".
    :ivar cluster: cluster-wide statistics.
    :ivar traffic: packets and bytes sent per second, per node.
    """

    failures: dict[str, dict[str, AnswerDistribution]]
    data: dict[str, dict[str, AnswerDistribution]]
    cluster: dict[str, AnswerDistribution]
    traffic: dict[str, dict[str, AnswerDistribution]]

    def as_json(self) -> dict[str, Any]:
        """Return the statistics as a JSON-serializable dictionary."""
        return asdict(self)


def spreads(runs: Sequence[Answers]) -> RepeatedRuns:
    """Return statistics over the results of one or more runs."""
    return RepeatedRuns(
        failures=_by_name((_name_of(failure), failure) for run in runs for failure in run.failures),
        data=_by_name(
            (f"{point.system} {point.datum}", point) for run in runs for point in run.data
        ),
        cluster={name: spread([ask(run) for run in runs]) for name, ask in CLUSTER.items()},
        traffic={
            id: {
                "packets": spread([run.traffic[id].packets for run in runs]),
                "bytes": spread([run.traffic[id].bytes for run in runs]),
            }
            for id in runs[0].traffic
        },
    )


def _by_name(
    named_answers: Iterable[tuple[str, NodeFailure | Ownership]],
) -> dict[str, dict[str, AnswerDistribution]]:
    """Group the results of all runs by name, and return the statistics of each group."""
    groups: dict[str, list[Any]] = {}
    for name, answer in named_answers:
        groups.setdefault(name, []).append(answer)
    return {name: _statistics(answers) for name, answers in groups.items()}


def _statistics(answers: Sequence[Any]) -> dict[str, AnswerDistribution]:
    measurements = FAILURE if isinstance(answers[0], NodeFailure) else DATA
    return {
        name: spread([measure(answer) for answer in answers])
        for name, measure in measurements.items()
    }


def _name_of(failure: NodeFailure) -> str:
    return f"{failure.node} {failure.how} at {failure.at:.1f} s"


def _longest(gaps: Iterable[Any]) -> float:
    return max((gap.length for gap in gaps), default=0.0)


# The measurements of a `NodeFailure`, of an `Ownership` and of a whole run, by their JSON names.
FAILURE: dict[str, Callable[[Any], float | None]] = {
    "suspected": lambda failure: failure.suspected,
    "down": lambda failure: failure.down,
    "down_everywhere": lambda failure: failure.down_everywhere,
    "back": lambda failure: failure.back,
}
DATA: dict[str, Callable[[Any], float | None]] = {
    "longest_gap": lambda point: _longest(point.gaps),
    "without_live_owner": lambda point: total(point.gaps),
    "longest_unanswered": lambda point: _longest(point.unanswered),
    "nowhere": lambda point: total(point.nowhere),
    "together": lambda point: total(point.together),
    "apart": lambda point: total(point.apart),
    "leftover": lambda point: total(point.leftover),
    "moves": lambda point: point.moves,
    "unnecessary": lambda point: point.unnecessary,
}
CLUSTER: dict[str, Callable[[Answers], float | None]] = {
    "longest_gap": lambda run: max((_longest(point.gaps) for point in run.data), default=None),
    "longest_unanswered": lambda run: max(
        (_longest(point.unanswered) for point in run.data), default=None
    ),
    "longest_together": lambda run: max(
        (_longest(point.together) for point in run.data), default=None
    ),
    "moves": lambda run: run.moves,
    "unnecessary": lambda run: run.unnecessary,
    "false_downs": lambda run: run.false_downs,
    "false_suspicions": lambda run: run.false_suspicions,
    "ownerless": lambda run: len(run.ownerless),
}
