"""`make test-import`: the whole comparison, with its counts."""

import argparse
import sys
from pathlib import Path
from shutil import which

from tests.real.differential.scenarios import SCENARIOS
from tests.real.differential.verdict import compare_live, compare_settings, compare_timed, workspace
from tests.real.network.namespaces import unavailable

MOST_REFUSED = 0.15  # of the cases; refusing everything must not pass


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.real.differential", description=__doc__)
    parser.add_argument("--count", type=int, default=250, help="cases to compare with the dumps")
    parser.add_argument("--live", type=int, default=20, help="cases to compare live")
    parser.add_argument("--timed", default="", help="only timed scenarios whose name has this text")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--parallel", type=int, default=4, help="cases at a time")
    parser.add_argument("--keep", type=Path, help="a new directory in which to keep the files")
    args = parser.parse_args()
    if reason := unavailable() or (which("keepalived") is None and "needs keepalived"):
        return f"{parser.prog}: {reason}"
    with workspace(args.keep) as directory:
        settings = compare_settings(directory, args.count, args.first, args.parallel)
        print(f"Effective settings: {settings}", flush=True)
        live = compare_live(directory, args.live, args.first, args.parallel)
        print(f"Live owners: {live}", flush=True)
        scenarios = [scenario for scenario in SCENARIOS if args.timed in str(scenario)]
        timed = compare_timed(directory, scenarios, args.parallel)
        print(f"Timed reactions: {timed}")
    if refusing := settings.outcomes["refused"] > MOST_REFUSED * settings.outcomes.total():
        print(f"More than {MOST_REFUSED:.0%} of the cases were refused.")
    return bool(settings.faults or live.faults or timed.faults or refusing)


if __name__ == "__main__":
    sys.exit(main())
