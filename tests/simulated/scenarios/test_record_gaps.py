"""Skipped record versions of a peer that has answered all along."""

from hamcrest import assert_that, equal_to

from flip.cluster.wire.messages import Status
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.consensus_case import ConsensusCase
from tests.support.samples import sampled

STEP = 0.005  # seconds between two gaps


class RecordGapTests(ConsensusCase):
    """n0 acquires d1, and its peers then skip versions at every moment of their probe cycles."""

    def alive_hooks(self, machine):
        system = machine.running_node.parts.reconciler.systems["ip"]
        return sum(system.durations["alive", True].counts)

    def assert_no_reannouncement(self, phase, *, change):
        description = larger(3, 2, gossip_interval=100, ping_timeout=600)
        description["servers"]["n2"]["systems"] = []
        world = self.running(description)
        world.run(phase / 100)
        owner = world["n0"]
        before = self.alive_hooks(owner)
        world["n1"].running_node.parts.reconciler.failback.drain(("ip",))
        world.run_until(lambda: self.alive_hooks(owner) > before, 10)
        if change:
            description["cluster"]["system"]["ip"]["hook_concurrency"] = 3
            self.apply(world, "n0", description)
        for _ in range(60):
            for peer in ("n1", "n2"):
                for status in (Status.JOINING, Status.ACTIVE) * 2:
                    world[peer].running_node.parts.membership.own.amend(status=status)
            world.run(STEP)
        assert_that(self.consensus(world, "n0").number > 0, equal_to(change))
        assert_that(self.alive_hooks(owner), equal_to(before + 1), f"phase {phase}")

    @sampled(range(10))
    def test_version_gap_causes_no_reannouncement(self, phases):
        """An answer may be on its way, or be to a challenge that is more than an interval old."""
        for phase in phases:
            self.assert_no_reannouncement(phase, change=False)

    @sampled(range(10))
    def test_version_gap_during_a_change_causes_no_reannouncement(self, phases):
        for phase in phases:
            self.assert_no_reannouncement(phase, change=True)
