"""`python -m tests.simulated.campaign`: a runner for thousands of random fault schedules.

Play random fault schedules, checking the invariants of tests/simulated/README.md after every step.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Iterable
from functools import partial
from pathlib import Path

import rich.progress
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, TextColumn, TimeRemainingColumn

from flip.base.plurals import quantity
from flip.config.declarations import MAX_VOTERS
from flip.errors import FlipError
from flip.simulation.invariants.cloud import CloudCoverage
from flip.simulation.schedules import Schedule
from flip.simulation.world import Violation
from tests.simulated.campaign.generator import (
    ALERTS,
    CLOUDS,
    FENCED_CHANGES,
    HOLD_CHANGES,
    OVERLOADS,
    PLANNED_WORK,
    TWO_NETWORKS,
    generate,
)
from tests.simulated.campaign.runs import Generator, Progress, campaign, keep
from tests.simulated.oracles.alerts import AlertCoverage
from tests.simulated.oracles.cloud import RoutingCoverage
from tests.simulated.oracles.maintenance_reach import Reached
from tests.simulated.oracles.networks import NetworkCoverage
from tests.simulated.oracles.play import play

INTERRUPTED = 130  # the shell's exit status for a command ended by Ctrl-C


def main(arguments: list[str] | None = None) -> int:
    """Run the command and return its exit status, which is 1 if an invariant was violated."""
    options = _parser().parse_args(arguments)
    generator = partial(generate, servers=options.servers)
    if options.schedule is not None:
        return _play_file(options.schedule)
    if options.seed is not None:
        print(generator(options.seed))
        print(play(generator(options.seed)))
        return 0
    progress = Progress(first=options.first, next=options.first)
    if options.state is not None and options.state.exists():
        progress = Progress.load(options.state)
    try:
        _run(progress, options, generator)
    except KeyboardInterrupt:
        _report(progress)
        if options.state is not None:
            print(f"interrupted; run the same command to resume from seed {progress.next}")
        return INTERRUPTED
    _report(progress)
    if options.save is not None:
        options.save.mkdir(parents=True, exist_ok=True)
        for failure in progress.tally.failures:
            path = keep(failure, options.save, generator)
            print(f"seed {failure.seed}: shrunk schedule saved to {path}")
    return 1 if progress.tally.failures else 0


def _play_file(path: Path) -> int:
    """Play a saved schedule until the cluster has converged, and return the exit status."""
    try:
        print(play(Schedule.load(path)))
    except Violation as violation:
        print(violation)
        return 1
    return 0


def _parser() -> argparse.ArgumentParser:
    # The description is the module's docstring without its first paragraph.
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulated.campaign", description=(__doc__ or "").split("\n\n", 1)[1]
    )
    add = parser.add_argument
    add("--count", type=int, default=1000, metavar="N", help="number of schedules (%(default)s)")
    add("--first", type=int, default=0, metavar="SEED", help="first seed (%(default)s)")
    add("--seed", type=int, help="print and play only the schedule with this seed")
    add("--schedule", type=Path, metavar="FILE", help="play only this saved schedule")
    add(
        "--servers",
        type=int,
        choices=range(3, MAX_VOTERS + 1),
        metavar="N",
        help=f"servers per cluster, 3 to {MAX_VOTERS} (default: 2 to 5, at random)",
    )
    add(
        "--workers",
        type=int,
        default=len(os.sched_getaffinity(0)),
        metavar="N",
        help="number of worker processes (one per CPU: %(default)s)",
    )
    add("--state", type=Path, metavar="FILE", help="save progress to this file and resume from it")
    add("--save", type=Path, metavar="DIR", help="shrink failing schedules and save them in DIR")
    return parser


def _run(progress: Progress, options: argparse.Namespace, generator: Generator) -> None:
    columns = (
        TextColumn("{task.description}"),
        BarColumn(),
        MofNCompleteColumn(),
        TimeRemainingColumn(),
    )
    # The progress bar goes to standard error, so that the result can be redirected on its own.
    with rich.progress.Progress(*columns, console=Console(stderr=True), transient=True) as bar:
        task = bar.add_task("schedules", total=options.count)

        def update(progress: Progress) -> None:
            if options.state is not None:
                progress.save(options.state)
            failed = len(progress.tally.failures)
            described = f"schedules, {failed} failed" if failed else "schedules"
            bar.update(task, completed=progress.next - progress.first, description=described)

        campaign(progress, options.count, options.workers, update, generator)


def _report(progress: Progress) -> None:
    tally = progress.tally
    for failure in tally.failures:
        print(failure.report, end="\n\n")
    failed = len(tally.failures)
    print(
        f"seeds {progress.first} to {progress.next - 1}:"
        f" {quantity(tally.count - failed, 'schedule')} passed,"
        f" {failed} failed, in {progress.seconds:.0f} s"
    )
    print(
        f"simulated {tally.simulated / 3600:.1f} h; recovery after the last fault: median"
        f" {tally.recovery(0.5)} s, 99 % {tally.recovery(0.99)} s, max {tally.recovery(1)} s;"
        f" longest overlap of two connected owners: {tally.overlap:.3f} s"
    )
    if tally.in_window or FENCED_CHANGES < progress.next <= HOLD_CHANGES:
        print(
            f"{tally.in_window} of {quantity(tally.count, 'schedule')} reached the window in which"
            " a change stops a fenced resource"
        )
        for event, count in sorted(tally.window_events.items()):
            print(f"    {event}: {count}")
    if PLANNED_WORK < progress.next <= OVERLOADS or progress.next > TWO_NETWORKS:
        print("passed schedules that reached each feature:")
        by_first_seed: dict[int, Iterable[str]] = {
            PLANNED_WORK: Reached,
            ALERTS: AlertCoverage,
            CLOUDS: (*RoutingCoverage, *CloudCoverage),
            TWO_NETWORKS: NetworkCoverage,
        }
        features = by_first_seed[max(first for first in by_first_seed if first < progress.next)]
        for feature in features:
            print(f"{tally.reached.get(feature, 0):8}  {feature}")
    if tally.unguarded:
        print(f"two owners while flip and its watchdog were down: {tally.unguarded:.1f} s in total")


if __name__ == "__main__":
    try:
        sys.exit(main())
    except FlipError as error:
        sys.exit(str(error))
