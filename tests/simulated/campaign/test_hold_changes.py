"""The schedules with an owner that holds during a partition find the faults that E16 prevents."""

import gc

from hamcrest import assert_that, has_properties
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus import steps
from flip.simulation.scaling import configured
from flip.simulation.world import Violation
from tests.simulated.campaign.generator import HOLD_CHANGES, generate
from tests.simulated.oracles.play import play


class HoldScheduleTests(SynchronousTestCase):
    def test_every_file_is_valid_and_holds(self):
        for number in range(30):
            for file in generate(HOLD_CHANGES + number).files.values():
                (system,) = configured(file).systems.values()
                assert_that(system, has_properties(exclusive=True, on_isolation="hold"))

    def test_early_removal_of_a_voter_is_found(self):
        self.patch(steps, "is_awaited", lambda *arguments: False)
        with self.assertRaises(Violation) as raised:
            for number in (*range(15, 20), *range(15)):  # begins with one that is known to fail
                play(generate(HOLD_CHANGES + number))
        gc.collect()
        self.flushLoggedErrors(Violation)
        assert_that(raised.exception, has_properties(invariant="Exclusive"))
