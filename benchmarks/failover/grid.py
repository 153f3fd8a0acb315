"""Runs many trials in parallel labs, and stores each result as soon as it is available."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from pathlib import Path
from typing import Any

from benchmarks.failover.faults import FAULTS
from benchmarks.failover.measures import Costs, Outcome, Spread, host_stall
from benchmarks.failover.trial import FEW, READY, Trial
from flip.config.sections.address_settings import sweep

ROOT = Path(__file__).parents[2]
REALTIME = ["chrt", "--rr", "10"]
MAX_STALL = 0.3  # seconds; a trial with a longer host stall is discarded
QUEUES = Path("/proc/net/softnet_stat")
BACKLOG = Path("/proc/sys/net/core/netdev_max_backlog")
MIN_BACKLOG = 20_000  # frames; a few labs of 50 addresses overflow shorter queues
LOOP = "while True: pass"
SPREADS = ("gap", "gap_after", "two", "none")
Result = tuple[Trial, Outcome]


class Results:
    """The stored results: one line of JSON per trial.

    :param path: the results file.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._known: dict[Trial, Outcome] = {}
        self._lock = threading.Lock()
        path.parent.mkdir(parents=True, exist_ok=True)
        if path.exists():
            for line in path.read_text().splitlines():
                entry = json.loads(line)
                self._known[Trial(**entry["trial"])] = outcome(entry["outcome"])

    def add(self, trial: Trial, found: Outcome) -> None:
        """Store the outcome of a trial."""
        entry = {"trial": asdict(trial), "outcome": asdict(found)}
        with self._lock, self._path.open("a") as file:
            self._known[trial] = found
            file.write(json.dumps(entry) + "\n")

    def missing(self, trials: Iterable[Trial]) -> list[Trial]:
        """Return the trials that have no result yet."""
        return [trial for trial in trials if trial not in self._known]

    def of(self, trials: Iterable[Trial]) -> Iterator[Result]:
        """Yield the stored results of these trials."""
        for trial in trials:
            if trial in self._known:
                yield trial, self._known[trial]


def outcome(fields: dict[str, Any]) -> Outcome:
    """Build an outcome from its JSON fields."""
    spreads = {name: Spread(**fields[name]) for name in SPREADS}
    return Outcome(**{**fields, **spreads, "costs": Costs(**fields["costs"])})


def trials(
    programs: Sequence[str],
    faults: Sequence[str],
    addresses: Sequence[int],
    runs: int,
    *,
    one_owner: bool = False,
) -> list[Trial]:
    """Return every combination, ordered so that each repetition completes before the next."""
    return [
        Trial(program, fault, count, run, one_owner)
        for run in range(1, runs + 1)
        for count in addresses
        for fault in faults
        for program in programs
    ]


def dropped_frames(text: str) -> int:
    """Return the number of frames that the kernel dropped because a per-CPU queue was full.

    All labs share these queues, so a lab that fills one disturbs the others.

    :param text: the contents of /proc/net/softnet_stat: one hexadecimal line per CPU.
    """
    return sum(int(line.split()[1], 16) for line in text.splitlines())


def backlog_advice(backlog: int) -> str:
    """Return advice if the queues are too short for parallel labs, or an empty string."""
    if backlog >= MIN_BACKLOG:
        return ""
    return (
        f"the kernel drops frames when {backlog} are queued for a CPU, and trials in which"
        f" it does are discarded: sysctl -w net.core.netdev_max_backlog={MIN_BACKLOG}"
    )


class Grid:
    """Runs trials.

    :param parallel: the number of concurrent labs.
    :param deadline: no trial starts after this time (`time.monotonic`).
    :param realtime: whether labs run with real-time priority.
    :param kept: a directory in which to keep the programs' files, or None.
    :ivar failed: a description of each failed trial.
    """

    def __init__(
        self,
        results: Results,
        parallel: int,
        deadline: float = float("inf"),
        realtime: bool = False,
        kept: Path | None = None,
    ) -> None:
        self.failed: list[str] = []
        self._results = results
        self._parallel = parallel
        self._deadline = deadline
        self._realtime = realtime
        self._kept = kept
        self._running: set[subprocess.Popen[str]] = set()
        self._lost: dict[Trial, int] = {}  # dropped frames at the start of each trial
        self._left = 0
        self._lock = threading.Lock()

    def run(self, wanted: Sequence[Trial]) -> None:
        """Run the missing trials, and report progress on stderr.

        Independent trials run first, in parallel. Those with busy loops follow, in batches under
        the same load. Those that fill the kernel's neighbour table, which all namespaces share, run
        last and one at a time.
        """
        if advice := backlog_advice(int(BACKLOG.read_text())):
            print(advice, file=sys.stderr, flush=True)
        missing = self._results.missing(wanted)
        self._left = len(missing)
        few = [trial for trial in missing if trial.addresses <= FEW]
        unloaded = [trial for trial in few if not FAULTS[trial.fault].loops]
        loaded = [trial for trial in few if FAULTS[trial.fault].loops]
        many = [trial for trial in missing if trial.addresses > FEW]
        try:
            self._run_in_parallel(unloaded)
            for first in range(0, len(loaded), self._parallel):
                self._run_under_load(loaded[first : first + self._parallel])
            for trial in many:
                (self._run_under_load if FAULTS[trial.fault].loops else self._run_alone)([trial])
        finally:
            self._end()

    def _run_in_parallel(self, chosen: Sequence[Trial]) -> None:
        with ThreadPoolExecutor(self._parallel) as pool:
            try:
                list(pool.map(self._perform, chosen))
            except BaseException:
                self._deadline = 0  # cancels the queued trials
                self._end()  # stops the running trials
                raise

    def _run_alone(self, alone: Sequence[Trial]) -> None:
        for trial in alone:
            self._perform(trial)

    def _perform(self, trial: Trial) -> None:
        if time.monotonic() < self._deadline:
            self._finish(trial, self._start(trial))

    def _run_under_load(self, batch: Sequence[Trial]) -> None:
        """Run several trials under the same busy loops."""
        if time.monotonic() >= self._deadline:
            return
        fault = FAULTS[batch[0].fault]
        running = [(trial, self._start(trial)) for trial in batch]
        ready = [
            process
            for _, process in running
            if process.stdout is not None and process.stdout.readline().strip() == READY
        ]
        loops = [subprocess.Popen([sys.executable, "-c", LOOP]) for _ in range(fault.loops)]
        try:
            _release(ready)
            time.sleep(fault.seconds or 0)
        finally:
            for loop in loops:
                loop.kill()
                loop.wait()
        _release(ready)
        for trial, process in running:
            self._finish(trial, process)

    def _start(self, trial: Trial) -> subprocess.Popen[str]:
        self._lost[trial] = dropped_frames(QUEUES.read_text())
        words = [json.dumps(asdict(trial)), str(self._kept or "")]
        # No real-time priority if the programs must compete with busy loops.
        first = [] if FAULTS[trial.fault].loops or not self._realtime else REALTIME
        process = subprocess.Popen(
            [*first, sys.executable, "-m", "benchmarks.failover.trial", *words],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
            cwd=ROOT,
        )  # fmt: skip
        with self._lock:
            self._running.add(process)
        return process

    def _finish(self, trial: Trial, process: subprocess.Popen[str]) -> None:
        output, errors = process.communicate()
        lost = dropped_frames(QUEUES.read_text()) - self._lost.pop(trial)
        with self._lock:
            self._running.discard(process)
            self._left -= 1
        what = f"{trial.program}, {trial.fault}, {trial.addresses} addresses, run {trial.run}"
        if process.returncode:
            error = (errors.strip().splitlines() or [f"exit status {process.returncode}"])[-1]
            self._fail(f"{what}: {error}")
            return
        found = outcome(json.loads(output.splitlines()[-1]))
        if (stall := host_stall(found)) > MAX_STALL + sweep(trial.addresses):
            self._fail(f"{what}: discarded, because the host stalled for {stall:.1f} s")
            return
        if lost:
            self._fail(f"{what}: discarded, because the host dropped {lost} frames")
            return
        self._results.add(trial, found)
        line = f"{self._left} left; {what}: gap {found.gap.median:.3f} s,"
        line += f" after {found.gap_after.median:.3f} s, two owners {found.two.median:.3f} s"
        print(line, file=sys.stderr, flush=True)

    def _fail(self, words: str) -> None:
        self.failed.append(words)
        print(f"FAILED {words}", file=sys.stderr, flush=True)

    def _end(self) -> None:
        """Terminate the running labs, and wait for their cleanup."""
        with self._lock:
            running = list(self._running)
        for process in running:
            process.terminate()
        for process in running:
            process.wait()


def _release(processes: Iterable[subprocess.Popen[str]]) -> None:
    for process in processes:
        assert process.stdin is not None
        process.stdin.write("\n")
        process.stdin.flush()
