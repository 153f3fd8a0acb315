"""A firewall passes gossip but blocks TCP, while the cluster has no need for a state exchange."""

from hamcrest import assert_that, empty, equal_to

from flip.cluster.membership.anti_entropy import RECHECK, RETEST
from flip.cluster.membership.sync import TIME_LIMIT
from flip.monitoring.reports.status import status
from tests.simulated.scenarios.case import ALL_ACTIVE, SETTLING, ClusterTestCase, holdings

PEERS = ["flip", "flip2"]


def reporters(world):
    """Return the nodes that report that TCP does not reach flip1."""
    return [
        id
        for id in PEERS
        for problem in status(world[id].running_node.parts)["troubles"]
        if problem["code"] == "sync-failed" and "flip1" in problem["text"]
    ]


class ClosedPortTests(ClusterTestCase):
    def test_port_that_is_closed_after_a_reboot_is_reported_until_it_is_opened(self):
        world = self.example_cluster()
        world["flip1"].reboot()
        world.run(SETTLING)
        world.network.udp_only = True
        world["flip1"].start()
        world.run(TIME_LIMIT + 3)
        assert_that(reporters(world), equal_to(PEERS))
        world.network.udp_only = False
        world.run(RECHECK)
        assert_that(reporters(world), empty())

    def test_port_that_is_closed_later_is_reported_and_moves_nothing(self):
        world = self.example_cluster()
        world.run(SETTLING)
        world.network.udp_only = True
        world.run(RETEST + TIME_LIMIT)
        assert_that(reporters(world), equal_to(PEERS))
        assert_that(holdings(world), equal_to(ALL_ACTIVE))
