"""The saved schedules, each of which breaks an invariant if one safety rule is removed.

`tests.simulated.campaign.test_schedules`, in the slow suite, shows that each schedule needs its
rule.
"""

from pathlib import Path

from hamcrest import assert_that, greater_than
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.schedules import Schedule
from tests.simulated.campaign.generator import SERVICES, SILENCE, generate
from tests.simulated.oracles.play import play
from tests.support.marks import first_tier
from tests.support.samples import sampled

MARKS = [first_tier]  # safety rules

FILES = sorted((Path(__file__).parent.parent / "schedules").glob("*.json"))


class SavedScheduleTests(SynchronousTestCase):
    def test_every_schedule_that_names_a_rule_keeps_the_invariants(self):
        schedules = [one for one in map(Schedule.load, FILES) if one.rule is not None]
        for schedule in schedules:
            play(schedule)
        assert_that(len(schedules), greater_than(20))


class ServiceScheduleTests(SynchronousTestCase):
    @sampled(range(24), range(6))
    def test_random_schedules_with_services_keep_the_invariants(self, numbers):
        for number in numbers:
            play(generate(SERVICES + number))

    @sampled(range(12), range(4))
    def test_random_schedules_with_silent_primaries_keep_the_invariants(self, numbers):
        for number in numbers:
            play(generate(SILENCE + number))
