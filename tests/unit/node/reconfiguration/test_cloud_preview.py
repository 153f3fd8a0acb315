"""The preview of a change to a system in a cloud."""

from dataclasses import replace

from hamcrest import assert_that, contains_string, empty, equal_to

from flip.cloud.worker.messages import CloudReply
from flip.simulation.cloud import STRANGER
from tests.simulated.scenarios.peer_probe_case import OTHER, VIP, described
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    data_of,
    with_data,
    with_system,
)


class CloudPreviewTests(ReconfigurationCase):
    def moves(self, file):
        return [(move["datum"], move["target"]) for move in self.apply(file, dry=True)["moves"]]

    def test_node_that_cannot_use_the_api_gets_nothing_unless_the_change_may_help(self):
        world = self.running(with_system(described([VIP]), cloud="aws"))
        world.cloud.read_only.add("n0")
        world.cloud.route(VIP, "n1")
        world.run_until(lambda: ("ip", VIP) in world["n1"].resources.served, 120)
        world.run(10)
        assert_that(self.moves(with_system(self.file, retry_after=9000)), empty())
        assert_that(self.moves(with_data(self.file, VIP, OTHER)), equal_to([(OTHER, "n1")]))
        assert_that(self.moves(with_system(self.file, cloud="hetzner")), equal_to([(VIP, "n0")]))

    def running_without(self, *unknown):
        """Start a cluster whose cloud lacks some addresses."""
        cloud = self.running(with_system(described([VIP]), cloud="aws")).cloud
        answer = cloud.answer
        faults = dict.fromkeys(unknown, "there is no such address")

        def with_faults(access, call):
            reply = answer(access, call)
            return reply if reply.error else replace(reply, faults=faults)

        self.patch(cloud, "answer", with_faults)
        return cloud

    def test_vip_that_the_cloud_does_not_know_is_refused(self):
        self.running_without(OTHER)
        refusal = self.refused(self.apply, with_data(self.file, VIP, OTHER))
        assert_that(refusal, contains_string(f"the cloud cannot route {OTHER} to this host: there"))
        self.apply(with_data(self.file, VIP, "192.168.0.103"))

    def test_vip_of_a_host_outside_the_cluster_is_refused(self):
        cloud = self.running_without()
        cloud.route(OTHER, STRANGER)
        refusal = self.refused(self.apply, with_data(self.file, VIP, OTHER))
        assert_that(refusal, contains_string(f"{OTHER} belongs to a different server"))
        answer = self.apply(with_data(self.file, VIP, OTHER), dry=True)
        assert_that([answer["releases"], answer["doubts"]], equal_to([[], []]))
        cloud.route(OTHER, "n1")
        self.apply(with_data(self.file, VIP, OTHER))

    def test_vip_that_the_credentials_may_not_assign_is_refused(self):
        self.running_without().read_only.add("n1")
        refusal = self.refused(self.apply, with_data(self.file, VIP, OTHER))
        assert_that(refusal, contains_string(f"can read, but cannot assign {OTHER}"))

    def test_vip_of_a_disabled_system_is_tried_too(self):
        self.running_without().route(OTHER, STRANGER)
        self.result(
            self.node("n0").parts.disable_command.commit({"system": "ip", "disabled": True})
        )
        self.world.run(5)
        refusal = self.refused(self.apply, with_data(self.file, VIP, OTHER))
        assert_that(refusal, contains_string(f"{OTHER} belongs to a different server"))

    def test_force_takes_a_vip_from_a_host_outside_the_cluster(self):
        cloud = self.running_without()
        cloud.route(OTHER, STRANGER)
        self.apply(with_data(self.file, VIP, OTHER), force=True)
        self.world.run_until(lambda: cloud.routes[OTHER] == "n0", 20)

    def test_node_that_reports_its_failure_blocks_no_new_vip(self):
        self.running_without().read_only.add("n1")
        self.world.run_until(lambda: self.node("n1").parts.cloud.is_failing, 400)
        self.apply(with_data(self.file, VIP, OTHER))
        assert_that(data_of(self.committed()), equal_to([VIP, OTHER]))

    def test_enabling_takes_a_vip_back_although_a_standby_has_lost_its_access(self):
        cloud = self.running_without()
        self.apply(with_system(self.file, disabled=True))
        cloud.route(VIP, STRANGER)
        answer = cloud.answer
        denial = CloudReply(error="unauthorized", is_lasting=True)
        cloud.answer = lambda access, call: denial if call.node == "n1" else answer(access, call)
        self.result(
            self.node("n0").parts.disable_command.commit({"system": "ip", "disabled": False})
        )
        self.world.run_until(lambda: cloud.routes[VIP] == "n0", 20)

    def test_former_vip_that_the_cloud_has_lost_blocks_no_change(self):
        self.running_without(VIP)
        self.apply(with_data(self.file, VIP, OTHER))
        assert_that(data_of(self.committed()), equal_to([VIP, OTHER]))

    def test_api_that_fails_or_hangs_blocks_no_change(self):
        cloud = self.running_without(OTHER)
        cloud.failing["n0"] = 1.0
        cloud.slow["n1"] = 60.0
        (warning,) = self.apply(with_data(self.file, VIP, OTHER))["doubts"]
        assert_that(warning, contains_string(f"the cloud's API has given no result for {OTHER}"))
        assert_that(data_of(self.committed()), equal_to([VIP, OTHER]))
