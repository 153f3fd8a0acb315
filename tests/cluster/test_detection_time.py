"""How soon a small cluster notices a crash, and what that costs at rest."""

from statistics import fmean

from hamcrest import assert_that, close_to, greater_than_or_equal_to, less_than

from flip.membership.roster import State
from flip.simulation.world import World
from tests.cluster.case import ClusterTestCase, larger

PHASES = 12


class DetectionTimeTests(ClusterTestCase):
    def world(self):
        """Return three nodes that started at the same instant, and have run for 5 s."""
        world = World(larger(3, 1), seed=1)
        self.addCleanup(world.close)
        world.start()
        world.run(5)
        return world

    def wait_beyond_timeout(self, phase):
        """Return the intervals from a crash to the verdict, apart from the probe timeout."""
        world = self.world()
        world.run(phase * world.base.gossip_interval)
        world["n0"].reboot()
        seconds = world.run_until(lambda: world["n1"].state("n0") is State.DOWN, 10)
        return (seconds - world.base.ping_timeout) / world.base.gossip_interval

    def test_wait(self):
        """The observers probe at different times, and the first one alerts the other."""
        waits = [self.wait_beyond_timeout((at + 0.5) / PHASES) for at in range(PHASES)]
        assert_that(min(waits), greater_than_or_equal_to(0))
        assert_that(fmean(waits), less_than(0.35))
        assert_that(max(waits), less_than(0.75))

    def test_no_extra_traffic_at_rest(self):
        world = self.world()
        traffic = world["n1"].running_node.parts.membership.protocol.traffic
        before = traffic["sent"]
        world.run(100)
        assert_that(traffic["sent"] - before, close_to(400, 4))
