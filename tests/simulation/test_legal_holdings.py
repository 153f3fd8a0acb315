"""`LegalHoldings` detects a faulty transition of each kind."""

from hamcrest import assert_that
from twisted.internet.task import Clock

from flip.reconciler.local.holding import Holding
from flip.simulation.faults import language
from flip.simulation.world import Violation
from tests.scenarios.case import ClusterTestCase
from tests.simulation.violations import violation_of


class PlantedFaultTests(ClusterTestCase):
    def expect_violation(self, transition, fault, rule, **wrong):
        """Make a transition also assign the `wrong` fields."""
        world = self.example_cluster()
        correct = getattr(Holding, transition)

        def faulty(holding, *arguments, **keywords):
            correct(holding, *arguments, **keywords)
            for name, value in wrong.items():
                setattr(holding, name, value)

        self.patch(Holding, transition, faulty)
        with self.assertRaises(Violation) as raised:
            fault(world)
            world.run(3)
        assert_that(raised.exception, violation_of("LegalHoldings", rule))

    def announce(self, world):
        system = world["flip"].node.parts.reconciler.systems["ip"]
        system.announce(system.claims())

    def test_start_of_a_hook(self):
        self.expect_violation("begin_alive", self.announce, "has not begun", begun=False)

    def test_result_of_a_hook(self):
        self.expect_violation("hook_succeeded", self.announce, "not due", missing=True)

    def test_pause(self):
        pause = language.read("pause flip@0").impose
        self.expect_violation("pause", pause, "known to be live", fresh=True)

    def test_claim(self):
        """The claim is not followed by a hook, because its retry never comes."""

        def drain(world):
            self.patch(Holding, "stop_waiting", lambda holding: holding.wait(never))
            language.read("drain flip@0").impose(world)

        never = Clock().callLater(1, print)
        self.expect_violation("claim", drain, "due again", again=True)
