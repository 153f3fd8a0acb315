"""The effect of faulty `notify` programs on failover time.

The time runs from SIGKILL to the end of the next owner's last hook for 100 data points, with real
processes. All nodes have the same program, which hangs, fails or floods its output, or none. Each
failover uses a new cluster, and the programs alternate.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time

from tests.real.end_to_end.cluster import Cluster

COUNT = 100  # data points
OWNER, NEXT_OWNER = "flip1", "flip"
PROGRAMS = {
    "none": "",
    "hangs": "exec sleep 1000",
    "fails": "exit 1",
    "floods": "exec yes",
}
WARM_UP = 1.0  # seconds allowed for startup to finish
MAX_RATIO = 1.5  # maximum ratio of the median to that without a program


def takeover(program: str) -> tuple[float, float]:
    """Kill the owner; return the seconds until the first and the last data point are served."""
    with Cluster(gossip_interval=100, ping_timeout=300) as cluster:
        data = [f"192.168.1.{n}" for n in range(COUNT)]
        cluster.system.update(type="failover", data=data)
        if program:
            cluster.configuration["notify"] = cluster.hook("notify", program)
        cluster.start()
        cluster.wait(lambda: cluster.workspace.files(OWNER) == {*data}, 20, "the owner holds all")
        time.sleep(WARM_UP)
        at = cluster.kill(OWNER)
        cluster.wait(lambda: cluster.workspace.files(NEXT_OWNER) == {*data}, 20, "the failover")
        taken = [cluster.acquired_after(NEXT_OWNER, datum, at) for datum in data]
    seconds = [each for each in taken if each is not None]
    return min(seconds), max(seconds)


def main() -> int:
    """Print the table; return 1 if the target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="takeovers with each program (5)")
    args = parser.parse_args()
    found: dict[str, list[tuple[float, float]]] = {name: [] for name in PROGRAMS}
    for _ in range(args.rounds):
        for name, program in PROGRAMS.items():
            found[name].append(takeover(program))
    print(f"SIGKILL to the end of hooks for {COUNT} data points, seconds; medians of", end="")
    print(f" {args.rounds} takeovers, in turn (load {os.getloadavg()[0]:.1f})")
    print(f"{'program':>8} {'first':>6} {'last':>6} {'max':>6}")
    medians = {}
    for name, taken in found.items():
        first, last = zip(*taken, strict=True)
        medians[name] = statistics.median(last)
        print(f"{name:>8} {statistics.median(first):>6.2f} {medians[name]:>6.2f} {max(last):>6.2f}")
    return int(max(medians.values()) > MAX_RATIO * medians["none"])


if __name__ == "__main__":
    sys.exit(main())
