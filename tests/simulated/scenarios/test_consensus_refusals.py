"""Configuration changes that must be refused even if a majority would accept them."""

from __future__ import annotations

import copy

from hamcrest import assert_that, contains_string, equal_to
from twisted.internet.defer import Deferred

from flip.cluster.consensus.proposer import Outcome
from flip.cluster.consensus.revision import Revision
from flip.errors import CannotAgree
from flip.node.reconfiguration.reload import Reload
from tests.simulated.scenarios.case import confirm, larger
from tests.simulated.scenarios.consensus_case import ConsensusCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety


class RefusalTests(ConsensusCase):
    """One reason for a refusal per test."""

    def refused(self, proposal: Deferred[object], why: str) -> None:
        """Assert that the proposal was refused for this reason."""
        assert_that(str(self.failureResultOf(proposal, CannotAgree).value), contains_string(why))

    def test_file_that_a_server_cannot_use_is_not_committed(self) -> None:
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))

        async def examine(host: Reload, revision: Revision) -> tuple[str, ...]:
            return ("no such hook",)

        self.patch(Reload, "examine", examine)
        proposal = self.apply(world, "n1", larger(3, 8))
        world.run(3)
        self.refused(proposal, "n2: no such hook")
        assert_that(self.consensus(world, "n1").number, equal_to(2))

    def test_survivors_of_a_lost_majority_must_be_unanimous(self) -> None:
        world = self.running(larger(4, 4))
        self.expect_committed_everywhere(world, self.apply(world, "n2", larger(4, 5)))
        for id in ("n0", "n1"):
            world[id].reboot()
        world.run(5)
        for id in ("n2", "n3"):
            confirm(world, id, "n0", "n1")
        world.cut(("n2",), ("n3",))
        proposal = self.apply(world, "n2", larger(4, 6))
        world.run(60)
        assert_that(self.successResultOf(proposal).outcome, equal_to(Outcome.UNCHANGED))

    def test_voter_list_whose_quorums_need_not_overlap_is_refused(self) -> None:
        """The command checks this first, but a concurrent change may have intervened."""
        description = larger(5, 4)
        system = description["cluster"]["system"]["ip"]
        system |= {"exclusive": True, "voters": ["n0", "n1", "n2"]}
        world = self.running(description)
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", description | {"ping_timeout": 1400})
        )
        world.run(10)
        changed = copy.deepcopy(description)
        changed["cluster"]["system"]["ip"]["voters"] = ["n2", "n3", "n4"]
        proposal = self.apply(world, "n0", changed)
        world.run(3)
        self.refused(proposal, "separate quorums")

    def test_voter_change_needs_a_majority_of_the_current_voters(self) -> None:
        """That majority must know of the previous change."""
        description = larger(5, 4)
        system = description["cluster"]["system"]["ip"]
        system |= {"exclusive": True, "voters": ["n0", "n1", "n2"]}
        world = self.running(description)
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", description | {"ping_timeout": 1400})
        )
        world.run(10)
        for id in ("n1", "n2"):
            world[id].reboot()
        world.run(4)
        changed = copy.deepcopy(description)
        changed["cluster"]["system"]["ip"]["voters"] = ["n0", "n3", "n4"]
        proposal = self.apply(world, "n0", changed)
        world.run(3)
        self.refused(proposal, "must be up")
