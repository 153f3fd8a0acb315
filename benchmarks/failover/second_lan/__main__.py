"""Compare flip with keepalived when the owner is cut off from the VIP's LAN, or crashes.

Requires root and: apt install keepalived nftables.
Exit status: 0 all targets met; 1 a missed target; 2 a missing requirement, or a lab that fails.
"""

from __future__ import annotations

import argparse
import compileall
import sys
from collections import defaultdict
from collections.abc import Sequence
from itertools import product
from pathlib import Path

from benchmarks.failover.flip_program import ROOT
from benchmarks.failover.lab import InstrumentFailed, NotStable
from benchmarks.failover.partial.fault import InvalidTrial
from benchmarks.failover.programs import missing
from benchmarks.failover.second_lan.contenders import PROGRAMS, Ipv6VipLan, VipLan
from benchmarks.failover.second_lan.results import report
from benchmarks.failover.second_lan.trial import FAULTS, Cell, measure
from benchmarks.failover.signals import install_signal_handlers
from tests.real.network.namespaces import unavailable

TOOLS = ("ip", "bridge", "nft", "keepalived")
CLUSTERS = (2, 3)
ATTEMPTS = 3


def parse_arguments() -> argparse.Namespace:
    """Return the options; exit if they are wrong, or if this machine lacks something."""
    parser = argparse.ArgumentParser(
        "python -m benchmarks.failover.second_lan", description=__doc__
    )
    parser.add_argument("--runs", type=int, default=15, help="trials per cell (%(default)s)")
    parser.add_argument("--ipv6", action="store_true", help="use an IPv6 VIP")
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    parser.add_argument("--nodes", nargs="+", type=int, choices=CLUSTERS, default=CLUSTERS)
    parser.add_argument("--logs", type=Path, help="keep the programs' logs in this directory")
    args = parser.parse_args()
    if args.runs < 1:
        parser.error("--runs must be at least 1")
    if lacking := missing(TOOLS) or unavailable():
        parser.error(lacking)
    return args


def attempt(cells: Sequence[Cell], run: int, args: argparse.Namespace) -> dict[Cell, float] | None:
    """Return the outages of a run's first valid attempt, however bad; None if there is none."""
    for _ in range(ATTEMPTS):
        try:
            return measure(cells, Ipv6VipLan if args.ipv6 else VipLan, run, args.logs)
        except (InvalidTrial, NotStable, InstrumentFailed) as error:
            print(f"DISCARDED run {run + 1}: {error}", file=sys.stderr)
    return None


def main() -> int:
    """Run the trials, and print the table."""
    args = parse_arguments()
    install_signal_handlers()
    compileall.compile_dir(ROOT / "flip", quiet=1)
    outages: defaultdict[Cell, list[float]] = defaultdict(list)
    for fault, run in product(dict.fromkeys(args.faults), range(args.runs)):
        cells = [Cell(fault, *cluster) for cluster in product(sorted({*args.nodes}), PROGRAMS)]
        measured = attempt(cells, run, args)
        if measured is None:
            return 2
        for cell, seconds in measured.items():
            outages[cell].append(seconds)
            print(f"{fault}, {cell.nodes} nodes, {cell.program}: {seconds:.2f} s", file=sys.stderr)
    all_met, lines = report(outages)
    print("\n".join(lines))
    return 0 if all_met else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
