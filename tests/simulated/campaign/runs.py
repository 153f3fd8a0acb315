"""A resumable campaign that plays many schedules in worker processes."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Self

from flip.errors import BadSchedule
from flip.simulation.schedules.schedule import Schedule
from flip.simulation.workers import worker_processes
from flip.simulation.world import Violation
from tests.simulated.campaign.generator import generate
from tests.simulated.campaign.shrinking import shrink
from tests.simulated.oracles.play import play

CHUNK = 25  # schedules that a worker plays before it reports

Generator = Callable[[int], Schedule]


@dataclass(frozen=True)
class BrokenSchedule:
    """A schedule that violated an invariant: its seed, the invariant and the report."""

    seed: int
    invariant: str
    report: str


@dataclass
class Tally:
    """The aggregate results of many schedules; `+=` merges two tallies.

    :ivar recoveries: the number of schedules by recovery time, rounded up to whole seconds.
    :ivar overlap: the longest time for which two connected nodes held the same data point.
    :ivar unguarded: the total seconds with two owners while one ran neither flip nor a guard.
    :ivar simulated: the total simulated seconds.
    :ivar in_window: the number of passed schedules that reached the stop window (`StopWindow`).
    :ivar window_events: the number of those schedules, by the kind of event in the window.
    :ivar reached: the number of passed schedules, by the feature that they reached.
    """

    count: int = 0
    failures: list[BrokenSchedule] = field(default_factory=list)
    recoveries: dict[int, int] = field(default_factory=dict)
    overlap: float = 0.0
    unguarded: float = 0.0
    simulated: float = 0.0
    in_window: int = 0
    window_events: dict[str, int] = field(default_factory=dict)
    reached: dict[str, int] = field(default_factory=dict)

    def __iadd__(self, other: Tally) -> Self:
        self.count += other.count
        self.failures += other.failures
        for seconds, count in other.recoveries.items():
            self.recoveries[seconds] = self.recoveries.get(seconds, 0) + count
        self.overlap = max(self.overlap, other.overlap)
        self.unguarded += other.unguarded
        self.simulated += other.simulated
        self.in_window += other.in_window
        for event, count in other.window_events.items():
            self.window_events[event] = self.window_events.get(event, 0) + count
        for feature, count in other.reached.items():
            self.reached[feature] = self.reached.get(feature, 0) + count
        return self

    def recovery(self, share: float) -> int:
        """Return the seconds within which this fraction of the schedules recovered."""
        total = 0
        wanted = share * sum(self.recoveries.values())
        for seconds in sorted(self.recoveries):
            total += self.recoveries[seconds]
            if total >= wanted:
                return seconds
        return 0


@dataclass
class Progress:
    """The progress of a campaign: the seeds in ``range(first, next)`` are done.

    :ivar seconds: the total running time, across all resumptions.
    """

    first: int
    next: int
    seconds: float = 0.0
    tally: Tally = field(default_factory=Tally)

    @classmethod
    def load(cls, path: Path) -> Self:
        """Read a state file written by `save`.

        :raises BadSchedule: the file is not a campaign state file.
        """
        try:
            value: Any = json.loads(path.read_text())
            tally = value.pop("tally")
            tally["failures"] = [BrokenSchedule(**failure) for failure in tally["failures"]]
            tally["recoveries"] = {int(key): count for key, count in tally["recoveries"].items()}
            return cls(**value, tally=Tally(**tally))
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise BadSchedule(f"({path} is not a campaign state file: {error})") from error

    def save(self, path: Path) -> None:
        """Write the state file atomically."""
        temporary = path.with_name(f"{path.name}.new")
        temporary.write_text(json.dumps(asdict(self)))
        os.replace(temporary, path)


def play_seeds(seeds: range, generator: Generator = generate) -> Tally:
    """Play the schedules of these seeds in sequence, and return their tally."""
    tally = Tally()
    for seed in seeds:
        tally.count += 1
        try:
            outcome = play(generator(seed))
        except Violation as violation:
            tally.failures.append(BrokenSchedule(seed, violation.invariant, str(violation)))
            continue
        rounded_up = int(outcome.recovery) + 1
        tally.recoveries[rounded_up] = tally.recoveries.get(rounded_up, 0) + 1
        tally.overlap = max(tally.overlap, outcome.overlap)
        tally.unguarded += outcome.unguarded
        tally.simulated += outcome.simulated
        tally += Tally(reached=dict.fromkeys(outcome.reached, 1))
        if outcome.window_events:
            tally += Tally(in_window=1, window_events=dict.fromkeys(outcome.window_events, 1))
    return tally


def campaign(
    progress: Progress,
    count: int,
    workers: int,
    report_progress: Callable[[Progress], None],
    generator: Generator = generate,
) -> None:
    """Play the remaining schedules of the `count` that start at seed `progress.first`.

    :param report_progress: called after every chunk; it may raise to stop the campaign.
        Chunks that were reported to it are never repeated.
    :param generator: must be picklable for the workers: a module-level function or its partial.
    """
    end = progress.first + count
    chunks = [range(at, min(at + CHUNK, end)) for at in range(progress.next, end, CHUNK)]
    began = time.monotonic()
    before = progress.seconds
    for chunk, tally in zip(chunks, _results(chunks, workers, generator), strict=True):
        progress.next = chunk.stop
        progress.tally += tally
        progress.seconds = before + time.monotonic() - began
        report_progress(progress)


def _results(chunks: list[range], workers: int, generator: Generator) -> Iterator[Tally]:
    # Results arrive in order, so that a single seed number records the progress.
    with worker_processes(workers) as pool:
        yield from pool.imap(partial(play_seeds, generator=generator), chunks)


def keep(failure: BrokenSchedule, directory: Path, generator: Generator = generate) -> Path:
    """Shrink a failing schedule, save it for the test suite to replay, and return its path."""
    short = shrink(generator(failure.seed))
    path = directory / f"seed-{failure.seed}.json"
    summary = failure.report.splitlines()[0]
    replace(short, description=f"Found at random: {summary}").save(path)
    return path
