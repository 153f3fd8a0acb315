"""Count the requests that fail in planned moves behind HAProxy and nginx. Run it as root.

Exit status: 0 no request failed with connection draining; 1 one did, or a trial was invalid;
2 a missing requirement.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from benchmarks.failover.draining.contenders import CONTENDERS
from benchmarks.failover.draining.proxies import PROXIES
from benchmarks.failover.draining.results import Outcome, Scenario, problems, table
from benchmarks.failover.draining.trial import Trial
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from tests.real.network.namespaces import unavailable

MOVES = {1: 20, 250: 5}  # by the number of VIPs
SHOWN = 20  # problems per trial


def parse_arguments() -> argparse.Namespace:
    """Return the options; exit if they are wrong, or if this machine lacks something."""
    parser = argparse.ArgumentParser(prog=f"python -m {__package__}", description=__doc__)
    parser.add_argument("--contenders", nargs="+", choices=CONTENDERS, default=list(CONTENDERS))
    parser.add_argument("--proxies", nargs="+", choices=PROXIES, default=list(PROXIES))
    parser.add_argument("--vips", nargs="+", type=int, choices=MOVES, default=list(MOVES))
    parser.add_argument("--moves", type=int, help="per trial (20 of one VIP, and 5 of 250)")
    parser.add_argument("--parallel", type=int, default=4, help="concurrent labs (%(default)s)")
    parser.add_argument("--logs", type=Path, metavar="DIR", help="keep logs in this new directory")
    parser.add_argument("--capture", action="store_true", help="add packet captures to the logs")
    args = parser.parse_args()
    if args.parallel < 1 or (args.moves is not None and args.moves < 1):
        parser.error("--moves and --parallel must be at least 1")
    if args.capture and not args.logs:
        parser.error("--capture needs --logs")
    if args.logs and args.logs.exists():
        parser.error(f"{args.logs} already exists")
    tools = ["nft", "curl", "openssl", *args.proxies]
    if "keepalived" in args.contenders:
        tools.append("keepalived")
    if args.capture:
        tools.append("tcpdump")
    if reason := unavailable() or missing(tools):
        parser.error(reason)
    return args


def report(scenario: Scenario, trials: dict[str, Future[Outcome]]) -> bool:
    """Wait for the trials of a scenario, print their results, and return whether they passed."""
    outcomes = {contender: trial.result() for contender, trial in trials.items()}
    print(*table(scenario, outcomes), "", sep="\n", flush=True)
    passed = True
    for contender, outcome in outcomes.items():
        if found := problems(scenario, contender, outcome):
            passed = False
            print(f"FAILED: {contender}", *found[:SHOWN], sep="\n  ", end="\n\n", flush=True)
    return passed


def run(args: argparse.Namespace, directory: Path) -> bool:
    """Run and report all trials, and return whether they passed."""
    cancelled = threading.Event()
    pool = ThreadPoolExecutor(args.parallel)

    def submit(contender: str, scenario: Scenario) -> Future[Outcome]:
        logs = directory / f"{contender}-{scenario.proxy}-{scenario.vips}"
        return pool.submit(Trial(contender, scenario, logs, cancelled, capture=args.capture).run)

    scenarios = [
        Scenario(proxy, vips, args.moves or MOVES[vips])
        for vips in args.vips
        for proxy in args.proxies
    ]
    try:
        trials = {
            scenario: {contender: submit(contender, scenario) for contender in args.contenders}
            for scenario in scenarios
        }
        verdicts = [report(scenario, trials[scenario]) for scenario in scenarios]
        return all(verdicts)
    finally:
        cancelled.set()
        pool.shutdown(cancel_futures=True)


def main() -> int:
    """Run the benchmark, and return its exit status."""
    args = parse_arguments()
    install_signal_handlers()
    print("Failed requests; a table of 20 moves takes about 3 minutes.\n", flush=True)
    try:
        with tempfile.TemporaryDirectory() as scratch:
            passed = run(args, (args.logs or Path(scratch)).resolve())
    except KeyboardInterrupt:
        return 130
    machine = f"{os.cpu_count()} CPUs, Linux {os.uname().release}"
    print(f"{'Passed' if passed else 'FAILED'} on {machine}, load {os.getloadavg()[1]:.1f}.")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
