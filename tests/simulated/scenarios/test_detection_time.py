"""Failure detection time in small clusters, and its cost in idle traffic."""

from statistics import fmean

from hamcrest import assert_that, close_to, greater_than_or_equal_to, less_than

from flip.cluster.membership.member import State
from flip.simulation.world import World
from tests.simulated.scenarios.case import ClusterTestCase, larger

PHASES = 12


class DetectionTimeTests(ClusterTestCase):
    def world(self, size=3):
        """Return nodes that started at the same instant, and have run for 10 s."""
        world = World(larger(size, 1), seed=1)
        self.addCleanup(world.close)
        world.start()
        world.run(10)
        return world

    def wait_beyond_timeout(self, phase):
        """Return the intervals from a crash to the verdict, apart from the probe timeout."""
        world = self.world()
        world.run(phase * world.base.gossip_interval)
        world["n0"].reboot()
        seconds = world.run_until(lambda: world["n1"].state("n0") is State.DOWN, 10)
        return (seconds - world.base.ping_timeout) / world.base.gossip_interval

    def test_staggered_probes_detect_a_crash_in_under_an_interval(self):
        """The observers probe at different times, and the first one alerts the other."""
        waits = [self.wait_beyond_timeout((at + 0.5) / PHASES) for at in range(PHASES)]
        assert_that(min(waits), greater_than_or_equal_to(0))
        assert_that(fmean(waits), less_than(0.35))
        assert_that(max(waits), less_than(0.75))

    def test_idle_pair_has_one_exchange_per_interval(self):
        for size in (2, 3):
            world = self.world(size)
            nodes = [one.running_node.parts.membership for one in world.machines.values()]
            before = sum(node.protocol.traffic["sent"] for node in nodes)
            world.run(100)
            sent = sum(node.protocol.traffic["sent"] for node in nodes) - before
            assert_that(sent, close_to(100 / world.base.gossip_interval * size * (size - 1), 6))

    def test_node_that_cannot_send_loses_quorum_promptly(self):
        """A node notices that its packets are lost, although it still receives pings."""
        for phase in range(PHASES):
            world = self.world()
            world.run(phase / PHASES)
            membership = world["n1"].running_node.parts.membership
            membership.protocol.transport.write = lambda packet, address: None
            seconds = world.run_until(lambda one=membership: not one.has_quorum, 10)
            config = world.base
            assert_that(seconds, less_than(config.gossip_interval + 1.2 * config.ping_timeout))
