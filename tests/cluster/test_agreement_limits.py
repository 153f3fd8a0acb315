"""What a change of the configuration has to be refused for, whatever a majority says."""

from __future__ import annotations

import copy

from hamcrest import assert_that, contains_string, equal_to
from twisted.internet.defer import Deferred

from flip.consensus.paxos import Outcome
from flip.consensus.revision import Revision
from flip.errors import CannotAgree
from flip.reconfiguration.reload import Reload
from tests.cluster.case import larger
from tests.cluster.test_agreement import AgreementCase
from tests.cluster.test_confirm_down import confirm


class RefusalTests(AgreementCase):
    """One reason each."""

    def refused(self, asked: Deferred[object], why: str) -> None:
        """Nothing has changed, and the administrator hears why."""
        assert_that(str(self.failureResultOf(asked, CannotAgree).value), contains_string(why))

    def test_examined(self) -> None:
        """A file that a server cannot use is in force nowhere."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))

        async def examine(host: Reload, revision: Revision) -> tuple[str, ...]:
            return ("no such hook",)

        self.patch(Reload, "examine", examine)
        asked = self.apply(world, "n1", larger(3, 8))
        world.run(3)
        self.refused(asked, "n2: no such hook")
        assert_that(self.consensus(world, "n1").number, equal_to(2))

    def test_two_are_left(self) -> None:
        """Of those that are left of a lost majority none decides without the others."""
        world = self.running(larger(4, 4))
        self.decided(world, self.apply(world, "n2", larger(4, 5)))
        for id in ("n0", "n1"):
            world[id].reboot()
        world.run(5)
        for id in ("n2", "n3"):
            confirm(world, id, "n0", "n1")
        world.cut(("n2",), ("n3",))
        asked = self.apply(world, "n2", larger(4, 6))
        world.run(60)
        assert_that(self.successResultOf(asked).outcome, equal_to(Outcome.UNCHANGED))

    def test_other_voters(self) -> None:
        """Two lists of which majorities need not meet never follow one another.

        Whoever asks is told so at once; but another change may have come in between.
        """
        description = larger(5, 4)
        system = description["cluster"]["system"]["ip"]
        system |= {"exclusive": True, "voters": ["n0", "n1", "n2"]}
        world = self.running(description)
        self.decided(world, self.apply(world, "n0", description | {"ping_timeout": 1400}))
        world.run(10)
        changed = copy.deepcopy(description)
        changed["cluster"]["system"]["ip"]["voters"] = ["n2", "n3", "n4"]
        asked = self.apply(world, "n0", changed)
        world.run(3)
        self.refused(asked, "could form separate quorums (split brain)")

    def test_voters_are_away(self) -> None:
        """Voters change only where most of those before know of the last change."""
        description = larger(5, 4)
        system = description["cluster"]["system"]["ip"]
        system |= {"exclusive": True, "voters": ["n0", "n1", "n2"]}
        world = self.running(description)
        self.decided(world, self.apply(world, "n0", description | {"ping_timeout": 1400}))
        world.run(10)
        for id in ("n1", "n2"):
            world[id].reboot()
        world.run(4)
        changed = copy.deepcopy(description)
        changed["cluster"]["system"]["ip"]["voters"] = ["n0", "n3", "n4"]
        asked = self.apply(world, "n0", changed)
        world.run(3)
        self.refused(asked, "a majority of the current voters must be up")
