"""The causes and remedies that nodes report during a network partition."""

from hamcrest import all_of, assert_that, contains_string, not_
from twisted.internet.defer import Deferred

from flip.errors import CannotRestart
from tests.simulated.scenarios.case import SETTLING, larger
from tests.simulated.scenarios.verdict_case import VerdictCase, report
from tests.simulated.steps import await_served, cut_all
from tests.unit.node.reconfiguration.case import with_system


class PartitionTests(VerdictCase):
    def isolated(self, nodes, **settings):
        world = self.cluster(with_system(larger(nodes, 1), type="failover", **settings))
        world.start()
        await_served(world, "n0", {"d0"}, 60)
        cut_all(world)
        world.run(8)
        return world

    def test_node_that_cannot_regain_quorum_is_reported_until_it_gives_way(self):
        world = self.isolated(4, on_isolation="release")
        world.heal()
        world.cut(["n0"], ["n2", "n3"])
        world.run(3)
        assert_that(report(world, "n1", "unserved"), contains_string("'flip status' on n0"))
        assert_that(report(world, "n0", "no-quorum"), contains_string("direct links"))
        await_served(world, "n1", {"d0"}, SETTLING)

    def test_refused_restart_of_an_isolated_owner_blames_the_network(self):
        world = self.isolated(3, exclusive=True, on_isolation="hold", lease=40_000)
        prepared = Deferred.fromCoroutine(world["n0"].node.parts.restart.prepare())
        world.run(15)
        refusal = str(self.failureResultOf(prepared, CannotRestart).value)
        assert_that(refusal, all_of(contains_string("network"), not_(contains_string("disk"))))
