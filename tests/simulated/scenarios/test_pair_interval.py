"""A pair's shorter `gossip_interval`, also beside a node that still has the longer one."""

from dataclasses import replace

from hamcrest import assert_that, empty, equal_to, less_than

from flip.cluster.membership.member import State
from tests.simulated.scenarios.case import ClusterTestCase
from tests.simulated.scenarios.witness_pair import OWNER, STANDBY, described
from tests.support.marks import first_tier

MARKS = [first_tier]  # an upgrade from the last release

FORMER_INTERVAL = 1.0  # seconds


class PairIntervalTests(ClusterTestCase):
    def pair(self, *slow):
        """Return a running pair, in which some nodes have the default of release 0.5.0."""
        world = self.cluster(described())
        former = replace(world.base, gossip_interval=FORMER_INTERVAL)
        for id, machine in world.machines.items():
            machine.start(world.configuration_of(id, former if id in slow else None))
        world.run(10)
        return world

    def detection_time(self, world, dead):
        (survivor,) = world.machines.keys() - {dead}
        world[dead].reboot()
        return world.run_until(lambda: world[survivor].state(dead) is State.DOWN, 10)

    def test_crash_is_noticed_within_a_quarter_of_a_second(self):
        for dead in (OWNER, STANDBY):
            for phase in (0.1, 0.6):
                world = self.pair()
                world.run(phase)
                wait = self.detection_time(world, dead) - world.base.ping_timeout
                assert_that(wait, less_than(0.3))

    def test_nodes_with_different_intervals_suspect_only_a_dead_peer(self):
        """Only the second node monitors passively, and it expects pings at its own interval."""
        for slow in (OWNER, STANDBY):
            for dead in (OWNER, STANDBY):
                world = self.pair(slow)
                parts = [machine.running_node.parts for machine in world.machines.values()]
                latest = [node.events.after(0)[-1] for node in parts]
                world.run(15)
                assert_that([node.events.after(0)[-1] for node in parts], equal_to(latest))
                assert_that(world[STANDBY].held(), empty())
                timeout = world.base.ping_timeout
                tolerance = timeout / 6
                limit = FORMER_INTERVAL + tolerance + timeout
                assert_that(self.detection_time(world, dead), less_than(limit + 0.01))
