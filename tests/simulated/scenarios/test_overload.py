"""Many nodes on few CPUs: an overloaded node must do less work, not more."""

from hamcrest import assert_that, equal_to, less_than

from flip.simulation.distributions import Uniform
from flip.simulation.world import World
from tests.simulated.scenarios.case import ClusterTestCase, larger
from tests.support.samples import sampled

CALL = 0.0003  # seconds of CPU charged for each datagram and each timer
CPUS = 0.15 / 24  # per node; at rest, a node needs half of this
SLICE = 0.05  # seconds between adjustments of the nodes' shares
AT_REST = 6  # datagrams per node and second


class OverloadTests(ClusterTestCase):
    """Nodes that start one after another on one host."""

    def start(self, nodes):
        self.world = world = World(larger(nodes, nodes), seed=1)
        self.addCleanup(world.close)
        self.share_cpus()
        for number, id in enumerate(world.machines):
            world.schedule(0.4 * number, lambda id=id: world.start(id))
        world.run(0.4 * nodes)
        self.members = [one.running_node.parts.membership for one in world.machines.values()]

    def share_cpus(self):
        """Slow down every node in proportion to the number of nodes that have work to do."""
        machines = self.world.machines.values()
        busy = sum(one.reactor.waiting > 0 for one in machines if one.reactor)
        for machine in machines:
            machine.processes.slowness = CALL * max(1.0, busy / (CPUS * len(machines)))
        self.world.schedule(SLICE, self.share_cpus)

    def sent(self):
        return sum(member.protocol.traffic["sent"] for member in self.members)

    def assert_load_subsides(self):
        def calm():
            return all(one.ready and one.health.keeps_up for one in self.members)

        self.world.run_until(calm, 90)
        before = self.sent()
        self.world.run(10)
        assert_that((self.sent() - before) / len(self.members) / 10, less_than(1.2 * AT_REST))

    @sampled(24, small=12)
    def test_overload_ends_after_startup_and_after_a_mass_stall(self, nodes):
        self.start(nodes)
        self.assert_load_subsides()
        paused = [*self.world.machines.values()][::2]
        for machine in paused:
            machine.freeze()
        self.world.run(10)
        for machine in paused:
            machine.thaw()
        self.world.run(5)
        self.assert_load_subsides()


class LaggingNodeTests(ClusterTestCase):
    def test_postponed_claims_are_no_reannouncement(self):
        """A node that publishes its acquisitions late reports one event per `alive` hook."""
        world = self.cluster(larger(10, 200))
        lagging = world["n0"]
        lagging.hooks.duration = Uniform(0.1, 0.2)
        world.start()
        for _ in range(30):
            lagging.running_node.parts.membership.health.late(0.2)
            world.run(1)
        world.run(20)
        events = lagging.running_node.journal.events(1000)
        own = [one.about for one in events if one.kind == "taken" and one.about.target == "n0"]
        hooks = lagging.running_node.parts.reconciler.systems["ip"].durations["alive", True]
        assert_that(sum(len(about.data) for about in own), equal_to(sum(hooks.counts)))
