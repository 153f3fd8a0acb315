"""Compare flip with keepalived and serf under the same faults, in network namespaces.

Each trial has its own temporary network: three nodes and a client on one switch. The client probes
every address continuously, and each kernel reports the addresses that are added and removed.
Results are appended to a file, so an interrupted run resumes.

Requires root and these programs: apt install keepalived serf iputils-arping nftables.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.failover import idle_cost, leak, service_check, stages, traces
from benchmarks.failover.contenders import PROGRAMS
from benchmarks.failover.faults import FAULTS
from benchmarks.failover.goals import verdicts
from benchmarks.failover.grid import Grid, Results, trials
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.table import lines
from tests.real.network.namespaces import unavailable

TOOLS = ("ip", "bridge", "nft")
REPORTS = {
    "excerpt": (
        "trace the kernel events and packets of a failover and a lease expiry",
        traces.excerpts,
    ),
    "leak": ("print the daemons' memory and open files over 10,000 handovers", leak.show),
    "profile": ("print the CPU time per moved address, by stage", stages.show),
    "rest": ("print the idle cost of an owner of many addresses", idle_cost.show),
    "service-check": ("print the responses of a service that fails under load", service_check.show),
}
QUICK = ("crash", "stop", "return", "agent", "freeze")
DEFAULT_PROGRAMS = [name for name, entry in PROGRAMS.items() if entry.usual]
RESULTS = Path("failover.jsonl")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the trials and print the tables; return 1 if a trial failed, 2 if none can run."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.failover",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--quick", action="store_true", help="a sample in about ten minutes")
    parser.add_argument(
        "--programs",
        nargs="+",
        choices=PROGRAMS,
        default=DEFAULT_PROGRAMS,
        metavar="PROGRAM",
        help=", ".join(PROGRAMS),
    )
    parser.add_argument(
        "--faults", nargs="+", choices=FAULTS, metavar="FAULT", help=", ".join(FAULTS)
    )
    parser.add_argument("--addresses", nargs="+", type=int, metavar="N", help="(1 50)")
    parser.add_argument(
        "--one-owner", action="store_true", help="give one server all addresses (even shares)"
    )
    parser.add_argument("--runs", type=int, help="repetitions of each trial (5)")
    parser.add_argument("--parallel", type=int, default=4, help="concurrent labs (4)")
    parser.add_argument(
        "--realtime", action="store_true", help="use real-time priority, for a busy host"
    )
    parser.add_argument("--minutes", type=float, default=float("inf"), help="start no trial later")
    parser.add_argument("--results", type=Path, default=RESULTS, help=f"the file ({RESULTS})")
    parser.add_argument("--logs", type=Path, help="keep the programs' files in this directory")
    parser.add_argument("--table", action="store_true", help="only print the stored results")
    report = parser.add_mutually_exclusive_group()
    for name, (text, _) in REPORTS.items():
        report.add_argument(f"--{name}", action="store_const", const=name, dest="report", help=text)
    args = parser.parse_args(arguments)
    install_signal_handlers()
    if args.report:
        return _show(args.report)
    faults = args.faults or (QUICK if args.quick else list(FAULTS))
    addresses = args.addresses or ([50] if args.quick else [1, 50])
    runs = args.runs or (1 if args.quick else 5)
    wanted = trials(args.programs, faults, addresses, runs, one_owner=args.one_owner)
    results, failed = Results(args.results), []
    if not args.table:
        if not _can_run([tool for name in args.programs for tool in PROGRAMS[name].needs]):
            return 2
        deadline = time.monotonic() + 60 * args.minutes
        grid = Grid(results, args.parallel, deadline, args.realtime, args.logs)
        grid.run(wanted)
        failed = grid.failed
    known = list(results.of(wanted))
    print("\n".join(lines(known)))
    for met, text in verdicts(known):
        if not met:
            print(f"goal missed: {text}")
    for text in failed:
        print(f"failed: {text}")
    return int(bool(failed))


def _show(name: str) -> int:
    if not _can_run(["tcpdump"] if name == "excerpt" else []):
        return 2
    return int(REPORTS[name][1]() is False)


def _can_run(needed: Sequence[str]) -> bool:
    """Return whether all prerequisites are met, and print those that are not."""
    lacking = missing([*TOOLS, *needed]) or unavailable()
    if lacking:
        print(f"benchmarks.failover: {lacking}", file=sys.stderr)
    return not lacking


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
