"""The preview of a change to a system in a cloud."""

from hamcrest import assert_that, empty, equal_to

from tests.node.reconfiguration.case import ReconfigurationCase, with_data, with_system
from tests.scenarios.peer_probe_case import OTHER, VIP, described


class CloudPreviewTests(ReconfigurationCase):
    def moves(self, file):
        return [(move["datum"], move["target"]) for move in self.apply(file, dry=True)["moves"]]

    def test_node_that_cannot_use_the_api_gets_nothing_unless_the_change_may_help(self):
        world = self.running(with_system(described([VIP]), cloud="aws"))
        world.cloud.read_only.add("n0")
        world.cloud.routes[VIP] = "n1"
        world.run_until(lambda: ("ip", VIP) in world["n1"].served, 120)
        world.run(10)
        assert_that(self.moves(with_system(self.file, retry_after=9000)), empty())
        assert_that(self.moves(with_data(self.file, VIP, OTHER)), equal_to([(OTHER, "n1")]))
        assert_that(self.moves(with_system(self.file, cloud="hetzner")), equal_to([(VIP, "n0")]))
