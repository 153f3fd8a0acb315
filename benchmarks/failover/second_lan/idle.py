"""Compare the idle CPU time on two networks with that of an earlier commit, in the same minute.

Requires root. Exit status: 1 if a node uses too much more.
"""

from __future__ import annotations

import argparse
import compileall
import os
import sys
import time
from contextlib import ExitStack
from functools import partial
from itertools import product
from tempfile import TemporaryDirectory

from benchmarks.failover.flip_program import BASELINE, ROOT
from benchmarks.failover.intervals import export
from benchmarks.failover.lab import Lab, rates
from benchmarks.failover.second_lan.contenders import DefaultFlip, VipLan
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.trial import lab_directory

CLUSTERS = (2, 3)
SETTLING = 40.0  # seconds for the first announcements and probes
WINDOW = 60.0  # seconds
LIMIT = 0.35  # % of a core


def measure() -> dict[tuple[int, bool], list[float]]:
    """Return each node's share of a core, by the cluster's size and whether it is the baseline."""
    with ExitStack() as cleanup:
        labs = {}
        for nodes, baseline in product(CLUSTERS, (True, False)):
            directory = cleanup.enter_context(lab_directory(None))
            program = partial(DefaultFlip, baseline=baseline)
            lab = cleanup.enter_context(Lab(program, directory, 1, nodes, network=VipLan))
            lab.start()
            labs[nodes, baseline] = lab
        time.sleep(SETTLING)
        before = {key: lab.usage() for key, lab in labs.items()}
        time.sleep(WINDOW)
        return {key: rates(before[key], lab.usage(), WINDOW) for key, lab in labs.items()}


def main() -> int:
    """Print a table with a row for each node."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="one without the link watch, such as that of 0.5.0")
    commit = parser.parse_args().commit
    install_signal_handlers()
    compileall.compile_dir(ROOT / "flip", quiet=1)
    with TemporaryDirectory(prefix="flip-baseline-") as directory:
        export(commit, directory)
        os.environ[BASELINE] = directory
        shares = measure()
    print(f"| nodes | role | {commit}, % | this checkout, % | increase |\n{'|---' * 5}|")
    worst = 0.0
    for nodes in CLUSTERS:
        pairs = zip(shares[nodes, True], shares[nodes, False], strict=True)
        for number, (old, new) in enumerate(pairs):
            role = "standby" if number else "owner"
            print(f"| {nodes} | {role} | {old:.2f} | {new:.2f} | {new - old:.2f} |")
            worst = max(worst, new - old)
    return int(worst > LIMIT)


if __name__ == "__main__":
    sys.exit(main())
