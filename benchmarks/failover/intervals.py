"""Failover time and idle cost at three intervals: this checkout, keepalived and an earlier release.

Run it as root: python -m benchmarks.failover.intervals
"""

from __future__ import annotations

import argparse
import compileall
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from statistics import median

from benchmarks.failover.flip_program import BASELINE, ROOT
from benchmarks.failover.grid import Grid, Results, trials
from benchmarks.failover.lab import MEGABYTE
from benchmarks.failover.measures import Outcome
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.trial import Trial
from tests.network.namespaces import unavailable

PROGRAMS = ("flip", "baseline", "keepalived")
TIMERS = {"": "default timers", "-fast": "0.1 s timers", "-fastest": "0.02 s timers"}
# The fault, the key in `TIMERS`, the number of VIPs, and the divisor of the number of runs.
CELLS = (
    *(("crash", timers, 1, 1) for timers in TIMERS),
    ("crash", "-fast", 1000, 1),
    ("stop", "", 1, 3),
    ("return", "", 1, 3),
)


def export(commit: str, directory: str) -> None:
    """Extract a commit's sources, and compile both trees so that neither starts more slowly."""
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit, "flip", "twisted"])
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
    for root in (Path(directory), ROOT):
        compileall.compile_dir(root / "flip", quiet=1)


def is_brief(trial: Trial) -> bool:
    """Return whether an outage is so short that another lab's startup could double it."""
    return trial.fault != "crash" or trial.program.endswith("-fastest")


def row(title: str, cells: list[str], values: list[float]) -> None:
    """Print one table row, with the ratios of the first value to the others."""
    ratios = [f"{values[0] / value:.2f}" if value else "-" for value in values[1:]]
    print("|", " | ".join([title, *cells, *ratios]), "|")


def report(found: dict[tuple[str, str, int], list[list[Outcome]]]) -> None:
    """Print the medians as a Markdown table, with the worst gap in parentheses."""

    def cost(title: str, timers: str, unit: str, value: Callable[[Outcome], float]) -> None:
        medians = [median(map(value, runs)) for runs in found["crash", timers, 1]]
        row(title, [unit.format(one) for one in medians], medians)

    print("| |", " | ".join([*PROGRAMS, *(f"flip / {name}" for name in PROGRAMS[1:])]), "|")
    for (fault, timers, count), programs in found.items():
        gaps = [[1000 * one.gap.median for one in runs] for runs in programs]
        cells = [f"{median(one):.0f} ({max(one):.0f}) ms" for one in gaps]
        row(
            f"{fault}, {count:,} VIP{'s' * (count > 1)}, {TIMERS[timers]}",
            cells,
            [*map(median, gaps)],
        )
    for timers, title in TIMERS.items():
        cost(f"idle CPU, {title}", timers, "{:.2f} %", lambda one: one.costs.idle)
    cost("memory (RSS)", "", "{:.1f} MiB", lambda one: one.costs.rss * MEGABYTE / 2**20)
    for at, name in enumerate(PROGRAMS):
        runs = [one for programs in found.values() for one in programs[at]]
        overlaps = sum(one.two.worst > 0 for one in runs)
        print(f"{name}: two owners in {overlaps} of {len(runs)} trials")


def main() -> int:
    """Run the missing trials and print the table; return 1 if a trial failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", default="8b399aa", help="the earlier commit (%(default)s)")
    parser.add_argument("--runs", type=int, default=15, help="crashes per cell (%(default)s)")
    parser.add_argument("--parallel", type=int, default=3, help="labs at once (%(default)s)")
    parser.add_argument("--results", type=Path, default=Path("intervals.jsonl"), help="resumable")
    args = parser.parse_args()
    if lacking := missing(["ip", "bridge", "nft", "keepalived"]) or unavailable():
        parser.error(lacking)
    install_signal_handlers()
    wanted = {
        (fault, timers, count): [
            trials([name + timers], [fault], [count], max(1, args.runs // divisor), one_owner=True)
            for name in PROGRAMS
        ]
        for fault, timers, count, divisor in CELLS
    }
    results = Results(args.results)
    everything = [trial for cell in wanted.values() for runs in cell for trial in runs]
    everything.sort(key=lambda trial: trial.run)
    with tempfile.TemporaryDirectory(prefix="flip-baseline-") as directory:
        export(args.baseline, directory)
        os.environ[BASELINE] = directory
        Grid(results, args.parallel).run([one for one in everything if not is_brief(one)])
        Grid(results, 1).run([one for one in everything if is_brief(one)])
    if lacking_trials := results.missing(everything):
        print(f"{len(lacking_trials)} trials failed; run the same command again to repeat them")
        return 1
    report({
        key: [[outcome for _, outcome in results.of(runs)] for runs in cell]
        for key, cell in wanted.items()
    })  # fmt: skip
    return 0


if __name__ == "__main__":
    sys.exit(main())
