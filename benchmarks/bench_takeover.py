"""The failover time of a killed node's data point.

The time runs from SIGKILL, at a random point of the gossip interval, to the end of the next owner's
`alive` hook, with real processes and the demo's hooks. The targets are gossip_interval +
ping_timeout with the default timers, and 0.45 s with short ones.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import chain

from flip.cli.demo.scenario import ALL_ACTIVE
from tests.real.end_to_end.cluster import Cluster

DATUM, KILLED, NEXT_OWNER = "192.168.0.2", "flip1", "flip"
LIMIT = 15.0  # seconds to wait for a failover


@dataclass(frozen=True)
class Target:
    """Settings in milliseconds, and their targets in seconds."""

    gossip_interval: int
    ping_timeout: int
    median: float
    p95: float | None


TARGETS = (Target(1000, 1500, 2.5, 3.0), Target(100, 300, 0.45, None))


def takeovers(target: Target, rounds: int) -> list[float]:
    """Kill the same node repeatedly in a new cluster; return the seconds of each failover."""
    taken = []
    with Cluster(
        gossip_interval=target.gossip_interval, ping_timeout=target.ping_timeout
    ) as cluster:
        cluster.start()
        for _ in range(rounds):
            cluster.await_row(ALL_ACTIVE)
            time.sleep(1 + random.uniform(0, target.gossip_interval / 1000))
            at = cluster.kill(KILLED)
            taken.append(takeover(cluster, at))
            # A node that remembers being down recently would wait before it serves (R8).
            shutil.rmtree(cluster.root / KILLED / "state")
            cluster.start(KILLED)
    return taken


def takeover(cluster: Cluster, at: int) -> float:
    """Wait for the next owner's hook; return the seconds since `at` (in nanoseconds)."""
    cluster.wait(lambda: cluster.acquired_after(NEXT_OWNER, DATUM, at), LIMIT, "the takeover")
    took = cluster.acquired_after(NEXT_OWNER, DATUM, at)
    assert took is not None
    return took


def measure(target: Target, clusters: int, rounds: int) -> list[float]:
    """Return the sorted failover times of several independent, concurrent clusters."""
    with ThreadPoolExecutor(clusters) as pool:
        taken = pool.map(takeovers, [target] * clusters, [rounds] * clusters)
        return sorted(chain.from_iterable(taken))


def main() -> int:
    """Print the table; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clusters", type=int, default=4, help="concurrent clusters (4)")
    parser.add_argument("--rounds", type=int, default=10, help="kills per cluster (10)")
    args = parser.parse_args()
    missed_target = False
    print("SIGKILL to the end of the new owner's alive hook, seconds")
    print(f"{'interval ms':>11} {'timeout ms':>10} {'kills':>6} {'min':>7} {'median':>7}", end="")
    print(f" {'limit':>6} {'p95':>7} {'limit':>6} {'max':>7} {'load':>6}")
    for target in TARGETS:
        taken = measure(target, args.clusters, args.rounds)
        median, p95 = statistics.median(taken), taken[min(len(taken) - 1, int(0.95 * len(taken)))]
        limit = f"{target.p95:.2f}" if target.p95 is not None else "-"
        print(f"{target.gossip_interval:>11} {target.ping_timeout:>10} {len(taken):>6}", end="")
        print(f" {taken[0]:>7.3f} {median:>7.3f} {target.median:>6.2f} {p95:>7.3f}", end="")
        print(f" {limit:>6} {taken[-1]:>7.3f} {os.getloadavg()[0]:>6.1f}", flush=True)
        missed_target = missed_target or median > target.median
        missed_target = missed_target or (target.p95 is not None and p95 > target.p95)
    return int(missed_target)


if __name__ == "__main__":
    sys.exit(main())
