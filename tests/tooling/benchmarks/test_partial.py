"""The measures and verdicts of the partial failures, and of the comparison between two builds."""

from pathlib import Path
from unittest.mock import patch

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import TestCase

from benchmarks.failover.lab import Lab
from benchmarks.failover.partial import host_faults
from benchmarks.failover.partial.fault import InvalidTrial
from benchmarks.failover.partial.measures import (
    HealthSample,
    Result,
    health_changes,
    judge,
    outage,
    stale_ok,
)
from benchmarks.failover.partial.network import TwoLans
from benchmarks.failover.partial.programs import TrackingKeepalived, state_directory
from benchmarks.failover.partial.report import Cell, report
from benchmarks.failover.partial.scenarios import HANDOVER
from benchmarks.failover.regression import is_slower


def sample(at, status, node=0, message=""):
    return HealthSample(at, node, status, message)


class MeasureTests(TestCase):
    def test_outage_is_the_sum_of_the_silences_in_the_window(self):
        assert_that(outage([(0, 1), (9, 11), (13, 15), (17, None)], 10, 20), equal_to(6))

    def test_ok_on_any_node_counts_even_after_a_warning(self):
        samples = [sample(20, 1), sample(60, 0, node=1), sample(65, 1)]
        assert_that(stale_ok([(10, None)], samples), equal_to(50))

    def test_ok_while_the_vip_answers_does_not_count(self):
        assert_that(stale_ok([(10, 20)], [sample(5, 0), sample(70, 0)]), equal_to(0))

    def test_warning_about_a_busy_host_does_not_report_a_dead_vip(self):
        samples = [sample(60, 1, message="slow [node-slow]")]
        assert_that(stale_ok([(10, None)], samples), equal_to(50))

    def test_health_follows_the_worst_node(self):
        samples = [sample(11, 0), sample(12, 2, node=1), sample(13, 1), sample(14, 0, node=1)]
        assert_that(health_changes(samples, 10), equal_to([sample(2, 2, node=1), sample(4, 1)]))


class VerdictTests(TestCase):
    def test_difference_within_the_resolution_meets_the_goal(self):
        assert_that(judge(Result(0.006), Result(0), None), equal_to((True, "met")))

    def test_longer_outage_during_or_after_the_fault_misses_it(self):
        for flip, keepalived in (
            (Result(0.05), Result(0)),
            (Result(0, outage_after=1), Result(0)),
            (Result(1), Result(0, outage_after=15)),
        ):
            assert_that(judge(flip, keepalived, None), equal_to((False, "MISSED: outage")))

    def test_limitation_accounts_only_for_its_own_outage(self):
        short = judge(Result(0.02), Result(0), HANDOVER)
        assert_that(short, equal_to((True, "worse: handover gap")))
        assert_that(judge(Result(1), Result(0), HANDOVER), equal_to((False, "MISSED: outage")))

    def test_no_limitation_excuses_health(self):
        verdict = judge(Result(0.02, stale_ok=46), Result(0), HANDOVER)
        assert_that(verdict, equal_to((False, "MISSED: health")))

    def test_row_without_a_valid_trial_fails_the_run(self):
        acceptable, lines = report(
            {Cell("full-disk", 3, "flip"): Result(0), Cell("full-disk", 3, "keepalived"): None}
        )
        assert_that(acceptable, equal_to(False))
        assert_that(lines[2], contains_string("NOT MEASURED"))

    def test_build_is_slower_only_beyond_the_scatter(self):
        old = [0.2 + 0.003 * run for run in range(15)]
        assert_that(is_slower([gap + 0.01 for gap in old], old), equal_to(False))
        assert_that(is_slower([gap + 0.03 for gap in old], old), equal_to(True))


class FaultTests(TestCase):
    """The lab is never entered, so it has no namespaces."""

    def setUp(self):
        self.lab = Lab(TrackingKeepalived, Path(self.mktemp()), 2, network=TwoLans)
        state_directory(self.lab.program).mkdir(parents=True)

    def test_plain_directory_is_never_frozen(self):
        with patch("subprocess.Popen", side_effect=AssertionError("a command was run")):
            self.assertRaises(InvalidTrial, host_faults.FrozenDisk(self.lab).begin)

    def test_fault_that_never_began_has_no_proof(self):
        for fault in (host_faults.FrozenDisk, host_faults.SlowChecks):
            self.assertRaises(InvalidTrial, fault(self.lab).prove)
