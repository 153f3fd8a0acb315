"""The time for a large cluster to activate a new configuration, and the longest stall meanwhile.

A hundred real nodes with 10,000 data points run in the simulator. One of them is given a new file,
as by `flip apply`.

- follow: simulated seconds until all nodes run it. Computation takes no simulated time.
- reading: the CPU seconds that a real node would add, to parse and validate the file in a thread.
- turn: the longest reactor call in CPU milliseconds, excluding work that a real node does in a
  thread. No probe is answered during a turn.
"""

from __future__ import annotations

import copy
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from twisted.internet.defer import Deferred

from benchmarks.bench_turns import TARGET, without_collection
from flip.allocation import plan
from flip.base.log import set_level
from flip.cluster.consensus.revision import Revision, shared
from flip.cluster.consensus.successors import with_file
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.simulation import daemon
from flip.simulation.distributions import Uniform
from flip.simulation.machine import Machine
from flip.simulation.world import World

SERVERS, POINTS = 100, 10_000
ACTIVATION_TARGET = 2.0  # seconds within which all nodes must activate the file
WARM_UP = 6.0  # seconds until the cluster is idle after the start
OBSERVED = 4.0  # seconds observed after each change
IN_A_THREAD = ((daemon, "maybeDeferred"), (World, "configure"))
SIMULATED = ((Machine, "adopt"),)  # a real host does not do this work


def description() -> dict[str, Any]:
    """Return the cluster's configuration."""
    system = {
        "type": "shard",
        "alive": "up",
        "down": "down",
        "remove_on_start": False,
        "hook_concurrency": 1000,
        "data": [f"d{n}" for n in range(POINTS)],
    }
    return {
        "key": "secret",
        "servers": {
            f"n{n}": {"ip": f"10.0.0.{n + 1}", "port": 2200, "systems": ["ip"]}
            for n in range(SERVERS)
        },
        "cluster": {"system": {"ip": system}},
    }


def changes(file: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield successive configurations, each with a title for its change."""
    for title, place in (
        ("add a data point", POINTS),
        ("add one in the middle", POINTS // 2),
    ):
        file = copy.deepcopy(file)
        file["cluster"]["system"]["ip"]["data"].insert(place, f"new{place}")
        yield title, file
    yield "change the timers", file | {"ping_timeout": 2000}


class ExcludedTime:
    """Counts the CPU time of the functions that do not run in a real node's reactor.

    :ivar seconds: the total so far.
    """

    def __init__(self) -> None:
        self.seconds = 0.0

    @contextmanager
    def counting(self) -> Iterator[None]:
        """Count while the block runs."""
        known = [(owner, name, getattr(owner, name)) for owner, name in IN_A_THREAD + SIMULATED]
        for owner, name, work in known:
            setattr(owner, name, self._counted(work))
        try:
            yield
        finally:
            for owner, name, work in known:
                setattr(owner, name, work)

    def _counted(self, work: Callable[..., Any]) -> Callable[..., Any]:
        def counted(*args: Any, **named: Any) -> Any:
            before, began = self.seconds, time.process_time()
            try:
                return work(*args, **named)
            finally:
                self.seconds = before + time.process_time() - began  # calls may be nested

        return counted


def running() -> World:
    """Return the cluster in its steady state: each node has its share in its journal."""
    world = World(description())
    world.agree(description())
    for id, share in plan(world.base)["ip"].items():
        machine = world[id]
        machine.hooks.duration = Uniform(0.02, 0.02)
        journal = Journal(machine.disk.mount(), now=machine.wall)
        journal.open()
        with journal.batch():
            for datum in share:
                journal.hold(Held("ip", datum, Phase.HELD, ("down",), "{}", (datum,)))
        journal.close()
    world.warm_start()
    world.run(WARM_UP)
    return world


def change(world: World, file: dict[str, Any], excluded: ExcludedTime) -> tuple[float, float]:
    """Apply a file; return the seconds until all nodes run it, and the longest reactor call."""
    consensus = world["n1"].running_node.parts.consensus
    assert consensus is not None
    wanted, number, began = shared(file), max(consensus.number, 1) + 1, world.now

    def amend(now: Revision, document: bytes) -> Revision | None:
        return None if now.file == wanted else with_file(now, document, wanted)

    asked = Deferred.fromCoroutine(consensus.change(amend))
    behind, followed, longest = {*world.machines}, 0.0, 0.0
    while True:
        before, start = excluded.seconds, time.process_time()
        if not world.agenda.step(began + OBSERVED):
            break
        longest = max(longest, time.process_time() - start - (excluded.seconds - before))
        if behind and world[next(iter(behind))].running_node.config.revision >= number:
            behind = {id for id in behind if world[id].running_node.config.revision < number}
            followed = world.now - began
    if behind or not asked.called:
        raise SystemExit(f"{len(behind)} of {SERVERS} nodes did not activate the file: {asked}")
    return followed, longest


def main() -> int:
    """Print the table; return 1 if a target is missed."""
    set_level("error")
    print(
        f"{SERVERS} servers, {POINTS} data points;"
        f" targets: {ACTIVATION_TARGET:.0f} s, {1e3 * TARGET:.0f} ms"
    )
    print(f"{'':<28} {'follow':>7} {'reading':>8} {'turn':>6}", flush=True)
    excluded, good = ExcludedTime(), True
    with excluded.counting():
        world = running()
        with without_collection():
            for title, file in changes(description()):
                began = time.process_time()
                world.configure(file)
                reading = time.process_time() - began
                followed, turn = change(world, file, excluded)
                print(
                    f"{title:<28} {followed:>7.2f} {reading:>8.2f} {1e3 * turn:>6.1f}", flush=True
                )
                good = good and followed <= ACTIVATION_TARGET and turn <= TARGET
    return int(not good)


if __name__ == "__main__":
    sys.exit(main())
