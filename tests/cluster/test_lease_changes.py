"""A lowered lease takes effect once every longer one has ended, and no sooner."""

from tests.cluster import lease_changes
from tests.cluster.case import ClusterTestCase
from tests.laws.campaign import check
from tests.samples import sampled


class SequenceTests(ClusterTestCase):
    @sampled(range(12), small=range(3))
    def test_random_changes_keep_one_owner_and_shorten_the_failover(self, seeds):
        """See `lease_changes`."""
        check(lease_changes.play, seeds)
