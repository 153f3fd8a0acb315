"""Compare flip with keepalived under partial failures, and judge the outages and `flip health`.

Requires root and: apt install keepalived iputils-arping iputils-ping nftables e2fsprogs.
"""

from __future__ import annotations

import argparse
import compileall
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path

from benchmarks.failover.flip_program import ROOT
from benchmarks.failover.lab import InstrumentFailed, NotStable
from benchmarks.failover.partial.fault import InvalidTrial
from benchmarks.failover.partial.measures import Result
from benchmarks.failover.partial.programs import PROGRAMS
from benchmarks.failover.partial.report import Cell, details, report
from benchmarks.failover.partial.scenarios import CLUSTERS, SCENARIOS
from benchmarks.failover.partial.trial import PartialTrial
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.trial import lab_directory
from flip.errors import ControlUnavailable
from tests.real.network.namespaces import unavailable

TOOLS = ("ip", "bridge", "nft", "keepalived", "arping", "ping", "fsfreeze", "mkfs.ext4")
ATTEMPTS = 2
FAILURES = (
    InvalidTrial,
    NotStable,
    InstrumentFailed,
    ControlUnavailable,
    subprocess.TimeoutExpired,
)


def attempt(cell: Cell, logs: Path | None, cancelled: threading.Event) -> Result | None:
    """Return the result of a cell's first valid trial, however bad; None if there was none."""
    scenario = SCENARIOS[cell.scenario]
    kept = logs / "-".join(map(str, cell)) if logs else None
    for _ in range(ATTEMPTS):
        try:
            with lab_directory(kept) as directory:
                trial = PartialTrial(cell.program, scenario, cell.nodes, directory, cancelled)
                result = trial.perform()
        except subprocess.CalledProcessError as error:
            sys.stderr.write(f"DISCARDED {cell}: {error} {error.stderr}\n")
        except FAILURES as error:
            sys.stderr.write(f"DISCARDED {cell}: {error}\n")
        else:
            sys.stderr.write(details(cell, result) + "\n")
            return result
    return None


def main() -> int:
    """Run the trials and print the table; return 1 if a row is missing or not acceptable."""
    parser = argparse.ArgumentParser("python -m benchmarks.failover.partial", description=__doc__)
    parser.add_argument(
        "--faults", nargs="+", choices=SCENARIOS, metavar="FAULT", help=", ".join(SCENARIOS)
    )
    parser.add_argument("--nodes", nargs="+", type=int, choices=CLUSTERS, help="cluster sizes")
    parser.add_argument("--parallel", type=int, default=6, help="labs at once (%(default)s)")
    parser.add_argument("--logs", type=Path, help="keep logs and timelines in this directory")
    args = parser.parse_args()
    if args.parallel < 1:
        parser.error("--parallel must be at least 1")
    if lacking := missing(TOOLS) or unavailable():
        parser.error(lacking)
    install_signal_handlers()
    compileall.compile_dir(ROOT / "flip", quiet=1)
    combinations = product(args.nodes or CLUSTERS, args.faults or SCENARIOS, PROGRAMS)
    cells = [Cell(scenario, nodes, program) for nodes, scenario, program in combinations]
    cancelled = threading.Event()
    with ThreadPoolExecutor(args.parallel) as pool:
        try:
            futures = {cell: pool.submit(attempt, cell, args.logs, cancelled) for cell in cells}
            results = {cell: future.result() for cell, future in futures.items()}
        finally:
            cancelled.set()
    acceptable, lines = report(results)
    print("\n".join(lines))
    return int(not acceptable)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
