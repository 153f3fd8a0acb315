"""Tests for `flip.cluster.leases.voter`: rule E13."""

from hamcrest import assert_that, empty, equal_to, none
from msgspec import msgpack
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.leases.lease import claims_hash, kept, voters_hash
from flip.cluster.leases.voter import Voter
from flip.cluster.wire.messages import GrantRenewal, GrantRequest, decode_datagram
from tests.support.configuration import config, system
from tests.unit.cluster.leases.voter_case import ONE, TWO, VOTERS, Disk

LEASE = 12.0
SERVERS = {"me": [], "flip1": ["ip"], "flip2": ["ip"]}
REMOVED = config(system("www"), servers=dict.fromkeys(SERVERS, ()))
UNFENCED = config(system(data="a", exclusive=True, lease=LEASE, voters=VOTERS), servers=SERVERS)


class OutgoingTests(SynchronousTestCase):
    """A change removes a system, or its fence, while flip1 holds its data point."""

    def start(self, fence="watchdog", after=REMOVED):
        fenced = system(data="a", exclusive=True, lease=LEASE, voters=VOTERS, fence=fence)
        self.disk = disk = Disk()
        self.voter = Voter(
            config(fenced, servers=SERVERS), disk, timeout=1, now=0, hold_down_until=0
        )
        awards = self.ask(0).awards
        disk.grant(awards)
        self.voter.settle(awards, 0)
        self.voter.switch(after, 1, 0)

    def restart(self, now):
        self.voter = Voter(REMOVED, self.disk, timeout=1, now=now, hold_down_until=0)

    def ask(self, now, sender="flip1", number=ONE, lease=LEASE, voters=VOTERS, unfenced=False):
        points = (("a", number),)
        terms = voters_hash(voters), int(lease * 1000)
        request = GrantRequest(0, 0, 1, "ip", *terms, points, unfenced=unfenced)
        return self.voter.request(sender, request, now)

    def renew_by_hash(self, now):
        claims = claims_hash({"a": ONE})
        renewal = GrantRenewal(0, 0, 2, "ip", voters_hash(VOTERS), int(LEASE * 1000), claims)
        return self.voter.renew("flip1", renewal, now)

    def test_claim_is_renewed_until_it_is_released(self):
        self.start()
        for now in (10, 20, 30):
            assert_that(self.ask(now).granted, equal_to([("a", ONE)]))
        self.voter.release("flip1", "ip", [("a", ONE)], 31)
        assert_that(self.ask(32), none())

    def test_holder_that_renews_by_hash_is_told_to_name_its_claim(self):
        self.start()
        assert_that(self.renew_by_hash(1), equal_to(False))

    def test_claim_without_a_device_is_renewed_by_hash_once_it_has_been_named(self):
        self.start(after=UNFENCED)
        assert_that(self.renew_by_hash(1), equal_to(False))
        assert_that(self.ask(1, unfenced=True).granted, equal_to([("a", ONE)]))
        assert_that((self.voter.outgoing(1), self.renew_by_hash(2)), equal_to(([], True)))

    def test_claim_without_a_device_is_not_prolonged_but_keeps_its_promise(self):
        self.start()
        assert_that(self.ask(1, unfenced=True), none())
        end = kept(LEASE)
        keeps = [self.voter.keeps_former_grant({"ip"}, now) for now in (end - 0.1, end)]
        assert_that(keeps, equal_to([True, False]))

    def test_claim_stays_outgoing_when_a_different_one_has_no_device(self):
        self.start(after=UNFENCED)
        self.ask(1, sender="flip2", unfenced=True)
        self.ask(1, number=TWO, unfenced=True)
        assert_that(self.voter.outgoing(1), equal_to([("ip", "a")]))

    def test_request_of_an_older_node_leaves_its_claim_outgoing(self):
        self.start(after=UNFENCED)
        fields = [8, 0, 0, 1, "ip", voters_hash(VOTERS), int(LEASE * 1000), [["a", ONE]], []]
        reply = self.voter.request("flip1", decode_datagram(msgpack.encode(fields)), 1)
        assert_that(reply.granted, equal_to([("a", ONE)]))
        assert_that(self.voter.outgoing(1), equal_to([("ip", "a")]))

    def test_expired_grant_is_not_revived(self):
        self.start()
        assert_that(self.ask(kept(LEASE)), none())
        assert_that(self.voter.outgoing(kept(LEASE)), empty())

    def test_graceful_restart_keeps_the_claim(self):
        self.start()
        memory = self.voter.memory(1)
        self.restart(2)
        self.voter.resume(memory, 2)
        assert_that(self.ask(3).granted, equal_to([("a", ONE)]))

    def test_grant_that_expires_during_a_restart_is_not_revived(self):
        self.start()
        memory = self.voter.memory(1)
        self.restart(kept(LEASE))
        self.voter.resume(memory, kept(LEASE))
        assert_that(self.ask(kept(LEASE)), none())

    def test_forgotten_claim_keeps_its_grant_for_one_retention(self):
        self.start()
        self.restart(5)
        end = 5 + kept(LEASE)
        assert_that(self.ask(6), none())
        keeps = [self.voter.keeps_former_grant({"ip"}, now) for now in (end - 0.1, end)]
        assert_that(keeps, equal_to([True, False]))

    def test_nothing_else_is_granted(self):
        self.start()
        assert_that(self.ask(1, number=TWO).granted + self.ask(1, number=TWO).awards, empty())
        for other in ({"sender": "flip2"}, {"lease": LEASE + 1}, {"voters": VOTERS[1:]}):
            assert_that(self.ask(1, **other), none())

    def test_claim_without_a_fence_is_not_renewed(self):
        self.start(fence=None)
        assert_that(self.ask(1), none())
