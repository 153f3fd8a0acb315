"""Measure the cost of many systems, beside one large system and beside keepalived.

Run it as root. It exits with 1 if a target is missed or a trial fails.
"""

from __future__ import annotations

import argparse
import compileall
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from pathlib import Path
from unittest import SkipTest

from benchmarks.failover.flip_program import BASELINE, ROOT
from benchmarks.failover.lab import NotStable
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.systems.report import report, verdicts
from benchmarks.failover.systems.trial import (
    RELEASE,
    SETUPS,
    USUAL_ROWS,
    Sample,
    idle_samples,
    perform,
)
from benchmarks.failover.trial import lab_directory
from tests.real.end_to_end.releases import installed_release
from tests.real.network.namespaces import unavailable


@contextmanager
def _step(name: str, logs: Path | None, failures: list[str]) -> Iterator[Path]:
    """Provide the directory of a measurement, and add a line to `failures` if it fails."""
    print(f"measuring {name}", file=sys.stderr)
    try:
        with lab_directory(logs / name if logs else None) as directory:
            yield directory
    except subprocess.CalledProcessError as error:
        failures.append(f"- **Failed**: {name}: {error} {error.stderr.strip()}")
    except (NotStable, subprocess.TimeoutExpired) as error:
        failures.append(f"- **Failed**: {name}: {error}")


def main() -> int:
    """Run the trials, print the report, and return the exit status."""
    parser = argparse.ArgumentParser("python -m benchmarks.failover.systems", description=__doc__)
    parser.add_argument("--rows", nargs="+", choices=SETUPS, default=USUAL_ROWS, help="only these")
    parser.add_argument("--runs", type=int, default=3, help="trials per row (%(default)s)")
    parser.add_argument("--logs", type=Path, metavar="DIR", help="keep the files of each trial")
    args = parser.parse_args()
    if args.runs < 1:
        parser.error("--runs must be at least 1")
    tools = [tool for row in args.rows for tool in SETUPS[row].program.needs]
    if lacking := missing(["ip", "bridge", "nft", *tools]) or unavailable():
        parser.error(lacking)
    if "release" in args.rows:
        try:
            os.environ[BASELINE] = str(installed_release(RELEASE))
        except SkipTest as error:
            parser.error(str(error))
    install_signal_handlers()
    compileall.compile_dir(ROOT / "flip", quiet=1)
    setups = {row: SETUPS[row] for row in args.rows}
    results: dict[str, list[Sample]] = {row: [] for row in setups}
    failures: list[str] = []
    with _step("idle", args.logs, failures) as directory:
        for row, sample in idle_samples(setups, args.runs, directory):
            results[row].append(sample)
    # The rows alternate, so that a change in the host's load affects all alike.
    for run, row in product(range(1, args.runs + 1), setups):
        with _step(f"{row}-{run}", args.logs, failures) as directory:
            results[row].append(perform(setups[row], run, directory))
    print("\n".join([*report(results), *failures]))
    all_met = all(verdict.met for verdict in verdicts(results))
    return 0 if all_met and not failures else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
