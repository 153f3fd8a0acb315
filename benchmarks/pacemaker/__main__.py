"""Compare flip with Pacemaker, which runs without fencing. Run it as root, after `make deb`.

Exit status: 0 all targets met; 1 a missed target, an invalid trial or a service on two hosts;
2 a missing requirement; 3 refused, because a host might be able to reset this machine.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
from pathlib import Path

from benchmarks.failover.signals import install_signal_handlers
from benchmarks.pacemaker.contender import Contender
from benchmarks.pacemaker.flip_cluster import FlipCluster
from benchmarks.pacemaker.pacemaker_cluster import PacemakerCluster
from benchmarks.pacemaker.results import FLIP, PACEMAKER, failures
from benchmarks.pacemaker.safety import Unsafe
from benchmarks.pacemaker.series import IDLE, run_series
from benchmarks.pacemaker.table import report
from benchmarks.pacemaker.trials import DISTURBANCES
from tests.real.network.namespaces import unavailable
from tests.tooling.package import built_package

CONTENDERS: dict[str, type[Contender]] = {PACEMAKER: PacemakerCluster, FLIP: FlipCluster}
ROWS = [*DISTURBANCES, IDLE]


def parse_arguments() -> argparse.Namespace:
    """Return the options; exit if they are wrong, or if this machine lacks something."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.pacemaker", description=__doc__)
    parser.add_argument("--runs", type=int, default=5, help="trials per row (%(default)s)")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS)
    parser.add_argument("--contenders", nargs="+", choices=CONTENDERS, default=list(CONTENDERS))
    parser.add_argument("--logs", type=Path, metavar="DIR", help="keep the hosts' journals")
    args = parser.parse_args()
    if args.runs < 1:
        parser.error("--runs must be at least 1")
    if reason := unavailable():
        parser.error(reason)
    if not (shutil.which("systemd-nspawn") and shutil.which("debootstrap")):
        parser.error("apt install systemd-container debootstrap")
    if FLIP in args.contenders:
        try:
            built_package()
        except ValueError:
            parser.error("dist/ must have exactly one package: run 'make deb'")
    return args


def main() -> int:
    """Measure one contender after the other, and print the report."""
    args = parse_arguments()
    install_signal_handlers()
    results = {}
    try:
        for name in args.contenders:
            print(f"measuring {name}", file=sys.stderr, flush=True)
            logs = args.logs / name if args.logs else None
            results[name] = run_series(CONTENDERS[name], args.rows, args.runs, logs)
    except Unsafe as error:
        print(error, file=sys.stderr)
        return 3
    except KeyboardInterrupt:
        return 130
    print("\n".join(report(results)))
    print(f"- {args.runs} runs on {os.cpu_count()} CPUs, Linux {os.uname().release}.")
    messages = failures(results)
    for message in messages:
        print(f"FAILED: {message}")
    return 1 if messages else 0


if __name__ == "__main__":
    sys.exit(main())
