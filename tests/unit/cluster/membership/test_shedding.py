"""`flip.cluster.membership.load_shedding`, through the failure detector that it limits."""

from hamcrest import assert_that, empty, equal_to, greater_than_or_equal_to, has_item, less_than

from flip.cluster.membership.health import LocalHealth
from flip.cluster.membership.load_shedding import HESITATION, STARTING
from flip.cluster.membership.probe import ENOUGH
from flip.cluster.membership.quorum import STARTUP_GAP
from tests.unit.cluster.membership.detector_case import TIMEOUT, DetectorTestCase

LARGE = ("a", *(f"n{number}" for number in range(12)))


class SheddingTests(DetectorTestCase):
    def lag_for(self, seconds):
        for _ in range(int(seconds)):
            self.health.late(0.2)
            self.run_for(1, 0.05)

    def test_lagging_node_sends_fewer_probes(self):
        self.start(LARGE)
        self.lag_for(10)
        assert_that(len(self.network.pings), less_than(13))

    def test_small_cluster_sheds_no_probes(self):
        """Every vote may be needed."""
        self.start()
        self.lag_for(10)
        assert_that(len(self.network.pings), equal_to(30))

    def test_first_vote_is_delayed_but_cast(self):
        self.start(LARGE)
        self.lag_for(4)
        self.network.dead.add("n0")
        self.detector.probe_soon(["n0"])
        self.lag_for(HESITATION * TIMEOUT + 4)
        assert_that(self.voters("n0"), empty())
        self.lag_for(8)
        assert_that(self.voters("n0"), has_item("a"))

    def accuse(self, *voters):
        self.roster.accuse("n0", self.roster["n0"].incarnation, voters)

    def test_follows_several_votes_without_delay(self):
        self.start(LARGE)
        self.lag_for(4)
        self.network.dead.add("n0")
        self.network.pings.clear()
        self.accuse("n1")
        assert_that(self.network.pings, empty())
        self.accuse("n2", "n3")
        self.lag_for(4 * TIMEOUT + 2)
        assert_that(self.voters("n0"), has_item("a"))

    def test_follows_a_single_vote_in_its_rotation(self):
        self.start(LARGE)
        self.lag_for(4)
        self.network.dead.add("n0")
        self.accuse("n1")
        self.lag_for(2 * len(LARGE) + 4 * TIMEOUT)
        assert_that(self.voters("n0"), has_item("a"))

    def test_no_retries_before_it_may_vote(self):
        self.start(LARGE)
        self.lag_for(4)
        self.network.dead.add("n0")
        self.network.pings.clear()
        self.detector.probe_soon(["n0"])
        self.lag_for(4 * TIMEOUT - 1)
        assert_that(self.network.pings.count("n0"), equal_to(1))
        assert_that(self.network.requests, empty())

    def test_no_vote_while_members_are_starting(self):
        self.prepare(LARGE)
        self.network.dead.add("n0")
        self.detector.start()
        self.run_for(STARTUP_GAP * TIMEOUT - 0.1)
        assert_that(self.voters("n0"), empty())
        self.run_for(2 * TIMEOUT + 0.2)
        assert_that(self.voters("n0"), has_item("a"))

    def test_no_vote_after_a_single_ping_although_the_overload_has_ended(self):
        self.start(LARGE)
        self.lag_for(4)
        self.network.dead.add("n0")
        self.network.pings.clear()
        self.detector.probe_soon(["n0"])
        self.patch(LocalHealth, "keeps_up", True)
        self.seconds_until(lambda: self.quorum_tracker.reachable["n0"] is False, 5 * TIMEOUT)
        assert_that(self.voters("n0"), empty())
        self.seconds_until(lambda: self.voters("n0"), 5 * TIMEOUT)
        pings = [one.tries for one in self.network.forgotten if one.target == "n0"]
        assert_that(pings[-2], equal_to(1))
        assert_that(pings[-1], greater_than_or_equal_to(ENOUGH))

    def test_overloaded_node_eventually_votes_against_a_member_that_it_has_never_seen(self):
        self.never_seen = ("n0",)
        self.start(LARGE)
        self.lag_for(STARTING * TIMEOUT)
        assert_that(self.voters("n0"), empty())
        self.lag_for(3 * len(LARGE) + 8 * TIMEOUT)
        assert_that(self.roster["n0"].record, equal_to(None))
        assert_that(self.voters("n0"), has_item("a"))
