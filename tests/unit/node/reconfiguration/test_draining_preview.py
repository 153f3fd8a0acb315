"""The review of a change warns about the hosts on which connections could not drain."""

from hamcrest import assert_that, contains_string, is_not, string_contains_in_order

from flip.kernel.interface import Address
from tests.simulated.scenarios.peer_probe_case import VIP, described
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_data

ROUTED = "203.0.113.10/29"
QUIET = is_not(contains_string("cannot drain"))


class DrainingPreviewTests(ReconfigurationCase):
    def review(self, file):
        return str(self.apply(file, dry=True))

    def draining(self, *data):
        file = with_data(self.file, *data)
        file["cluster"]["system"]["ip"]["config"]["connection_draining"] = 20000
        return file

    def test_turning_it_on_names_the_affected_hosts(self):
        self.running(described([ROUTED], serving=3))
        self.world.machines["n1"].stack.configure(Address("eth0", "203.0.113.12", 29))
        warning = string_contains_in_order(
            "ip: on n0", "n2, ", "203.0.113.10 cannot drain", "give eth0 an address"
        )
        review = self.review(self.draining(ROUTED))
        assert_that(review, warning)
        assert_that(review, is_not(contains_string("on n0, n1")))

    def test_only_a_new_problem_is_reported(self):
        self.running(described([ROUTED], connection_draining=20000))
        assert_that(self.review(with_data(self.file, ROUTED, VIP)), QUIET)
        review = self.review(with_data(self.file, ROUTED, "203.0.113.11"))
        assert_that(review, contains_string("connections to 203.0.113.11 cannot drain"))
