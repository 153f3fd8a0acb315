"""Compare the outages of this version and the last release while all nodes fail at random.

In the simulator, the service of each of three nodes fails and recovers by chance, and now and then
a daemon stalls. Both versions get the same faults. An *outage* lasts while no node that has the VIP
has a working service. It is *avoidable* while some running node has one.

Usage: PYTHONPATH=. python benchmarks/random_failures.py [--seeds N]
"""

from __future__ import annotations

import argparse
import json
import os
import random
import subprocess
import sys
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from twisted.logger import globalLogBeginner

DURATION = 600.0  # simulated seconds
STEP = 0.05  # seconds between samples
SERVICE = (40.0, 8.0)  # mean seconds of working, and of a failure
DAEMON = (150.0, 5.0)  # the same for stalls
NODES = ("n0", "n1", "n2")
SYSTEM = {
    "type": "failover",
    "provider": "address",
    "config": {"interface": "eth0", "kernel_lease": 3000},
    "check": {"tcp": "127.0.0.1:80"},
    "data": ["192.0.2.10"],
}


class Outcome(NamedTuple):
    """The seconds of outage in one run, and its counts.

    :ivar cut_short: the outages that a failback ended before the owner had noticed its failure.
    """

    longest: float
    total: float
    longest_avoidable: float
    total_avoidable: float
    outages: int
    cut_short: int
    moves: int


def states(dice: random.Random, means: tuple[float, float]) -> Iterator[bool]:
    """Yield for each sample whether a part works."""
    works = True
    while True:
        yield works
        if dice.random() < STEP / means[0 if works else 1]:
            works = not works


def measure(seed: int) -> Outcome:
    """Run one seed with the version of flip that is on the path."""
    from flip.cluster.wire.eligibility import EligibilityState
    from flip.simulation.world import World

    servers = {
        id: {"ip": f"10.0.0.{number}", "port": 2200, "systems": ["ip"]}
        for number, id in enumerate(NODES, 1)
    }
    file = {"key": "secret", "servers": servers, "cluster": {"system": {"ip": SYSTEM}}}
    world = World(file, seed)
    world.start()
    world.run(10)
    services = {id: states(random.Random(f"{seed} {id} service"), SERVICE) for id in NODES}
    daemons = {id: states(random.Random(f"{seed} {id} daemon"), DAEMON) for id in NODES}
    outages = []
    avoidable = []
    owners = [NODES[0]]
    cut_short = 0
    for _ in range(round(DURATION / STEP)):
        working = {id for id in NODES if next(services[id])}
        running = {id for id in NODES if next(daemons[id])}
        for id, machine in world.machines.items():
            # 0.5.0 has them directly on the machine.
            checks = getattr(machine, "check_faults", None) or machine.faults.checks
            checks.fails = set() if id in working else {"ip"}
            if id in running and not machine.running:
                machine.thaw()
            elif id not in running and machine.running:
                machine.freeze()
        world.run(STEP)
        holders = [id for id in NODES if world[id].held("ip")]
        outages.append(working.isdisjoint(holders))
        avoidable.append(outages[-1] and bool(working & running))
        if len(holders) == 1 and holders[0] != owners[-1]:
            former = world[owners[-1]]
            is_unaware = former.running and former.eligibility_state("ip") is EligibilityState.FIT
            cut_short += is_unaware and former.id not in working and not outages[-1]
            owners += holders
    world.close()
    count = sum(now and not before for before, now in pairwise(outages))
    return Outcome(*_lengths(outages), *_lengths(avoidable), count, cut_short, len(owners) - 1)


def _lengths(samples: list[bool]) -> tuple[float, float]:
    """Return the seconds of the longest series of true samples, and of all."""
    longest = series = 0
    for sample in samples:
        series = series + 1 if sample else 0
        longest = max(longest, series)
    return longest * STEP, sum(samples) * STEP


def outcomes_of(tree: Path, seeds: int) -> list[Outcome]:
    """Run the seeds in a process that imports flip from a tree."""
    command = [sys.executable, __file__, "--seeds", str(seeds), "--only-measure"]
    printed = subprocess.check_output(command, env=os.environ | {"PYTHONPATH": str(tree)})
    return [Outcome(*row) for row in json.loads(printed)]


def compare(seeds: int) -> bool:
    """Print both versions' outcomes; return whether the longest outage is no longer than before."""
    from tests.real.end_to_end.releases import LAST_RELEASE, VERSIONS, installed_release
    from tests.support.checkout import ROOT

    old = outcomes_of(installed_release(LAST_RELEASE), seeds)
    new = outcomes_of(ROOT, seeds)
    print(f"{f'{seeds} seeds':20}{VERSIONS[LAST_RELEASE]:>10}{'now':>10}  seeds with more, less")
    for field in Outcome._fields:
        before = [getattr(outcome, field) for outcome in old]
        after = [getattr(outcome, field) for outcome in new]
        combine = max if field.startswith("longest") else sum
        more = sum(now > then for then, now in zip(before, after, strict=True))
        less = sum(now < then for then, now in zip(before, after, strict=True))
        print(f"{field:20}{combine(before):10.1f}{combine(after):10.1f}  {more}, {less}")
    return max(outcome.longest for outcome in new) <= max(outcome.longest for outcome in old)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=50)
    parser.add_argument("--only-measure", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.only_measure:
        globalLogBeginner.beginLoggingTo([], redirectStandardIO=False)  # discard the nodes' logs
        print(json.dumps([measure(seed) for seed in range(args.seeds)]))
        return 0
    return 0 if compare(args.seeds) else 1


if __name__ == "__main__":
    sys.exit(main())
