"""Every node tells of each move once, and why it was."""

from __future__ import annotations

import copy

from hamcrest import assert_that, equal_to
from twisted.internet.defer import Deferred

from flip.consensus.revision import shared
from flip.consensus.successors import with_file
from flip.simulation.world import World
from tests.cluster.case import ONE, TWO, ClusterTestCase, system
from tests.cluster.test_checks import CHECK

Told = tuple[str, str | None, str | None, str | None]


class CauseTests(ClusterTestCase):
    """The story, with what may happen to it."""

    def moves(self, world: World, id: str) -> list[Told]:
        """What a node has told since the last time: data, from, to, reason."""
        node = world[id].running_node
        log, last = node.parts.events, self.last.get(id, 0)
        self.last[id] = log.newest
        about = [event.about for event in log.after(last) if event.kind == "taken"]
        return [(",".join(sorted(one.data)), one.source, one.target, one.reason) for one in about]

    def expect_moves(self, world: World, *expected: Told, of: str = "flip flip1 flip2") -> None:
        """All of these nodes have told the same."""
        world.run(10)
        for id in of.split():
            assert_that(self.moves(world, id), equal_to([*expected]), id)

    def test_causes(self) -> None:
        """A kill, a drain, a failed check, and `flip apply`."""
        self.last: dict[str, int] = {}
        description = system(check=CHECK)
        world = self.cluster(description)
        world.agree(description)
        world.start()
        world.run(10)
        for id in world.machines:
            self.moves(world, id)
        there, back = (TWO, "flip1", "flip"), (TWO, "flip", "flip1")

        world["flip1"].ailing.fails.add("ip")
        self.expect_moves(world, (*there, "check"))
        world["flip1"].ailing.fails.clear()
        self.expect_moves(world, (*back, "fit"))

        failback = world["flip1"].running_node.parts.reconciler.failback
        failback.drain(["ip"])
        self.expect_moves(world, (*there, "drained"))
        failback.undrain(["ip"])
        self.expect_moves(world, (*back, "undrained"))

        changed = copy.deepcopy(description)
        changed["servers"]["flip"]["weight"] = 9
        consensus = world["flip2"].running_node.parts.consensus
        assert consensus is not None
        file = shared(changed)
        change = consensus.change(lambda now, page: with_file(now, page, file))
        Deferred.fromCoroutine(change)
        self.expect_moves(world, (*there, "configuration"))

        world["flip"].kill()
        self.expect_moves(world, (f"{ONE},{TWO}", "flip", "flip1", "down"), of="flip1 flip2")
