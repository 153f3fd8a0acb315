"""The review warns about an added VIP outside the subnets that contain the others."""

from hamcrest import assert_that, contains_string, is_not

from flip.kernel.interface import Address
from flip.kernel.subnets import Subnets
from flip.simulation.host import SimulatedHost
from tests.simulated.scenarios.peer_probe_case import OTHER, VIP, described
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_data, with_system


class AddedVipTests(ReconfigurationCase):
    def review(self, *data):
        return str(self.apply(with_data(self.file, *data), dry=True))

    def test_only_the_first_vip_outside_the_subnets_draws_a_warning(self):
        subnets = Subnets([Address("eth0", "192.168.0.1", 24)])
        self.patch(SimulatedHost, "subnets", lambda host, *vips: subnets)
        self.running(described([VIP]))
        quiet = is_not(contains_string("no subnet"))
        assert_that(self.review(VIP, OTHER, "fd00::101"), quiet)
        assert_that(self.review(VIP, "10.9.0.1"), contains_string("no subnet contains 10.9.0.1"))
        self.apply(with_data(self.file, VIP, "10.9.0.1"))
        assert_that(self.review(VIP, "10.9.0.1", "10.9.0.2"), quiet)

    def test_vip_that_a_cloud_routes_draws_none(self):
        subnets = Subnets([Address("eth0", "192.168.0.1", 24)])
        self.patch(SimulatedHost, "subnets", lambda host, *vips: subnets)
        self.running(with_system(described([VIP]), cloud="aws"))
        assert_that(self.review(VIP, "10.9.0.1"), is_not(contains_string("no subnet")))
