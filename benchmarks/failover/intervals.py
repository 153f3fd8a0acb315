"""Failover time and idle cost at three intervals: this checkout beside keepalived.

Run it as root: python -m benchmarks.failover.intervals
"""

from __future__ import annotations

import argparse
import compileall
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.failover.cpu_limit import half_a_cpu
from benchmarks.failover.flip_program import BASELINE, ROOT
from benchmarks.failover.grid import Grid, Results
from benchmarks.failover.lab import MEGABYTE
from benchmarks.failover.measures import Outcome
from benchmarks.failover.prober import PERIOD
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.trial import Trial
from tests.real.network.namespaces import unavailable

TIMERS = {"": "defaults", "-fast": "100/200 ms", "-fastest": "20/40 ms"}
FINE_PERIOD = 0.001  # seconds between probes at 20/40 ms, where 5 ms are a tenth of the outage
IDLE_RUNS = 5  # trials per cell that measure the idle cost, and watch for late moves
ATTEMPTS = 3  # per trial, because one that the host disturbs is discarded


class Scenario(NamedTuple):
    """One row of the table.

    :ivar timers: a key of `TIMERS`.
    """

    fault: str
    timers: str
    vips: int = 1
    half_cpu: bool = False

    @property
    def title(self) -> str:
        """The row heading."""
        vips = f"{self.vips:,} VIP{'s' * (self.vips > 1)}"
        return f"{self.fault}, {vips}, {TIMERS[self.timers]}{', half a CPU' * self.half_cpu}"

    @property
    def period(self) -> float:
        """The seconds between the client's probes."""
        return FINE_PERIOD if self.timers == "-fastest" else PERIOD

    def trials(self, program: str, crashes: int) -> list[Trial]:
        """Return a program's trials; a handover varies less than a crash, and needs fewer."""
        runs = crashes if self.fault == "crash" else max(1, crashes // 3)
        return [
            Trial(
                program + self.timers,
                self.fault,
                self.vips,
                run,
                one_owner=True,
                half_cpu=self.half_cpu,
                brief=self._is_brief(run),
                period=self.period,
            )
            for run in range(1, runs + 1)
        ]

    def _is_brief(self, run: int) -> bool:
        if not self.timers:
            return False  # the cluster needs the idle time to settle after its start
        return self.vips > 1 or run > IDLE_RUNS or self.period != PERIOD


# The highest accepted ratio of flip's median outage to keepalived's.
TARGETS = {
    Scenario("crash", ""): 0.8,
    Scenario("crash", "-fast"): 0.8,
    Scenario("crash", "-fastest"): 0.85,
    Scenario("crash", "-fast", 1000): 0.8,
}


def idle_trials(program: str, timers: str, crashes: int) -> list[Trial]:
    """Return the trials that measure a program's idle cost.

    They all have the usual probe period, because the probes share CPUs and caches with the daemons.
    Where the crashes have that period too, these are the first of them.
    """
    runs = range(1, min(crashes, IDLE_RUNS) + 1)
    return [Trial(program + timers, "crash", 1, run, one_owner=True) for run in runs]


def scenarios(*, handovers: bool) -> list[Scenario]:
    """Return the rows that this host can measure."""
    found = [*(Scenario("crash", timers) for timers in TIMERS), Scenario("crash", "-fast", 1000)]
    try:
        with half_a_cpu(()):
            found.append(found[-1]._replace(half_cpu=True))
    except OSError as error:
        print(f"omitting the row for half a CPU: {error}")
    return [*found, Scenario("stop", ""), Scenario("return", "")] if handovers else found


def export(commit: str, directory: str) -> None:
    """Extract and compile a commit's sources."""
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit, "flip", "twisted"])
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
    compileall.compile_dir(Path(directory, "flip"), quiet=1)


def runs_alone(trial: Trial) -> bool:
    """Return whether an outage is so short that another lab's startup would distort it."""
    return trial.fault != "crash" or "-fast" in trial.program


def row(title: str, cells: list[str], values: list[float]) -> None:
    """Print one table row, with the ratios of the first value to the others."""
    ratios = [f"{values[0] / value:.2f}" if value else "-" for value in values[1:]]
    print("|", " | ".join([title, *cells, *ratios]), "|")


def verdict(scenario: Scenario, flip: Sequence[Outcome], keepalived: Sequence[Outcome]) -> str:
    """Return a line that compares the ratio of the median outages with the scenario's target."""
    flip_gap = median(outcome.gap.median for outcome in flip)
    keepalived_gap = median(outcome.gap.median for outcome in keepalived)
    ratio = round(flip_gap / keepalived_gap, 3)
    target = TARGETS[scenario]
    result = "met" if ratio <= target else "MISSED"
    return f"{scenario.title}: {ratio:.3f} of keepalived's outage, target {target:.2f}: {result}"


def report(
    names: Sequence[str],
    found: dict[Scenario, list[list[Outcome]]],
    idle: dict[str, list[list[Outcome]]],
) -> None:
    """Print the medians as a Markdown table, with the worst gap in parentheses, and the verdicts.

    :param found: by scenario, the outcomes of each program in `names`.
    :param idle: the same for the idle cost, by timers.
    """

    def cost(title: str, timers: str, unit: str, value: Callable[[Outcome], float]) -> None:
        medians = [median(map(value, runs)) for runs in idle[timers]]
        row(title, [unit.format(one) for one in medians], medians)

    print("| |", " | ".join([*names, *(f"flip / {name}" for name in names[1:])]), "|")
    print("|---" * 2 * len(names) + "|")
    for scenario, programs in found.items():
        gaps = [[1000 * one.gap.median for one in runs] for runs in programs]
        cells = [f"{median(one):.0f} ({max(one):.0f}) ms" for one in gaps]
        row(scenario.title, cells, [*map(median, gaps)])
    for timers, title in TIMERS.items():
        cost(f"idle CPU, {title}", timers, "{:.2f} %", lambda one: one.costs.idle)
    cost("memory (RSS)", "", "{:.1f} MiB", lambda one: one.costs.rss * MEGABYTE / 2**20)
    for at, name in enumerate(names):
        runs = [one for programs in found.values() for one in programs[at]]
        overlaps = sum(one.two.worst > 0 for one in runs)
        print(f"{name}: two owners in {overlaps} of {len(runs)} trials")
    for scenario in TARGETS:
        flip, keepalived, *_ = found[scenario]
        print(verdict(scenario, flip, keepalived))


def main() -> int:
    """Run the missing trials and print the table; return 1 if a trial failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", metavar="COMMIT", help="add a column for an earlier build")
    parser.add_argument("--handovers", action="store_true", help="add a stop and a failback")
    parser.add_argument("--runs", type=int, default=15, help="crashes per cell (%(default)s)")
    parser.add_argument("--parallel", type=int, default=3, help="labs at once (%(default)s)")
    parser.add_argument("--results", type=Path, default=Path("intervals.jsonl"), help="resumable")
    args = parser.parse_args()
    if lacking := missing(["ip", "bridge", "nft", "keepalived"]) or unavailable():
        parser.error(lacking)
    install_signal_handlers()
    names = ["flip", "keepalived", *(["baseline"] if args.baseline else [])]
    wanted = {
        scenario: [scenario.trials(name, args.runs) for name in names]
        for scenario in scenarios(handovers=args.handovers)
    }
    idle = {timers: [idle_trials(name, timers, args.runs) for name in names] for timers in TIMERS}
    compileall.compile_dir(ROOT / "flip", quiet=1)
    results = Results(args.results)
    rows = [*wanted.values(), *idle.values()]
    distinct = dict.fromkeys(trial for cells in rows for runs in cells for trial in runs)
    everything = sorted(distinct, key=lambda trial: trial.run)
    with tempfile.TemporaryDirectory(prefix="flip-baseline-") as directory:
        if args.baseline:
            export(args.baseline, directory)
            os.environ[BASELINE] = directory
        for _ in range(ATTEMPTS):
            Grid(results, args.parallel).run([one for one in everything if not runs_alone(one)])
            Grid(results, 1).run([one for one in everything if runs_alone(one)])
            if not results.missing(everything):
                break
    if lacking_trials := results.missing(everything):
        print(f"{len(lacking_trials)} trials failed; run the same command again to repeat them")
        return 1

    def outcomes(cells: list[list[Trial]]) -> list[list[Outcome]]:
        return [[outcome for _, outcome in results.of(runs)] for runs in cells]

    found = {scenario: outcomes(cells) for scenario, cells in wanted.items()}
    report(names, found, {timers: outcomes(cells) for timers, cells in idle.items()})
    return 0


if __name__ == "__main__":
    sys.exit(main())
