"""The outage that a client sees when a network partition heals: the re-announcement of rule R6.

Three nodes run the real `ip_up` and `ip_down` with the default timers, in network namespaces on a
bridge. A client probes flip1's address every 5 ms over UDP. Both times start when the partition
heals:

- silence: the longest time in which the client got no answer from any node;
- resolved: the time until only flip1 answers. Until then both sides of the former partition serve
  the address, and the client keeps using the one that it knows.

Requires root. Each measurement uses a new cluster, because a node that was voted down twice waits
before it serves again (R8).
"""

from __future__ import annotations

import argparse
import os
import random
import signal
import statistics
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

from tests.real.network.lan import DEFAULT_VIP, LanCluster
from tests.real.network.namespaces import unavailable

OWNER = "flip1"
TARGET = 0.100  # seconds of silence, median
DURATION = 4.0  # seconds: long enough for a failover
RECOVERY = 3.0  # seconds allowed for recovery
Partition = Callable[[LanCluster, bool], None]


class Case(NamedTuple):
    """A kind of partition; `partition` creates it with True and heals it with False."""

    name: str
    partition: Partition
    flush_arp: bool = False


def _owner(cluster: LanCluster, partition: bool) -> None:
    cluster.lan.split([cluster.hosts[OWNER]], partition)


def _owner_and_client(cluster: LanCluster, partition: bool) -> None:
    cluster.lan.split([cluster.hosts[OWNER], cluster.client], partition)


def _nodes(cluster: LanCluster, partition: bool) -> None:
    cluster.lan.isolate(cluster.hosts.values(), partition)


def _all_hosts(cluster: LanCluster, partition: bool) -> None:
    for host in (*cluster.hosts.values(), cluster.client):
        cluster.lan.unplug(host, partition)


def _frozen(cluster: LanCluster, partition: bool) -> None:
    cluster.nodes[OWNER].send(signal.SIGSTOP if partition else signal.SIGCONT)


CASES = (
    Case("the owner | the others and the client", _owner),
    Case("the owner and the client | the others", _owner_and_client),
    Case("the nodes from each other", _nodes),
    Case("the owner's process is frozen, and thaws", _frozen),
    Case("all from all, the client's ARP cache is empty", _all_hosts, flush_arp=True),
)


def heal(case: Case) -> tuple[float, float]:
    """Run one partition; return the seconds of silence and until there is a single owner."""
    with LanCluster() as cluster:
        with cluster.probing(DEFAULT_VIP[OWNER]) as answers:
            case.partition(cluster, True)
            time.sleep(DURATION + random.random())
            if case.flush_arp:
                cluster.client.run("ip", "neigh", "flush", "dev", cluster.client.interface)
                time.sleep(random.random())
            healed = time.monotonic()
            case.partition(cluster, False)
            time.sleep(RECOVERY)
        return answers.longest_outage(healed), answers.convergence_time(healed, OWNER)


def main() -> int:
    """Print the table; return 1 if the target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="partitions of each kind (3)")
    args = parser.parse_args()
    if (reason := unavailable()) is not None:
        print(f"not measured: {reason}")
        return 0
    missed_target = False
    print("after a partition has healed, milliseconds")
    print(f"{'partition':<46} {'silence':>7} {'limit':>6} {'max':>5}", end="")
    print(f" {'resolved':>8} {'max':>5} {'load':>5}")
    for case in CASES:
        measured = [heal(case) for _ in range(args.rounds)]
        silences, settled = (
            [1e3 * one for one in column] for column in zip(*measured, strict=True)
        )
        median = statistics.median(silences)
        print(f"{case.name:<46} {median:>7.0f} {1e3 * TARGET:>6.0f} {max(silences):>5.0f}", end="")
        print(f" {statistics.median(settled):>8.0f} {max(settled):>5.0f}", end="")
        print(f" {os.getloadavg()[0]:>5.1f}", flush=True)
        missed_target = missed_target or median > 1e3 * TARGET
    return int(missed_target)


if __name__ == "__main__":
    sys.exit(main())
