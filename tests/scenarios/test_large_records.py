"""A record that lists too many systems for a datagram still reaches the peers at once."""

from hamcrest import assert_that, empty, equal_to, greater_than
from twisted.internet.task import deferLater

from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.messages import Status, encode
from flip.simulation.world import World
from tests.scenarios.case import ADDRESSES, SETTLING, ClusterTestCase, larger

NAMES = [f"{'long-name-' * 5}{number}" for number in range(30)]
PROMPTLY = 0.3  # seconds


class LargeRecordTests(ClusterTestCase):
    def setUp(self):
        super().setUp()
        description = larger(3, 0)
        description["cluster"]["system"] = {
            name: {**ADDRESSES, "type": "failover", "data": [f"10.1.0.{number}"]}
            for number, name in enumerate(NAMES, 1)
        }
        for server in description["servers"].values():
            server["systems"] = NAMES
        self.cluster = World(description, seed=1)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        self.await_owner("n0", SETTLING)
        self.cluster.run(3)
        self.owner = self.cluster["n0"].running_node.parts

    def await_owner(self, id, limit):
        self.cluster.run_until(lambda: all(map(self.cluster[id].held, NAMES)), limit)

    def record_at_peer(self):
        return self.cluster["n1"].running_node.parts.membership.roster["n0"].record

    def test_drain_hands_over_promptly(self):
        self.owner.reconciler.failback.drain()
        self.await_owner("n1", PROMPTLY)
        assert_that(len(encode(self.record_at_peer())), greater_than(self.owner.config.max_packet))

    def test_change_during_an_exchange_follows_it(self):
        self.owner.membership.sync.begin("n1")
        self.owner.membership.sync.begin("n2")
        self.owner.reconciler.eligibility.add(ExclusionCause.CHECK)
        self.await_owner("n1", PROMPTLY)

    def test_drained_node_is_seen_to_leave(self):
        self.owner.reconciler.failback.drain()
        self.cluster.run(10)
        sync = self.owner.membership.sync
        round_trip = sync._round_trip

        async def slow_round_trip(peer, message):
            await deferLater(self.owner.clock, 0.2)
            return await round_trip(peer, message)

        self.patch(sync, "_round_trip", slow_round_trip)
        self.cluster["n0"].leave()
        self.cluster.run(2)
        assert_that(self.record_at_peer().status, equal_to(Status.LEFT))

    def assert_no_exchange(self):
        membership = self.owner.membership
        membership.sync.last.clear()
        membership.push_to_all()
        self.cluster.run(1)
        assert_that(membership.sync.last, empty())

    def test_small_record_causes_no_exchange(self):
        self.owner.reconciler.eligibility.add(ExclusionCause.CHECK, NAMES[:1])
        self.assert_no_exchange()

    def test_large_record_is_sent_only_once(self):
        self.owner.reconciler.failback.drain()
        self.cluster.run(5)
        self.assert_no_exchange()
