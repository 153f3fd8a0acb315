"""Measure what a dead or restarting service costs clients. Run it as root, after `make deb`.

Exit status: 0 all targets met; 1 a missed target; 2 a missing requirement.
"""

from __future__ import annotations

import argparse
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from types import SimpleNamespace

from benchmarks.dead_service.contenders import CONTENDERS, FLIP, RELEASED, Contender
from benchmarks.dead_service.events import HARM, OUTAGES
from benchmarks.dead_service.lab import Lab
from benchmarks.dead_service.results import Results, failures, report
from benchmarks.dead_service.trials import measure_harm, measure_idle, measure_outage
from benchmarks.failover.signals import install_signal_handlers
from tests.real.network.namespaces import unavailable

PARTS = ("idle", "outage", "harm")


def parse_arguments() -> argparse.Namespace:
    """Return the options; exit if they are wrong, or if this machine lacks something."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.dead_service", description=__doc__)
    parser.add_argument("--runs", type=int, default=6, help="events per cell (%(default)s)")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--rows", nargs="+", choices=HARM, default=list(HARM), help="of harm")
    args = parser.parse_args()
    if args.runs < 1:
        parser.error("--runs must be at least 1")
    if reason := unavailable():
        parser.error(reason)
    return args


def measure(args: argparse.Namespace, cleanups: ExitStack) -> dict[str, Results]:
    """Give each contender a lab, and measure all of them side by side."""
    flips = [FLIP, RELEASED]
    names = list(CONTENDERS) if "outage" in args.parts else flips
    pool = cleanups.enter_context(ThreadPoolExecutor(len(names)))
    labs = {name: Lab(SimpleNamespace(addCleanup=cleanups.callback)) for name in names}
    contenders: dict[str, Contender] = {name: CONTENDERS[name](labs[name]) for name in names}
    results = {name: Results() for name in names}

    def idle(name: str) -> None:
        results[name].idle = measure_idle(labs[name])

    def outages(name: str) -> None:
        for row, event in OUTAGES.items():
            trials = (measure_outage(labs[name], contenders[name], event) for _ in range(args.runs))
            results[name].outages[row] = list(trials)

    def harm(name: str) -> None:
        for row in args.rows:
            found = measure_harm(labs[name], contenders[name], HARM[row], args.runs)
            results[name].harm[row] = found
            print(f"{name}, {row}: {found}", file=sys.stderr, flush=True)

    if "idle" in args.parts:
        list(pool.map(idle, flips))
    for lab in labs.values():
        lab.start_client()
    if "outage" in args.parts:
        list(pool.map(outages, names))
    if "harm" in args.parts:
        list(pool.map(harm, flips))
    return results


def main() -> int:
    """Run the benchmark, and print its report."""
    args = parse_arguments()
    install_signal_handlers()
    with ExitStack() as cleanups:
        results = measure(args, cleanups)
    print("\n".join(report(results)))
    messages = list(failures(results))
    for message in messages:
        print(f"FAILED: {message}")
    return 1 if messages else 0


if __name__ == "__main__":
    sys.exit(main())
