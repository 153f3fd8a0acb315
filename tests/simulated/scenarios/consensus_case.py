"""The base class of tests of clusters that run consensus."""

from collections.abc import Mapping
from typing import Any

from hamcrest import assert_that, equal_to
from twisted.internet.defer import Deferred

from flip.cluster.consensus.proposer import Decision, Outcome
from flip.cluster.consensus.revision import shared
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.consensus.successors import with_file
from flip.simulation.world import World
from tests.simulated.scenarios.case import SETTLING, ClusterTestCase


class ConsensusCase(ClusterTestCase):
    """Base class for clusters that run consensus."""

    def running(self, description: Mapping[str, Any], *, without: str | None = None) -> World:
        """Start a cluster, optionally without one node, and let it converge."""
        world = self.cluster(description)
        world.agree(description)
        world.start(*(id for id in world.machines if id != without))
        world.run(SETTLING)
        return world

    def consensus(self, world: World, id: str) -> ConsensusService:
        """Return a node's consensus service."""
        found = world[id].running_node.parts.consensus
        assert found is not None
        return found

    def apply(self, world: World, id: str, description: Mapping[str, Any]) -> Deferred[Decision]:
        """Propose a configuration on a node."""
        file = shared(description)
        return Deferred.fromCoroutine(
            self.consensus(world, id).change(
                lambda now, page: None if now.file == file else with_file(now, page, file)
            )
        )

    def expect_committed(self, world: World, proposal: Deferred[Decision]) -> None:
        """Assert that the proposal is committed."""
        world.run(3)
        assert_that(self.successResultOf(proposal).outcome, equal_to(Outcome.DECIDED))

    def expect_committed_everywhere(self, world: World, proposal: Deferred[Decision]) -> None:
        """Assert that the proposal is committed, and that all running nodes have its revision."""
        self.expect_committed(world, proposal)
        numbers = {self.consensus(world, id).number for id in world.machines if world[id].node}
        assert_that(len(numbers), equal_to(1), f"{numbers}")
