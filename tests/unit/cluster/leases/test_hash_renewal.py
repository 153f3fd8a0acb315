"""Tests for `flip.cluster.leases.voter`: a renewal by hash confirms only grants on disk (E4)."""

from hamcrest import assert_that, equal_to

from flip.cluster.leases.lease import claims_hash, voters_hash
from flip.cluster.wire.messages import GrantRenewal
from tests.unit.cluster.leases.voter_case import LEASE, ONE, VOTERS, VoterTestCase


class HashRenewalTests(VoterTestCase):
    """flip1 renews its claim of the data point a."""

    def renew(self, voters=VOTERS):
        claims = claims_hash({"a": ONE})
        renewal = GrantRenewal(0, 0, 1, "ip", voters_hash(voters), int(LEASE * 1000), claims)
        return self.voter.renew("flip1", renewal, self.now)

    def test_grant_is_not_renewed_before_its_write_has_ended(self):
        awards = self.ask("flip1", ONE).awards
        self.disk.grant(awards)
        assert_that(self.renew(), equal_to(False))
        self.voter.settle(awards, self.now)
        assert_that(self.renew(), equal_to(True))

    def test_grant_is_not_renewed_while_it_may_be_missing_from_the_disk(self):
        self.request("flip1", ONE)
        self.disk.doubtful.add(("ip", "a"))
        assert_that(self.renew(), equal_to(False))
        self.disk.doubtful.clear()
        assert_that(self.renew(), equal_to(True))

    def test_renewal_for_different_voters_is_ignored(self):
        self.request("flip1", ONE)
        assert_that(self.renew(voters=("me",)), equal_to(None))
