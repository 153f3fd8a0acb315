"""Every pair of a move and one other change, during the slow stop of a fenced resource.

After the changes, up to two voters restart, and then the owner's daemon is killed. A refused change
is not repeated. The result is judged only by what the machines serve, and by their resets.
"""

from itertools import product
from typing import NamedTuple

from flip.errors import FlipError
from flip.simulation.distributions import Uniform
from flip.simulation.hook_runs import HOOK_TIME
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.campaign.fenced_changes import (
    HEIR,
    LEASE,
    MOVES,
    OWNER,
    SETTLED,
    edited,
    fenced_cluster,
)
from tests.simulated.laws import changes

OTHERS = ("fence", "voter", "unlist", "remove-owner", "remove-last")
RESTARTS = ((), ("n2",), ("n2", HEIR))
BRIEF = LEASE / 6  # seconds for which every grant stays valid
LONG = 1.4 * LEASE  # seconds after which a grant that is not renewed has expired
STOP = 5 * LEASE  # longer than any case


class Case(NamedTuple):
    """A number of servers, their changes (edits joined by "+"), and the nodes that then restart."""

    servers: int
    changes: tuple[str, ...]
    restarts: tuple[str, ...]


class Result(WorldObserver):
    """What has happened in a case.

    :ivar resets: the hosts that were reset, except for the owner after its daemon was killed.
    """

    def __init__(self, world):
        self.two_owners = False
        self.resets = []
        self.refused_changes = []
        self.owner_killed = False
        self._machines = world.machines.values()

    def served_changed(self, machine, point, serves):
        if not serves:
            machine.hooks.duration = HOOK_TIME  # only the first stop is slow
        if sum(bool(host.resources.served) for host in self._machines) > 1:
            self.two_owners = True

    def reset(self, machine):
        if not (self.owner_killed and machine.id == OWNER):
            self.resets.append(machine.id)


def _cases():
    for servers, move, restarts in product((3, 4), MOVES, RESTARTS):
        yield Case(servers, (move,), restarts)
        for other in OTHERS:
            for order in ((f"{move}+{other}",), (move, other), (other, move)):
                yield Case(servers, order, restarts)


CASES = tuple(_cases())


def play(case, watch=lambda world: None):
    """Return the `Result` of a case; `watch` may add observers to the world."""
    file = fenced_cluster(case.servers)
    world = World(file, seed=1)
    result = Result(world)
    world.observe(result)
    watch(world)
    try:
        world.store_first_revision({})
        world.start()
        world.run(SETTLED)
        assert world[OWNER].resources.served
        world[OWNER].hooks.duration = Uniform(STOP, STOP)
        for pause, change in zip((0, LONG), case.changes, strict=False):
            world.run(pause)
            changed = edited(file, change.split("+"))
            answer = changes.apply(world, HEIR, changed)
            if isinstance(answer, FlipError):
                result.refused_changes.append(change)
            else:
                assert answer["outcome"] == "decided", answer
                file = changed
        world.run(BRIEF if case.restarts else LONG)
        for id, pause in zip(case.restarts, (LONG, BRIEF), strict=False):
            world[id].kill()
            world[id].start()
            world.run(pause)
        result.owner_killed = True
        if world[OWNER].node is not None:
            world[OWNER].kill()
        world.run_until(lambda: not world[OWNER].resources.served, STOP)
        return result
    finally:
        world.close()
