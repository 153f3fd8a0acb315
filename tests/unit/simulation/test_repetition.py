"""Tests for `flip.simulation.repetition`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.repetition import AnswerDistribution, repeated, spread, spreads
from flip.simulation.report.answers import Answers
from flip.simulation.schedules import Schedule
from tests.simulated.oracles.recorded_runs import record_run
from tests.simulated.scenarios.case import DETECTION, EXAMPLE_CONFIG

SCHEDULE = Schedule(EXAMPLE_CONFIG, 3, 30, ("kill flip1@10",))


class SpreadTests(SynchronousTestCase):
    """Median, 95th percentile and maximum."""

    def test_percentiles_use_the_nearest_rank(self) -> None:
        values: list[float | None] = [float(number) for number in range(100, 0, -1)]
        assert_that(spread(values), equal_to(AnswerDistribution(50, 95, 100, 100, 100)))
        assert_that(spread([3.0, 1.0]), equal_to(AnswerDistribution(1, 3, 3, 2, 2)))

    def test_runs_without_an_answer_are_counted_separately(self) -> None:
        assert_that(spread([None, 2.0, None]), equal_to(AnswerDistribution(2, 2, 2, 1, 3)))
        assert_that(spread([None]), equal_to(AnswerDistribution(None, None, None, 0, 1)))

    @given(st.lists(st.floats(0, 1e6), min_size=1))
    def test_median_p95_and_maximum_are_ordered_sample_values(self, values: list[float]) -> None:
        found = spread(values)
        assert found.median is not None
        assert found.p95 is not None
        assert found.max is not None
        assert_that(found.median <= found.p95 <= found.max, equal_to(True))
        assert_that({found.median, found.p95, found.max} <= set(values), equal_to(True))


class RepetitionTests(SynchronousTestCase):
    """Many runs."""

    def play(self, count: int, workers: int) -> list[Answers]:
        with repeated(record_run, SCHEDULE, count, workers) as runs:
            return list(runs)

    def test_results_do_not_depend_on_the_number_of_workers(self) -> None:
        alone, shared = self.play(4, 1), self.play(4, 3)
        assert_that([run.seed for run in alone], equal_to([3, 4, 5, 6]))
        assert_that(shared, equal_to(alone))

    def test_caller_can_stop_after_the_first_result(self) -> None:
        with repeated(record_run, SCHEDULE, 1000, 2) as runs:
            first = next(runs)
        assert_that(first.seed, equal_to(3))

    def test_spreads_cover_failures_data_points_cluster_and_traffic(self) -> None:
        found = spreads(self.play(4, 1))
        down = found.failures["flip1 killed at 10.0 s"]["down"]
        assert_that(
            (down.count, down.runs, (down.max or 9) < DETECTION + 0.1), equal_to((4, 4, True))
        )
        assert_that(set(found.data), equal_to({"ip 192.168.0.2", "ip 192.168.0.1"}))
        assert_that(found.cluster["moves"], equal_to(AnswerDistribution(1, 1, 1, 4, 4)))
        assert_that(set(found.traffic), equal_to({"flip", "flip1", "flip2"}))
        assert_that(found.as_json()["cluster"]["moves"]["median"], equal_to(1))
