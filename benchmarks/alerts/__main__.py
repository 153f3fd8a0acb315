"""Count the messages that incidents and planned work cause, and time the first.

Run it as root. It exits with 1 if a target is missed or a case cannot finish.
"""

from __future__ import annotations

import argparse
import compileall
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path
from threading import Event

from benchmarks.alerts.cases import CASES, perform
from benchmarks.alerts.results import Result, table
from benchmarks.alerts.site import CLUSTERS, running_site
from benchmarks.failover.flip_program import ROOT
from benchmarks.failover.lab import NotStable
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.trial import lab_directory
from tests.real.network.namespaces import unavailable

STAGGER = 3.0  # seconds between the first labs, because starting nodes keep the CPUs busy


def _measure(cluster: str, case: str, logs: Path | None, interrupted: Event) -> Result:
    try:
        with (
            lab_directory(logs / f"{cluster}-{case}" if logs else None) as directory,
            running_site(cluster, directory, interrupted) as site,
        ):
            result = Result(cluster, case, perform(case, site))
    except subprocess.CalledProcessError as error:
        result = Result(cluster, case, {}, f"{error} {error.stderr.strip()}")
    except (NotStable, subprocess.TimeoutExpired, AssertionError) as error:
        result = Result(cluster, case, {}, str(error))
    print("\n".join(result.lines()), flush=True)
    return result


def main() -> int:
    """Run the cases, print the results, and return the exit status."""
    parser = argparse.ArgumentParser("python -m benchmarks.alerts", description=__doc__)
    parser.add_argument("--clusters", nargs="+", choices=CLUSTERS, default=CLUSTERS)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=CASES)
    parser.add_argument("--parallel", type=int, default=8, help="labs at once (%(default)s)")
    parser.add_argument("--logs", type=Path, metavar="DIR", help="keep the logs and the messages")
    args = parser.parse_args()
    if args.parallel < 1:
        parser.error("--parallel must be at least 1")
    if lacking := missing(["ip", "bridge", "nft", "aiosmtpd"]) or unavailable():
        parser.error(lacking)
    install_signal_handlers()
    compileall.compile_dir(ROOT / "flip", quiet=1)
    interrupted = Event()
    pool = ThreadPoolExecutor(args.parallel)
    try:
        futures = []
        for case, cluster in product(args.cases, args.clusters):
            futures.append(pool.submit(_measure, cluster, case, args.logs, interrupted))
            time.sleep(STAGGER)
        results = [future.result() for future in futures]
    finally:
        interrupted.set()
        pool.shutdown(cancel_futures=True)
    results.sort(key=lambda result: CLUSTERS.index(result.cluster))
    print("", *table(results), sep="\n")
    return 1 if any(result.misses() for result in results) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
