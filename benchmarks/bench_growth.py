"""The scaling of flip with the number of nodes: complete real nodes on virtual time.

The clusters use the default timers, and all nodes already know each other, because a cold start of
a thousand nodes is half a million state exchanges. Each runs for 60 simulated seconds, and one
node is killed after 25.

- suspected, down, all: seconds from the kill until the first failure vote, until the first node
  sees a quorum of votes, and until every node does.
- packets, bytes: per node and second, before the kill and in the ten seconds after it; the
  busiest node's are in parentheses.
- start, quiet, run: CPU seconds to introduce the nodes to each other, to simulate an idle minute,
  and to simulate the minute with the kill.
- speed: nodes times simulated seconds per CPU second, in an idle minute. MB is the peak memory.

Each cluster runs in its own process. The first rows are medians of several seeds. The simulator's
other target, an hour of three nodes, is measured first.
"""

from __future__ import annotations

import argparse
import gc
import json
import os
import resource
import statistics
import subprocess
import sys
import time
from collections import Counter
from typing import Any

from flip.base.log import set_level
from flip.cluster.membership.member import State
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants

SIZES = (10, 30, 100, 300)
FULL = (10, 100, 1000, 3000)
SERVING = 10  # servers that list the system; the others are arbiters
WARM_UP = 5.0  # seconds until all data points are held and all nodes know it
KILL = 25.0
AFTERMATH = 10.0  # seconds after the kill over which traffic is measured
END = 60.0
HOUR = 20.0  # seconds that an hour of three nodes may take
MINUTE = 60.0  # seconds that a minute of a thousand nodes may take
MEMORY = 2048.0  # MB that a thousand nodes may use
COLUMNS = (
    ("nodes", "5"),
    ("suspected", "9.2f"),
    ("down", "6.2f"),
    ("all", "6.2f"),
    ("packets", "7.1f"),
    ("after", "13"),
    ("bytes", "6.0f"),
    ("after ", "15"),
    ("start", "6.1f"),
    ("quiet", "6.1f"),
    ("run", "6.1f"),
    ("speed", "6.0f"),
    ("MB", "5.0f"),
)


def description(count: int) -> dict[str, Any]:
    """Return a configuration of `count` servers, some of which hold resources."""
    servers: dict[str, dict[str, Any]] = {
        f"n{n}": {"ip": f"10.{n >> 16}.{n >> 8 & 255}.{n & 255}", "port": 2200}
        for n in range(1, count + 1)
    }
    for server in list(servers.values())[:SERVING]:
        server["systems"] = ["ip"]
    data = [f"192.168.0.{n}" for n in range(1, SERVING + 1)]
    system = {"alive": "ip_up", "down": "ip_down", "type": "shard", "data": data}
    return {
        "key": "secret",
        "gossip_interval": 1000,
        "ping_per_interval": 3,
        "ping_timeout": 1500,
        "servers": servers,
        "cluster": {"system": {"ip": system}},
    }


class DetectionTimes(WorldObserver):
    """Records when the victim is first suspected, and when each node declares it down."""

    def __init__(self, world: World, victim: str) -> None:
        self._world = world
        self._victim = victim
        self.suspected: float | None = None
        self.down: dict[str, float] = {}

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        if member == self._victim and after is not State.ALIVE:
            if self.suspected is None:
                self.suspected = self._world.now
            if after is State.DOWN:
                self.down.setdefault(machine.id, self._world.now)


class Meter:
    """Packets and bytes per node and second, since the last reading."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._since = world.now
        self._counts = self._look()

    def read(self) -> dict[str, float]:
        """Return the mean rates of all nodes, and those of the busiest."""
        seconds, counts = self._world.now - self._since, self._look()
        reading = {}
        for name, new in counts.items():
            rates = [(new[at] - self._counts[name][at]) / seconds for at in new]
            reading[name] = sum(rates) / len(self._world.machines)
            reading[f"busiest_{name}"] = max(rates)
        self._since, self._counts = self._world.now, counts
        return reading

    def _look(self) -> dict[str, Counter[str]]:
        network = self._world.network
        return {"packets": network.sent.copy(), "bytes": network.sent_bytes.copy()}


def measure(count: int, seed: int) -> dict[str, float]:
    """Simulate one cluster for 60 seconds, and return its measurements."""
    set_level("error")
    world = World(description(count), seed)
    began = time.process_time()
    gc.disable()
    world.warm_start()
    # Objects created at startup live as long as the simulation. Scanning them repeatedly for
    # garbage would take most of the time.
    gc.collect()
    gc.freeze()
    gc.enable()
    started = time.process_time()
    victim = f"n{count}"
    detection = DetectionTimes(world, victim)
    world.observe(detection)
    kill = KILL + world.rng.random()
    world.run(WARM_UP)
    meter, settled = Meter(world), time.process_time()
    world.run(kill - world.now)
    idle, quiet = meter.read(), (time.process_time() - settled) / (kill - WARM_UP) * END
    world[victim].kill()
    world.run(AFTERMATH)
    after = meter.read()
    world.run(END - world.now)
    ran = time.process_time() - started
    seen = list(detection.down.values())
    missing = count - 1 - len(seen)
    if missing or detection.suspected is None:
        raise SystemExit(
            f"{missing} of {count} nodes have not detected the failure after {END - kill:.0f} s"
        )
    return {
        "nodes": count,
        "suspected": detection.suspected - kill,
        "down": min(seen) - kill,
        "all": max(seen) - kill,
        **idle,
        **{f"after_{name}": value for name, value in after.items()},
        "start": started - began,
        "quiet": quiet,
        "run": ran,
        "speed": count * END / quiet,
        "MB": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024,
    }


def hour() -> float:
    """Return the seconds needed to simulate an hour of three nodes."""
    world = World(description(3), 1)
    Invariants(world)
    world.start()
    began = time.process_time()
    world.run(3600.0)
    return time.process_time() - began


def measure_in_subprocess(count: int, seed: int) -> dict[str, float]:
    """Run `measure` in a separate process."""
    command = [sys.executable, __file__, "--one", str(count), "--seed", str(seed)]
    done = subprocess.run(command, stdout=subprocess.PIPE, check=True, env={**os.environ})
    result: dict[str, float] = json.loads(done.stdout)
    return result


def exceeds(run: dict[str, float]) -> bool:
    """Return whether a run exceeds the time or memory target for a thousand nodes."""
    return run["quiet"] > MINUTE or run["MB"] > MEMORY


def row(runs: list[dict[str, float]]) -> str:
    """Format the medians of several runs as a table row."""
    median = {name: statistics.median(run[name] for run in runs) for name in runs[0]}
    shown: dict[str, object] = {**median, "nodes": int(median["nodes"])}
    shown["after"] = f"{median['after_packets']:.1f} ({median['after_busiest_packets']:.0f})"
    shown["after "] = f"{median['after_bytes']:.0f} ({median['after_busiest_bytes']:.0f})"
    return " ".join(format(shown[name], f">{form}") for name, form in COLUMNS)


def main() -> int:
    """Print the table; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--full", action="store_true", help=f"sizes {FULL} instead of {SIZES}")
    parser.add_argument("--sizes", type=int, nargs="+", help="the cluster sizes to simulate")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--one", type=int, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.one:
        print(json.dumps(measure(args.one, args.seed)))
        return 0
    took = hour()
    print(f"3 nodes for an hour, safety rules checked: {took:.1f} s (at most {HOUR:.0f})")
    missed_target = took > HOUR
    print("one node of n dies; seconds, and per node and second")
    print(" ".join(f"{name.strip():>{form.split('.')[0]}}" for name, form in COLUMNS))
    for size in args.sizes or (FULL if args.full else SIZES):
        seeds = range(args.seed, args.seed + (7 if size <= 30 else 3 if size <= 100 else 1))
        runs = [measure_in_subprocess(size, seed) for seed in seeds]
        print(row(runs), flush=True)
        missed_target = missed_target or (size <= 1000 and any(map(exceeds, runs)))
    return int(missed_target)


if __name__ == "__main__":
    sys.exit(main())
