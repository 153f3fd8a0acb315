"""False positives and detection times of flip, SWIM and SWIM+Lifeguard.

This is the experiment of the Lifeguard paper (arXiv 1707.00788) on virtual time. Some of 128
members stop at once, either permanently (the threshold form) or repeatedly for two minutes (the
interval form). Real flip nodes are compared with SWIM and SWIM+Lifeguard at memberlist's LAN
defaults, on the same network and event loops.

As in the paper, a stopped process blocks in its next send or receive. memberlist's timers run in
other threads and continue; a flip node has one thread, so it stalls completely.
`--stopped-processes` also stops memberlist's processes completely, as SIGSTOP does.

A false positive is a healthy member that is dead in memberlist, or down by a quorum of votes in
flip. Each change in one observer's view counts once. Suspected means suspect in memberlist and
probably_down in flip (some votes, no quorum). Ratios are relative to SWIM+Lifeguard.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from benchmarks.lifeguard.experiment import DETECTORS, LENGTH, MEMBERS
from benchmarks.lifeguard.grid import Result, Results, run, trials
from benchmarks.lifeguard.table import latencies, missed_goals, mistakes, same_stops

Shape = tuple[float | None, float | None, bool]
PERMANENT = ((None, None, True),)


@dataclass(frozen=True)
class Grid:
    """The numbers of members to stop, and the durations and intervals in seconds."""

    stopped: tuple[int, ...]
    stops: tuple[tuple[float, float], ...]

    def shapes(self) -> tuple[Shape, ...]:
        """Return the stops of the interval form."""
        return tuple((duration, interval, True) for duration, interval in self.stops)


# SWIM has the most false positives with stops longer than the minimum suspicion timeout (8.4 s for
# 128 members), and just enough time between them to gossip the verdicts.
STOPS = ((16.384, 0.256),)
QUICK = Grid((4,), STOPS)
FULL = Grid((1, 4, 8, 16, 32), STOPS)
# flip's votes do not depend on its probe rate, so the slow interval form runs only at the probe
# traffic of the other detectors.
ONCE_ONLY = "flip"


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the grid and print its tables; return 1 if flip misses a goal."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    size = parser.add_mutually_exclusive_group()
    size.add_argument("--quick", action="store_true", help="a sample, about 2 minutes (default)")
    size.add_argument("--full", action="store_true", help="the grid, 20 to 30 minutes")
    parser.add_argument("--stopped", type=int, nargs="+", metavar="C", help="stopped at once")
    parser.add_argument("--seeds", type=int, default=1, help="trials of each kind (1)")
    parser.add_argument("--detectors", nargs="+", choices=DETECTORS, default=DETECTORS)
    parser.add_argument("--workers", type=int, default=os.cpu_count() or 1, help="processes")
    parser.add_argument("--stopped-processes", action="store_true", help="SIGSTOP for all")
    parser.add_argument(
        "--directory", type=Path, help="store results here, and run only missing trials"
    )
    args = parser.parse_args(arguments)
    grid = FULL if args.full else QUICK
    stopped, seeds = args.stopped or grid.stopped, range(1, 1 + args.seeds)
    again = [detector for detector in args.detectors if detector != ONCE_ONLY]
    wanted = []
    for detectors, shapes in ((args.detectors, PERMANENT), (again, grid.shapes())):
        wanted += trials(detectors, stopped, shapes, seeds)
        if args.stopped_processes:
            whole = [(duration, interval, False) for duration, interval, _ in shapes]
            wanted += trials(detectors, stopped, whole, seeds)
    results = Results(args.directory)
    run(wanted, results, args.workers)
    missed: list[str] = []
    for blocked in (True, False) if args.stopped_processes else (True,):
        chosen = [trial for trial in wanted if same_stops(trial, blocked=blocked)]
        missed += show(list(results.of(chosen)), blocked=blocked)
    return int(bool(missed))


def show(known: Sequence[Result], *, blocked: bool) -> list[str]:
    """Print the tables of one kind of stop, and return the missed goals."""
    kind = "blocked in their messages" if blocked else "stopped by SIGSTOP"
    once = [result for result in known if result[0].interval is None]
    again = [result for result in known if result[0].interval is not None]
    print(f"{MEMBERS} members, C of them {kind}; packets and kB per member and second\n")
    print("threshold form: they stop permanently")
    print("\n".join(latencies(once)), end="\n\n")
    stops = sorted({(trial.duration or 0, trial.interval or 0) for trial, _ in again})
    print(f"interval form, {LENGTH:.0f} s: they stop for D and run for I seconds; (D, I) =", end="")
    print(*(f" ({duration:g}, {interval:g})" for duration, interval in stops))
    print("\n".join(mistakes(again)), end="\n\n")
    missed = missed_goals(once, again)
    for goal in missed:
        print(f"flip, 1 ping/s: {goal}")
    return missed


if __name__ == "__main__":
    sys.exit(main())
