"""A record that lists too many systems for a datagram still reaches the peers at once."""

from hamcrest import assert_that, empty, equal_to, greater_than
from twisted.internet.task import deferLater

from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.messages import Gossip, Status, encode
from flip.simulation.world import World
from tests.simulated.scenarios.case import ADDRESSES, SETTLING, ClusterTestCase, larger
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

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

    def test_drain_and_undrain_need_no_tcp(self):
        self.cluster.network.udp_only = True
        self.owner.reconciler.failback.drain()
        self.await_owner("n1", PROMPTLY)
        self.owner.reconciler.failback.undrain()
        self.await_owner("n0", SETTLING)

    def test_failing_check_needs_no_tcp(self):
        self.cluster.network.udp_only = True
        self.owner.reconciler.eligibility.add(ExclusionCause.CHECK)
        self.await_owner("n1", PROMPTLY)

    def test_record_that_a_peer_has_missed_is_repeated_without_tcp(self):
        self.cluster.network.udp_only = True
        protocols = [self.cluster[id].running_node.parts.membership.protocol for id in ("n1", "n2")]
        for protocol in protocols:
            protocol.mute = True
        self.owner.reconciler.failback.drain()
        self.cluster.run(0.5)
        self.owner.membership._dissemination.forget()  # as after its last retransmission
        for protocol in protocols:
            protocol.mute = False
        self.await_owner("n1", 3)

    def test_probes_stay_within_max_packet(self):
        """They must pass a network that drops fragments."""
        protocol = self.owner.membership.protocol
        write = protocol._write
        large = set()

        def record(peer, message):
            if len(encode(message)) > self.owner.config.max_packet:
                large.add((type(message), len(message.updates)))
            write(peer, message)

        self.patch(protocol, "_write", record)
        self.owner.reconciler.failback.drain()
        self.cluster.run(5)
        assert_that(large, equal_to({(Gossip, 1)}))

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
