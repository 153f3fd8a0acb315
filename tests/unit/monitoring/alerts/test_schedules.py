"""Random schedules that break the invariant `CriticalReported` without a certain rule."""

from hamcrest import assert_that, has_item
from twisted.trial.unittest import SynchronousTestCase

from tests.simulated.campaign.generator import generate
from tests.simulated.oracles.alerts import AlertCoverage
from tests.simulated.oracles.play import play


class AlertScheduleTests(SynchronousTestCase):
    def check(self, seed):
        assert_that(play(generate(seed)).reached, has_item(AlertCoverage.OBLIGATION))

    def test_stopping_node_does_not_report_that_quorum_is_back(self):
        self.check(12_001_040)

    def test_power_failure_loses_the_record_of_a_reported_end(self):
        self.check(12_001_419)

    def test_peer_reports_a_loss_of_quorum_that_has_healed(self):
        self.check(12_001_132)
        self.check(12_001_434)

    def test_other_side_of_a_partition_ends_only_its_own_lack_of_quorum(self):
        self.check(12_002_207)

    def test_attempt_that_hangs_does_not_hide_a_short_outage(self):
        self.check(12_000_536)

    def test_peer_does_not_end_a_problem_for_a_node_that_delivers_again(self):
        self.check(12_700_218)

    def test_end_that_the_other_side_has_reported_settles_no_lasting_problem(self):
        self.check(12_900_037)

    def test_outage_that_heals_before_the_turn_of_its_only_witness_is_reported(self):
        self.check(12_900_041)
