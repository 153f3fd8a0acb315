"""The measures and the verdicts of the benchmark with many systems."""

from __future__ import annotations

from hamcrest import assert_that, contains_string, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.failover.measures import Event
from benchmarks.failover.systems.report import COSTS, report, verdicts
from benchmarks.failover.systems.trial import last_arrival, removals


def sample(**values: float) -> dict[str, float]:
    return dict.fromkeys(COSTS, 1.0) | values


def met(results) -> list[bool]:
    return [verdict.met for verdict in verdicts(results)]


class VerdictTests(SynchronousTestCase):
    """The targets compare the medians of one run."""

    def test_many_systems_may_idle_at_three_times_one(self) -> None:
        for key in ("owner", "standby"):
            for cost, expected in ((3.0, True), (3.1, False)):
                results = {"one": [sample()], "many": [sample(stop=9, **{key: cost})]}
                assert_that(met(results), equal_to([expected]))

    def test_ten_times_the_systems_may_cost_twelve_times_as_much(self) -> None:
        for few, many in (("few", "many"), ("few-exclusive", "many-exclusive")):
            for key in ("owner", "standby", "memory", "crash", "stop", "status", "change"):
                for cost, expected in ((12.0, True), (12.1, False)):
                    results = {few: [sample()], many: [sample(**{key: cost})]}
                    assert_that(met(results), equal_to([expected]))

    def test_alert_is_judged_by_what_it_adds_to_the_mean(self) -> None:
        samples = [sample(), sample(), sample(owner=1.7, standby=1.5, crash=1.4)]
        assert_that(met({"release": [sample()], "alert": samples}), equal_to([False, True, False]))

    def test_outlier_is_shown_but_not_judged(self) -> None:
        results = {"few": [sample()], "many": [sample(), sample(stop=2), sample(stop=99)]}
        assert_that(met(results), equal_to([True]))
        assert_that("\n".join(report(results)), contains_string("2.00 (1.00-99.00)"))

    def test_one_interruption_in_any_trial_of_flip_is_a_miss(self) -> None:
        trials = [sample(interrupted=count) for count in (0, 0, 1)]
        assert_that(met({"many-exclusive": trials}), equal_to([False]))
        assert_that(met({"many": trials[:2], "many-keepalived": trials}), equal_to([True]))

    def test_row_without_samples_is_a_miss(self) -> None:
        assert_that(met({"few": [sample()], "many": []}), equal_to([False]))


class MeasureTests(SynchronousTestCase):
    """Node 0 loses x for a while, and gets y in the meantime."""

    events = (
        Event(1, 0, "z", False),
        Event(2, 0, "x", True),
        Event(3, 1, "y", True),
        Event(4, 1, "y", False),
        Event(5, 0, "x", False),
        Event(6, 0, "y", True),
        Event(7, 0, "x", True),
    )

    def test_vip_that_returns_counts_as_removed(self) -> None:
        assert_that(removals(self.events, 0, since=2), equal_to(1))

    def test_move_ends_when_the_node_has_all_vips_at_once(self) -> None:
        assert_that(last_arrival(self.events, 0, 0, ["x", "y"]), equal_to(7))
        assert_that(last_arrival(self.events, 0, 6.5, ["x", "y"]), none())
