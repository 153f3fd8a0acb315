"""The time limit for a stop at the end of a schedule."""

from hamcrest import assert_that, equal_to, greater_than
from twisted.internet.task import deferLater

from flip.reconciler.exits.shutdown import Shutdown
from flip.simulation.distributions import Uniform
from flip.simulation.world import Violation
from tests.simulated.campaign.clusters import STATE_HOOKS
from tests.simulated.oracles.stops import LEAVING, StopLimit
from tests.simulated.scenarios.case import ONE, TWO, ClusterTestCase, larger


class StopLimitTests(ClusterTestCase):
    def setUp(self):
        self.world = self.example_cluster(hook_timeout=15000)
        self.limit = StopLimit(self.world)

    def delay_stop(self, id):
        """Make a node stop late, for a reason that has nothing to do with its hooks."""
        node = self.world[id].running_node

        async def finish(programs):
            await deferLater(node.reactor, LEAVING + 1)
            await Shutdown.finish(node.parts.shutdown, programs)

        self.patch(node.parts.shutdown, "finish", finish)
        self.world[id].leave()

    def expect_long_stop(self):
        began = self.world.now
        self.limit.wait()
        assert_that(self.world.now - began, greater_than(LEAVING))

    def test_late_stop_with_quick_hooks_is_a_violation(self):
        self.delay_stop("flip1")
        self.assertRaises(Violation, self.limit.wait)

    def test_hook_of_the_previous_run_is_not_waited_for(self):
        """The next run kills the hook early in its startup, and is not itself stopping."""
        machine = self.world["flip1"]
        machine.faults.slow_hooks.add(("down", TWO))
        machine.leave()
        self.world.run(1)
        machine.processes.spawn("watchdog")  # otherwise the kill would look like a power failure
        machine.kill()
        machine.start()
        began = self.world.now
        self.limit.wait()
        assert_that(self.world.now, equal_to(began))

    def test_slow_hook_extends_the_limit(self):
        self.world["flip1"].faults.slow_hooks.add(("down", TWO))
        self.world["flip1"].leave()
        self.expect_long_stop()

    def test_many_state_hooks_extend_the_limit_of_their_own_node(self):
        for late in (False, True):
            description = larger(3, 120)
            description["cluster"]["system"]["ip"] |= STATE_HOOKS
            self.world = self.cluster(description)
            self.world.start()
            self.world.run(30)
            # Calls that have failed are repeated singly.
            self.world["n0"].faults.failing_hooks.update(
                ("release", one) for one in self.world["n0"].held()
            )
            self.world["n0"].running_node.parts.reconciler.failback.drain(["ip"])
            self.world.run(3)
            self.world["n0"].faults.failing_hooks.clear()
            self.limit = StopLimit(self.world)
            self.world["n0"].hooks.duration = Uniform(0.4, 0.4)
            self.world["n0"].leave()
            if late:
                self.world["n1"].hooks.duration = Uniform(0.001, 0.001)
                self.delay_stop("n1")
                self.assertRaises(Violation, self.limit.wait)
            else:
                self.expect_long_stop()

    def test_failed_hook_extends_the_limit(self):
        self.world["flip1"].faults.failing_hooks.add(("down", TWO))
        self.delay_stop("flip1")
        self.world.run(0.2)
        self.world["flip1"].faults.failing_hooks.clear()
        self.expect_long_stop()

    def test_slow_hook_of_a_different_node_does_not_extend_the_limit(self):
        self.world["flip"].faults.slow_hooks.add(("down", ONE))
        self.world["flip"].leave()
        self.delay_stop("flip1")
        self.assertRaises(Violation, self.limit.wait)

    def test_hook_that_failed_before_the_stop_does_not_extend_the_limit(self):
        self.world["flip1"].faults.failing_hooks.add(("down", TWO))
        self.world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        self.world.run(0.3)
        self.world["flip1"].faults.failing_hooks.clear()
        self.delay_stop("flip1")
        self.assertRaises(Violation, self.limit.wait)
