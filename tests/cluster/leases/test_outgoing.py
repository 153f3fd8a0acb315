"""Tests for `flip.cluster.leases.voter`: rule E13."""

from hamcrest import assert_that, empty, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.leases.lease import claims_hash, kept, voters_hash
from flip.cluster.leases.voter import Voter
from flip.cluster.wire.messages import GrantRenewal, GrantRequest
from tests.cluster.leases.voter_case import ONE, TWO, VOTERS, Disk
from tests.configuration import config, system

LEASE = 12.0
SERVERS = {"me": [], "flip1": ["ip"], "flip2": ["ip"]}
REMOVED = config(system("www"), servers=dict.fromkeys(SERVERS, ()))


class OutgoingTests(SynchronousTestCase):
    """A change removes a system while flip1 holds its data point."""

    def start(self, fence="watchdog"):
        fenced = system(data="a", exclusive=True, lease=LEASE, voters=VOTERS, fence=fence)
        self.disk = disk = Disk()
        self.voter = Voter(
            config(fenced, servers=SERVERS), disk, timeout=1, now=0, hold_down_until=0
        )
        awards = self.ask(0).awards
        disk.grant(awards)
        self.voter.settle(awards, 0)
        self.voter.switch(REMOVED, 1, 0)

    def restart(self, now):
        self.voter = Voter(REMOVED, self.disk, timeout=1, now=now, hold_down_until=0)

    def ask(self, now, sender="flip1", number=ONE, lease=LEASE, voters=VOTERS):
        points = (("a", number),)
        request = GrantRequest(0, 0, 1, "ip", voters_hash(voters), int(lease * 1000), points)
        return self.voter.request(sender, request, now)

    def test_claim_is_renewed_until_it_is_released(self):
        self.start()
        for now in (10, 20, 30):
            assert_that(self.ask(now).granted, equal_to([("a", ONE)]))
        self.voter.release("flip1", "ip", [("a", ONE)], 31)
        assert_that(self.ask(32), none())

    def test_holder_that_renews_by_hash_is_told_to_name_its_claim(self):
        self.start()
        claims = claims_hash({"a": ONE})
        renewal = GrantRenewal(0, 0, 2, "ip", voters_hash(VOTERS), int(LEASE * 1000), claims)
        assert_that(self.voter.renew("flip1", renewal, 1), equal_to(False))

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
