"""A node without quorum probes its peers more often than its normal rotation does."""

from __future__ import annotations

from hamcrest import assert_that, equal_to, has_length, less_than
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.triggered_probes import PERIOD, PeerSearch
from tests.simulated.scenarios.case import ClusterTestCase


class SearchTests(SynchronousTestCase):
    """The search timer."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.asked: list[float] = []
        self.search = PeerSearch(self.clock, lambda: self.asked.append(self.clock.seconds()))

    def test_searches_once_per_period_until_it_has_quorum(self) -> None:
        for _ in range(3):
            self.search.update(has_quorum=False)
        self.clock.pump([PERIOD] * 3)
        assert_that(self.asked, has_length(3))
        self.search.update(has_quorum=True)
        self.clock.advance(1)
        assert_that(self.asked, has_length(3))
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_stop_leaves_no_timer_whether_searching_or_not(self) -> None:
        self.search.stop()
        self.search.update(has_quorum=False)
        self.search.stop()
        assert_that(self.clock.getDelayedCalls(), equal_to([]))


class HealedTests(ClusterTestCase):
    """Recovery from a network partition."""

    def test_quorum_is_regained_within_100_ms_of_healing(self) -> None:
        for seed in range(8):
            alone = 4 + seed / 8  # a different phase of the rotation each time
            assert_that(self.recovery_time(seed, alone), less_than(0.1), str(seed))

    def recovery_time(self, seed: int, alone: float) -> float:
        """Isolate a node for `alone` seconds, and return how long it takes to regain quorum."""
        world = self.example_cluster(seed)
        world.cut(("flip1",), world.others("flip1"))
        world.run(alone)
        membership = world["flip1"].running_node.parts.membership
        assert_that(membership.has_quorum, equal_to(False))
        world.heal()
        return world.run_until(lambda: membership.has_quorum, 2)

    def test_isolated_node_sends_few_datagrams_per_period(self) -> None:
        world = self.example_cluster()
        world.cut(("flip1",), world.others("flip1"))
        world.run(10)
        address = world["flip1"].address
        sent = world.network.sent[address]
        world.run(10)
        assert_that(world.network.sent[address] - sent, less_than(2 * 10 / PERIOD))
