"""Every node reports each move once, with its reason."""

from __future__ import annotations

import copy

from hamcrest import assert_that, equal_to
from twisted.internet.defer import Deferred

from flip.cluster.consensus.revision import shared
from flip.cluster.consensus.successors import with_file
from flip.cluster.wire.eligibility import EligibilityState
from flip.simulation.world import World
from tests.simulated.scenarios.case import CHECK, ONE, TWO, ClusterTestCase, larger, system
from tests.simulated.steps import await_end

Move = tuple[str, str | None, str | None, str | None]


class CauseTests(ClusterTestCase):
    """Moves in the example cluster."""

    def moves(self, world: World, id: str) -> list[Move]:
        """Return the moves reported since the last call: data, source, target, reason."""
        node = world[id].running_node
        log, last = node.parts.events, self.last.get(id, 0)
        self.last[id] = log.newest
        about = [event.about for event in log.after(last) if event.kind == "taken"]
        return [(",".join(sorted(one.data)), one.source, one.target, one.reason) for one in about]

    def expect_moves(self, world: World, *expected: Move, of: str = "flip flip1 flip2") -> None:
        """Assert that each of these nodes has reported exactly these moves."""
        world.run(10)
        for id in of.split():
            assert_that(self.moves(world, id), equal_to([*expected]), id)

    def test_every_node_reports_each_move_with_its_cause(self) -> None:
        """The causes are a failed check, a drain, `flip apply` and a crash."""
        self.last: dict[str, int] = {}
        description = system(check=CHECK)
        world = self.cluster(description)
        world.agree(description)
        world.start()
        world.run(10)
        for id in world.machines:
            self.moves(world, id)
        there, back = (TWO, "flip1", "flip"), (TWO, "flip", "flip1")

        world["flip1"].faults.checks.fails.add("ip")
        self.expect_moves(world, (*there, "check"))
        world["flip1"].faults.checks.fails.clear()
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

    def awaiting_failback(self) -> World:
        """Return three servers with manual failback, of which n0 has returned and is waiting."""
        self.last = {}
        description = larger(3, 3)
        description["cluster"]["system"]["ip"]["failback"] = "manual"
        world = self.cluster(description)
        world.start()
        world.run(3)
        world["n0"].leave()
        await_end(world, world["n0"], 3)
        world["n0"].start()
        world.run(3)
        return world

    def reasons(self, world: World, id: str) -> set[str | None]:
        """Return the reasons that a node gives for moves to n0."""
        return {reason for _, _, target, reason in self.moves(world, id) if target == "n0"}

    def test_manual_failback_is_attributed_to_undrain(self) -> None:
        world = self.awaiting_failback()
        for id in world.machines:
            self.moves(world, id)
        world["n0"].running_node.parts.reconciler.failback.undrain(["ip"])
        world.run(3)
        for id in world.machines:
            assert_that(self.reasons(world, id), equal_to({"undrained"}), id)

    def test_failback_forced_by_drained_peers_is_not_an_undrain(self) -> None:
        world = self.awaiting_failback()
        for id in "n1", "n2":
            world[id].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(3)
        assert_that(world["n0"].eligibility_state("ip"), equal_to(EligibilityState.FIT))
        for id in world.machines:
            cause = world[id].running_node.parts.moves._causes.of_placement("ip")
            assert_that(cause.reason, equal_to("fit"), id)

    def test_release_without_quorum_is_attributed_to_isolation_or_stop(self) -> None:
        for policy, reason in ("hold", "stopped"), ("release", "isolated"):
            world = self.example_cluster(on_isolation=policy)
            log, events = world["flip1"].running_node.parts.events, []
            log.follow(events.append)
            world["flip2"].kill()
            world["flip"].leave()  # the latest change is then that a different node was stopped
            world.run(10)
            if policy == "hold":
                world["flip1"].leave()
            world.run(2)
            released = [one.about for one in events if one.kind == "released"]
            reasons = {one.reason for one in released if one.source == "flip1"}
            assert_that(reasons, equal_to({reason}))
