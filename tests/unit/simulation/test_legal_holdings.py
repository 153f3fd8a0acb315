"""`LegalHoldings` detects a faulty transition of each kind."""

from hamcrest import assert_that
from twisted.internet.task import Clock

from flip.reconciler.local.claim_state import Progress
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_state import HookState
from flip.simulation.faults import language
from flip.simulation.world import Violation
from tests.simulated.scenarios.case import ClusterTestCase
from tests.unit.simulation.violations import violation_of


class PlantedFaultTests(ClusterTestCase):
    def expect_violation(self, transition, fault, rule, part, **wrong):
        """Make a transition also assign the `wrong` fields of a part of the holding."""
        world = self.example_cluster()
        correct = getattr(Holding, transition)

        def faulty(holding, *arguments, **keywords):
            correct(holding, *arguments, **keywords)
            for name, value in wrong.items():
                setattr(getattr(holding, part), name, value)

        self.patch(Holding, transition, faulty)
        with self.assertRaises(Violation) as raised:
            fault(world)
            world.run(3)
        assert_that(raised.exception, violation_of("LegalHoldings", rule))

    def announce(self, world):
        system = world["flip"].node.parts.reconciler.systems["ip"]
        system.announce(system.claims())

    def test_start_of_a_hook(self):
        wrong = Progress.CARRIED_OVER
        self.expect_violation(
            "begin_alive", self.announce, "has not begun", "claim", progress=wrong
        )

    def test_result_of_a_hook(self):
        self.expect_violation(
            "hook_succeeded", self.announce, "not due", "verification", missing=True
        )

    def test_pause(self):
        pause = language.read("pause flip@0").impose
        self.expect_violation("pause", pause, "known to be live", "evidence", fresh=True)

    def test_claim(self):
        """The claim is not followed by a hook, because its retry never comes."""

        def drain(world):
            self.patch(HookState, "stop_waiting", lambda hook: hook.wait(never))
            language.read("drain flip@0").impose(world)

        never = Clock().callLater(1, print)
        self.expect_violation("enter", drain, "due again", "claim", again=True)
