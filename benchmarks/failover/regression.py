"""Compare the crash failover of this checkout and of an earlier commit, with 1 and 1,000 VIPs.

Run it as root: python -m benchmarks.failover.regression COMMIT
"""

from __future__ import annotations

import argparse
import compileall
import os
import random
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from statistics import median, quantiles

from benchmarks.failover.flip_program import BASELINE, ROOT
from benchmarks.failover.grid import Grid, Results
from benchmarks.failover.intervals import ATTEMPTS, TIMERS, export
from benchmarks.failover.prober import PERIOD
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.table import markdown, seconds
from benchmarks.failover.trial import Trial
from tests.real.network.namespaces import unavailable

BUILDS = ("flip", "baseline")
# The timers by number of VIPs. They are short, because the scatter of long ones hides a slowdown.
SIZES = {1: "-fastest", 1000: "-fast"}
MIN_RUNS = 5
RESAMPLES = 2000


def difference_interval(new: Sequence[float], old: Sequence[float]) -> tuple[float, float]:
    """Return the 95 % bootstrap interval of the difference between two medians."""
    generator = random.Random(0)

    def resampled(gaps: Sequence[float]) -> float:
        return median(generator.choices(gaps, k=len(gaps)))

    cuts = quantiles([resampled(new) - resampled(old) for _ in range(RESAMPLES)], n=40)
    return cuts[0], cuts[-1]


def is_slower(new: Sequence[float], old: Sequence[float]) -> bool:
    """Return whether the new gaps are longer than chance and the probe period explain."""
    low, _ = difference_interval(new, old)
    return round(low, 3) > PERIOD


def row(vips: int, new: Sequence[float], old: Sequence[float]) -> list[str]:
    """Return the cells for one number of VIPs."""
    low, high = difference_interval(new, old)
    difference = median(new) - median(old)
    return [
        f"{vips:,}",
        TIMERS[SIZES[vips]],
        *(f"{seconds(median(gaps))} ({seconds(max(gaps))})" for gaps in (new, old)),
        f"{1000 * difference:+.0f} ms ({1000 * low:+.0f} to {1000 * high:+.0f})",
        "SLOWER" if is_slower(new, old) else "not measurably slower",
    ]


def main() -> int:
    """Run the trials and print the table; return 1 if a trial failed or this checkout is slower."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="the earlier build")
    parser.add_argument("--runs", type=int, default=15, help="crashes per cell (%(default)s)")
    parser.add_argument("--realtime", action="store_true", help="real-time priority for the labs")
    parser.add_argument("--vips", nargs="+", type=int, choices=SIZES, help="only these sizes")
    args = parser.parse_args()
    sizes = {vips: SIZES[vips] for vips in args.vips or SIZES}
    if args.runs < MIN_RUNS:
        parser.error(f"--runs must be at least {MIN_RUNS}")
    if lacking := missing(["ip", "bridge", "nft"]) or unavailable():
        parser.error(lacking)
    install_signal_handlers()
    compileall.compile_dir(ROOT / "flip", quiet=1)
    wanted = [
        Trial(build + timers, "crash", vips, run, one_owner=True, brief=True)
        for vips, timers in sizes.items()
        for run in range(1, args.runs + 1)
        for build in BUILDS
    ]
    with tempfile.TemporaryDirectory(prefix="flip-baseline-") as directory:
        try:
            export(args.commit, directory)
        except subprocess.CalledProcessError:
            parser.error(f"cannot export {args.commit}; name a commit of this repository")
        os.environ[BASELINE] = directory
        results = Results(Path(directory, "results.jsonl"))
        for _ in range(ATTEMPTS):
            if results.missing(wanted):
                Grid(results, 1, realtime=args.realtime).run(wanted)
    if failed := results.missing(wanted):
        print(f"{len(failed)} trials failed {ATTEMPTS} times; see the reasons above")
        return 1
    gaps: dict[tuple[int, str], list[float]] = {}
    for trial, outcome in results.of(wanted):
        gaps.setdefault((trial.addresses, trial.program), []).append(outcome.gap.median)
    rows = [["VIPs", "timers", "this checkout", args.commit, "difference (95 %)", "verdict"]]
    slower = False
    for vips, timers in sizes.items():
        new, old = (gaps[vips, build + timers] for build in BUILDS)
        rows.append(row(vips, new, old))
        slower |= is_slower(new, old)
    print("\n".join(markdown(rows)))
    return int(slower)


if __name__ == "__main__":
    sys.exit(main())
