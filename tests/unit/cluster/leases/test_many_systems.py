"""A lease message about one system does not examine the others."""

from hamcrest import assert_that, is_

from flip.cluster.leases.lease import claims_hash, voters_hash
from flip.cluster.wire.messages import GrantRenewal
from tests.unit.cluster.leases.voter_case import ONE, VOTERS, VoterTestCase


class Unlisted(dict):
    """Grants that can be looked up, but not searched."""

    __iter__ = keys = values = items = None


class RenewalTests(VoterTestCase):
    def test_a_renewal_does_not_search_all_grants(self):
        self.request("flip1", ONE)
        self.disk.kept = Unlisted(self.disk.kept)
        renewal = GrantRenewal(0, 0, 9, "ip", voters_hash(VOTERS), 5000, claims_hash({"a": ONE}))
        assert_that(self.voter.renew("flip1", renewal, self.now), is_(True))
