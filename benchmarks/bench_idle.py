"""The cost of an idle node with the default timers, and its time from start to quorum.

CPU time comes from the scheduler (/proc/PID/task/*/schedstat, in nanoseconds), and memory from
VmRSS. Linux only.
"""

from __future__ import annotations

import argparse
import os
import re
import statistics
import sys
import time
from pathlib import Path

from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from tests.real.end_to_end.cluster import LOOPBACK, Cluster
from tests.support.ports import free_ports

CPU = 0.7  # percent of one core
TIME_TO_QUORUM = 1.5  # seconds from the start of the process
WARM_UP = 2.0  # seconds allowed for startup to finish


def cpu(pid: int) -> float:
    """Return the CPU seconds of a process so far, over all threads."""
    tasks = Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(task.read_text().split()[0]) for task in tasks) / 1e9


def rss(pid: int) -> float:
    """Return the resident memory of a process in MiB."""
    status = Path(f"/proc/{pid}/status").read_text()
    found = re.search(r"^VmRSS:\s+(\d+) kB", status, re.MULTILINE)
    assert found is not None
    return int(found[1]) / 1024


def time_to_quorum(cluster: Cluster, id: str) -> float:
    """Return the seconds from a node's process start until it has quorum, from its events."""
    status = cluster.status(id)
    assert status is not None
    began = cluster.nodes[id].began / 1e9
    times = [event["time"] for event in status["events"] if event["kind"] == "in-touch"]
    return float(min(time for time in times if time > began) - began)


def main() -> int:
    """Print the tables; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=30, help="to watch idle nodes (30)")
    parser.add_argument("--rounds", type=int, default=5, help="restarts of one node (5)")
    parser.add_argument("--http", action="store_true", help="enable the HTTP API")
    args = parser.parse_args()
    starts: list[float] = []
    with Cluster() as cluster:
        for id, port in zip(IDS, free_ports(LOOPBACK, len(IDS)), strict=True):
            http = {"http": {"listen": f"{LOOPBACK}:{port}"}} if args.http else {}
            cluster.start(id, path=cluster.write(f"{id}.json", **http))
        cluster.await_row(ALL_ACTIVE)
        together = {id: time_to_quorum(cluster, id) for id in IDS}
        time.sleep(WARM_UP)
        pids = {id: cluster.nodes[id].pid for id in IDS}
        before = {id: cpu(pid) for id, pid in pids.items()}
        began = time.monotonic()
        time.sleep(args.seconds)
        spent = {id: cpu(pid) - before[id] for id, pid in pids.items()}
        watched = time.monotonic() - began
        print(f"three idle nodes for {watched:.0f} s (load {os.getloadavg()[0]:.1f})")
        print(f"{'node':>6} {'CPU %':>6} {'limit':>6} {'RSS MiB':>7}", end="")
        print(f" {'quorum s':>11} {'limit':>6}")
        missed_target = False
        for id, pid in pids.items():
            percent = 100 * spent[id] / watched
            print(f"{id:>6} {percent:>6.2f} {CPU:>6.2f} {rss(pid):>7.1f}", end="")
            print(f" {together[id]:>11.2f} {TIME_TO_QUORUM:>6.2f}", flush=True)
            missed_target = missed_target or percent > CPU
        for _ in range(args.rounds):
            cluster.kill("flip2")
            cluster.start("flip2")
            cluster.await_row(ALL_ACTIVE)
            starts.append(time_to_quorum(cluster, "flip2"))
    median = statistics.median([*starts, *together.values()])
    print(f"\nfrom start to quorum, seconds: {len(starts)} restarts of flip2", end="")
    print(f" median {statistics.median(starts):.2f}, max {max(starts):.2f};", end="")
    print(f" all starts median {median:.2f}, limit {TIME_TO_QUORUM:.2f}")
    return int(missed_target or median > TIME_TO_QUORUM)


if __name__ == "__main__":
    sys.exit(main())
