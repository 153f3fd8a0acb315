"""A graceful restart extends only the bounds that concern its node, and only while it lasts."""

from twisted.internet.defer import Deferred

from flip.cluster.membership import detector
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.roster import Roster
from flip.kernel.interface import AddAddress
from flip.reconciler.exits.shutdown import Shutdown
from flip.simulation.faults import read, schedule_faults
from flip.simulation.world import Violation
from tests.simulated.mutations.rule import nothing
from tests.simulated.oracles.stops import LEAVING, StopLimit
from tests.simulated.scenarios.case import ONE, TWO, larger, system
from tests.simulated.steps import await_end
from tests.unit.simulation.planted_faults import PlantedFaultCase, address, vips
from tests.unit.simulation.violations import violation_of


class GraceTests(PlantedFaultCase):
    def restart(self, id, lasting=1):
        """Restart a node, and return when its process has exited."""
        world = self.world
        begin = round(world.now + 0.01, 3)
        schedule_faults(world, [read(f"upgrade {id}@{begin}-{round(begin + lasting, 3)}")])
        await_end(world, world[id], 2)

    def restarted(self, description):
        world = self.begin(description)
        self.restart("flip1")
        world.run(3)
        return world

    def test_missed_failure_after_the_restart_is_a_violation(self):
        world = self.restarted(system())
        self.patch(Roster, "accuse", nothing)
        world["flip1"].reboot()
        self.assert_violated(violation_of("MissedDown"), world.run, 7)

    def test_missed_failure_of_a_different_node_is_a_violation(self):
        world = self.begin(larger(5, 5))
        self.restart("n1", 60)
        self.patch(Roster, "accuse", nothing)
        world["n2"].reboot()
        self.assert_violated(violation_of("MissedDown", "n2 as alive"), world.run, 12)

    def test_grace_period_that_never_ends_is_a_violation(self):
        world = self.begin(system())
        self.patch(detector, "RESTART_GRACE", 3600.0)
        self.restart("flip1", 60)
        world.run(15)
        self.assert_violated(violation_of("MissedDown", "flip1 as alive"), world.run, 2)

    def test_false_down_after_the_restart_is_a_violation(self):
        world = self.restarted(system())
        world.run(6)
        roster = world["flip"].running_node.parts.membership.roster
        roster.accuse("flip1", roster["flip1"].incarnation, ("flip", "flip2"))
        self.assert_violated(violation_of("FalseDown"), world.run, 1)

    def test_unnoticed_isolation_after_the_restart_is_a_violation(self):
        world = self.restarted(system())
        self.patch(QuorumTracker, "missed", nothing)
        world.cut(["flip"], ["flip1", "flip2"])
        self.assert_violated(violation_of("Isolated", "flip .*quorum"), world.run, 12)

    def test_restarting_peer_counts_for_quorum_only_in_the_grace_period(self):
        world = self.begin(system())
        world["flip2"].reboot()
        world.run(5)
        self.restart("flip1", 60)
        self.patch(QuorumTracker, "missed", nothing)
        world.run(12)
        self.assert_violated(violation_of("Isolated", "flip .*quorum"), world.run, 10)

    def test_restart_does_not_extend_the_lease_of_a_different_node(self):
        world = self.begin(vips(kernel_lease=2000))
        self.restart("flip1", 8)
        world["flip"].kill()
        world["flip"].stack.change(AddAddress(address(ONE), 8))
        self.assert_violated(violation_of("LeaseExpiry", "flip still"), world.run, 4)

    def test_lease_bound_applies_again_after_the_restart(self):
        world = self.restarted(vips(kernel_lease=2000))
        world.run(10)
        world["flip1"].kill()
        world["flip1"].stack.change(AddAddress(address(TWO), 8))
        self.assert_violated(violation_of("LeaseExpiry", "flip1 still"), world.run, 4)

    def test_stop_limit_applies_again_after_the_restart(self):
        world = self.restarted(system())
        limit, began = StopLimit(world), world.now
        self.patch(Shutdown, "finish", lambda shutdown, programs: Deferred())
        world["flip"].leave()
        self.assertRaises(Violation, limit.wait)
        self.assertAlmostEqual(world.now - began, LEAVING)
