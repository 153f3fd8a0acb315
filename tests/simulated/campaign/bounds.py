"""`python -m tests.simulated.campaign.bounds`: statistical checks of the failure detector's bounds.

quiet: with 20 % packet loss on every link and no other fault, no node is ever declared down
(invariant 1). detection: in 99 of 100 runs, all peers declare a killed node down within
`detection_bound` (invariant 2). Both checks run many seeds on clusters of several sizes with the
default settings. With --state, a check can be interrupted and resumed.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from flip.cluster.membership.member import State
from flip.errors import BadSchedule
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.workers import worker_processes
from flip.simulation.world import World
from tests.simulated.oracles.detection import detection_bound
from tests.simulated.oracles.invariants import Invariants

SIZES = (3, 5, 10)
LOSS = 0.2
QUIET = 600.0  # seconds that a run of the quiet check lasts
SETTLED = 5.0  # seconds allowed for a cluster of these sizes to start
LONGEST = 60.0  # seconds to wait for a killed node to be declared down


class _Downs(WorldObserver):
    """A counter of how often any node declared a peer down."""

    def __init__(self) -> None:
        self.count = 0

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        """Count the transition if the new state is down."""
        if after is State.DOWN:
            self.count += 1


def configuration(size: int) -> dict[str, Any]:
    """Return a configuration with `size` servers, `size` data points and default settings."""
    return {
        "key": "secret",
        "servers": {
            f"n{n}": {"ip": f"10.0.0.{n + 1}", "port": 2200, "systems": ["s"]} for n in range(size)
        },
        "cluster": {
            "system": {
                "s": {
                    "alive": "ip_up",
                    "down": "ip_down",
                    "type": "shard",
                    "data": [f"d{n}" for n in range(size)],
                }
            }
        },
    }


def quiet(size: int, seed: int) -> float:
    """Return how often a node was declared down in ten minutes with only packet loss."""
    world = World(configuration(size), seed)
    Invariants(world)
    try:
        downs = _Downs()
        world.observe(downs)
        world.network.loss = LOSS
        world.start()
        world.run(QUIET)
        return downs.count
    finally:
        world.close()


def detection(size: int, seed: int) -> float:
    """Return the seconds from a node's power loss until all peers have declared it down."""
    world = World(configuration(size), seed)
    Invariants(world)
    try:
        world.start()
        world.run(world.rng.uniform(SETTLED, SETTLED + world.base.gossip_interval))
        dead = world.rng.choice(list(world.machines))
        others = [machine for machine in world.machines.values() if machine.id != dead]
        world[dead].reboot()
        return world.run_until(
            lambda: all(machine.state(dead) is State.DOWN for machine in others), LONGEST
        )
    finally:
        world.close()


def bound_of(size: int) -> float:
    """Return the detection bound for a cluster of this size with default settings."""
    world = World(configuration(size))
    try:
        return detection_bound(world.base)
    finally:
        world.close()


MEASURES: dict[str, Callable[[int, int], float]] = {"quiet": quiet, "detection": detection}


def _measure(job: tuple[str, int, int]) -> float:
    measure, size, seed = job
    return MEASURES[measure](size, seed)


def main(arguments: list[str] | None = None) -> int:
    """Run the command and return its exit status, which is 1 if a bound was not met."""
    options = _parser().parse_args(arguments)
    # By "MEASURE SIZE", the result of each seed from 0 upwards.
    results: dict[str, list[float]] = {}
    if options.state is not None and options.state.exists():
        results = _load(options.state)
    jobs = [
        (options.what, size, seed)
        for size in options.sizes
        for seed in range(len(results.get(f"{options.what} {size}", ())), options.runs)
    ]
    began = time.monotonic()
    try:
        with worker_processes(options.workers) as pool:
            for (measure, size, _), value in zip(jobs, pool.imap(_measure, jobs), strict=True):
                results.setdefault(f"{measure} {size}", []).append(value)
                if options.state is not None:
                    _save(results, options.state)
    except KeyboardInterrupt:
        print("interrupted; if you used --state, run the same command to resume")
    met = [
        _report(options.what, size, results.get(f"{options.what} {size}", []))
        for size in options.sizes
    ]
    print(f"{time.monotonic() - began:.0f} s")
    return 0 if all(met) else 1


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n\n", 1)[1])
    parser.add_argument("what", choices=MEASURES)
    parser.add_argument("--runs", type=int, default=100, help="seeds per size (%(default)s)")
    parser.add_argument(
        "--sizes", type=int, nargs="+", default=SIZES, help="cluster sizes (%(default)s)"
    )
    parser.add_argument(
        "--state", type=Path, metavar="FILE", help="save progress to this file and resume from it"
    )
    parser.add_argument("--workers", type=int, default=len(os.sched_getaffinity(0)))
    return parser


def _report(measure: str, size: int, values: list[float]) -> bool:
    """Print the results for one cluster size, and return whether the bound was met."""
    if not values:
        return False
    if measure == "quiet":
        bad = sum(value > 0 for value in values)
        print(f"{size} nodes: {len(values) - bad} runs of 10 minutes passed, {bad} failed")
        return not bad
    ordered = sorted(values)
    bound = bound_of(size)
    p99 = ordered[math.ceil(0.99 * len(ordered)) - 1]
    print(
        f"{size} nodes: {len(values)} kills, detected by all peers after"
        f" {ordered[len(ordered) // 2]:.2f} s (median), {p99:.2f} s (99 %),"
        f" {ordered[-1]:.2f} s (longest); bound {bound:.2f} s"
    )
    return p99 <= bound


def _load(path: Path) -> dict[str, list[float]]:
    try:
        value = json.loads(path.read_text())
        return {str(key): [float(number) for number in numbers] for key, numbers in value.items()}
    except (ValueError, TypeError, AttributeError) as error:
        raise BadSchedule(f"({path} is not a state file of this command: {error})") from error


def _save(results: dict[str, list[float]], path: Path) -> None:
    temporary = path.with_name(f"{path.name}.new")
    temporary.write_text(json.dumps(results))
    os.replace(temporary, path)


if __name__ == "__main__":
    sys.exit(main())
