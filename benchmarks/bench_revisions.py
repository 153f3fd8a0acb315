"""How soon a large cluster goes by a changed file, and for how long that keeps a node busy at once.

A hundred nodes with 10,000 data points in the simulator: the real classes of production on virtual
time. One of them is asked for another file, as by `flip apply`.

- follow: simulated seconds until all go by it. Work takes no time there; what a real node reads
  and checks in a thread comes to that, so it is shown beside it: reading, seconds of a core.
- turn: the longest call of a reactor, in milliseconds of the processor, without what runs in a
  thread on a real host. While it lasts no probe is answered.
"""

from __future__ import annotations

import copy
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from twisted.internet.defer import Deferred

from benchmarks.bench_turns import PROMISE, without_collection
from flip.allocation import plan
from flip.consensus.revision import Revision, shared
from flip.consensus.successors import with_file
from flip.journal.journal import Held, Journal
from flip.log import set_level
from flip.simulation import daemon
from flip.simulation.distributions import Uniform
from flip.simulation.machine import Machine
from flip.simulation.world import World
from flip.wire.claims import Phase

SERVERS, POINTS = 100, 10_000
SOON = 2.0  # seconds after which all have to go by the file
SETTLED = 6.0  # seconds until all is quiet after the start
LOOKED_AT = 4.0  # seconds after each change
IN_A_THREAD = ((daemon, "maybeDeferred"), (World, "configure"))
SIMULATED = ((Machine, "adopt"),)  # a real host does nothing of it


def description() -> dict[str, Any]:
    """The file of the cluster."""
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
    """Files that follow one another, each with what is new in it."""
    for title, place in (
        ("a data point more", POINTS),
        ("another one, in the middle", POINTS // 2),
    ):
        file = copy.deepcopy(file)
        file["cluster"]["system"]["ip"]["data"].insert(place, f"new{place}")
        yield title, file
    yield "other times", file | {"ping_timeout": 2000}


class Apart:
    """Counts the processor time of some functions.

    :ivar seconds: so far.
    """

    def __init__(self) -> None:
        self.seconds = 0.0

    @contextmanager
    def counting(self) -> Iterator[None]:
        """Count meanwhile."""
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
                self.seconds = before + time.process_time() - began  # one may call another

        return counted


def running() -> World:
    """The cluster, as if it had run for long: each node has its share in its journal."""
    world = World(description())
    world.agree(description())
    for id, share in plan(world.base)["ip"].items():
        machine = world[id]
        machine.hook_time = Uniform(0.02, 0.02)
        journal = Journal(machine.disk.mount(), now=machine.wall)
        journal.open()
        with journal.batch():
            for datum in share:
                journal.hold(Held("ip", datum, Phase.HELD, ("down",), "{}", (datum,)))
        journal.close()
    world.start_acquainted()
    world.run(SETTLED)
    return world


def change(world: World, file: dict[str, Any], apart: Apart) -> tuple[float, float]:
    """Have all go by a file; the seconds until they do, and the longest turn."""
    consensus = world["n1"].running_node.parts.consensus
    assert consensus is not None
    wanted, number, began = shared(file), max(consensus.number, 1) + 1, world.now

    def amend(now: Revision, document: bytes) -> Revision | None:
        return None if now.file == wanted else with_file(now, document, wanted)

    asked = Deferred.fromCoroutine(consensus.change(amend))
    behind, followed, longest = {*world.machines}, 0.0, 0.0
    while True:
        before, start = apart.seconds, time.process_time()
        if not world.agenda.step(began + LOOKED_AT):
            break
        longest = max(longest, time.process_time() - start - (apart.seconds - before))
        if behind and world[next(iter(behind))].running_node.config.revision >= number:
            behind = {id for id in behind if world[id].running_node.config.revision < number}
            followed = world.now - began
    if behind or not asked.called:
        raise SystemExit(f"{len(behind)} of {SERVERS} nodes do not follow: {asked}")
    return followed, longest


def main() -> int:
    """Print the table; 1 if a promise is broken."""
    set_level("error")
    print(
        f"{SERVERS} servers, {POINTS} data points; promised: {SOON:.0f} s, {1e3 * PROMISE:.0f} ms"
    )
    print(f"{'':<28} {'follow':>7} {'reading':>8} {'turn':>6}", flush=True)
    apart, good = Apart(), True
    with apart.counting():
        world = running()
        with without_collection():
            for title, file in changes(description()):
                began = time.process_time()
                world.configure(file)
                reading = time.process_time() - began
                followed, turn = change(world, file, apart)
                print(
                    f"{title:<28} {followed:>7.2f} {reading:>8.2f} {1e3 * turn:>6.1f}", flush=True
                )
                good = good and followed <= SOON and turn <= PROMISE
    return int(not good)


if __name__ == "__main__":
    sys.exit(main())
