"""All measurements of one contender, on hosts that exist only for them."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from benchmarks.pacemaker.contender import Contender
from benchmarks.pacemaker.costs import WINDOW, measure_costs
from benchmarks.pacemaker.lab import Lab
from benchmarks.pacemaker.outage import InvalidTrial
from benchmarks.pacemaker.results import Results
from benchmarks.pacemaker.trials import DISTURBANCES, measure_outage, restore

IDLE = "idle"  # selects all rows of costs
FEWEST_WINDOWS = 3


def run_series(kind: type[Contender], rows: Sequence[str], runs: int, logs: Path | None) -> Results:
    """Boot a lab, and measure some rows. A failed command or wait ends the series early.

    :param logs: the directory for the hosts' journals.
    :raises Unsafe: a host might be able to reset this machine.
    """
    results = Results()
    with ExitStack() as cleanups:
        lab = Lab(cleanups, kind.tree())
        contender = kind(lab)
        try:
            contender.set_up()
            contender.settle()
            results.versions = contender.versions()
            results.lease = contender.lease()
            if IDLE in rows:
                _watch_idle(contender, max(runs, FEWEST_WINDOWS), results)
            disturbances = [row for row in DISTURBANCES if row in rows]
            for row in disturbances * runs:
                _disturb(contender, row, results)
        except (AssertionError, subprocess.SubprocessError) as error:
            results.invalid.append(f"the series ended early: {error}")
        results.starts = len(lab.starts())
        results.overlaps = lab.overlaps()
        if logs is not None:
            lab.save_journals(logs)
    return results


def _watch_idle(contender: Contender, windows: int, results: Results) -> None:
    time.sleep(WINDOW)  # the start is not idle time
    for _ in range(windows):
        with _trial(IDLE, results):
            _record(measure_costs(contender), results)


def _disturb(contender: Contender, row: str, results: Results) -> None:
    owner = contender.lab.owner()
    with _trial(row, results):
        _record({row: measure_outage(contender, row)}, results)
    restore(contender, owner)


@contextmanager
def _trial(row: str, results: Results) -> Iterator[None]:
    """Record an invalid trial instead of raising it, and the load after any trial."""
    try:
        yield
    except InvalidTrial as error:
        results.invalid.append(f"{row}: {error}")
    results.loads.append(os.getloadavg()[0])


def _record(values: dict[str, float], results: Results) -> None:
    for row, value in values.items():
        results.samples.setdefault(row, []).append(value)
    progress = ", ".join(f"{row} {value:.2f}" for row, value in values.items())
    print(time.strftime("%X"), progress, file=sys.stderr, flush=True)
