"""A cloud's network answers ARP itself, so flip draws no conclusion from an answer for its VIPs."""

from hamcrest import assert_that, empty, equal_to

from tests.simulated.scenarios.cloud_case import CloudCase, pair_in_cloud
from tests.simulated.scenarios.service_case import VIP
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees


class NeighbourTests(CloudCase):
    def test_owner_without_quorum_keeps_answering(self):
        self.routed()
        self.inject(f"conflict {VIP}")
        self.inject("upgrade n0", then=15)
        assert_that(self.warnings(), empty())
        self.inject("reboot n1,n2", then=30)
        assert_that(self.node().parts.addresses.gate.muted, empty())

    def test_standby_of_a_pair_does_not_give_a_vip_back(self):
        """The cloud would keep routing to it, because its peer has no majority for a repair."""
        self.routed(pair_in_cloud())
        assert_that(self.node("n1").parts.addresses.proofs.systems, equal_to(set()))
