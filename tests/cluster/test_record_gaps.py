"""Skipped record versions of a peer that has answered all along."""

from hamcrest import assert_that, equal_to

from flip.wire.messages import Status
from tests.cluster.case import ClusterTestCase


class RecordGapTests(ClusterTestCase):
    def alive_hooks(self, machine):
        system = machine.running_node.parts.reconciler.systems["ip"]
        return sum(system.durations["alive", True].counts)

    def assert_no_reannouncement(self, peer):
        world = self.example_cluster()
        world.run(10)
        owner = world["flip"]
        before = self.alive_hooks(owner)
        world["flip1"].running_node.parts.reconciler.failback.drain(("ip",))
        world.run_until(lambda: self.alive_hooks(owner) > before, 10)
        for status in (Status.JOINING, Status.ACTIVE) * 2:
            world[peer].running_node.parts.membership.own.amend(status=status)
        world.run(10)
        assert_that(self.alive_hooks(owner), equal_to(before + 1))

    def test_version_gap_of_a_probed_peer_causes_no_reannouncement(self):
        self.assert_no_reannouncement("flip1")

    def test_version_gap_of_a_passive_peer_causes_no_reannouncement(self):
        """The peer's latest response is to a challenge that is more than an interval old."""
        self.assert_no_reannouncement("flip2")
