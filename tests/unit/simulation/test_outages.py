"""The outages in a simulation's report, while a data point has an owner."""

from __future__ import annotations

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, less_than, none
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.picture import draw
from flip.simulation.report.series import Interval, total
from flip.simulation.report.timeline import timeline
from flip.simulation.schedules import Schedule
from tests.simulated.oracles.recorded_runs import record_run
from tests.simulated.scenarios.case import CHECK, ONE, system
from tests.support.matchers import has_item, has_properties

VIP = {"provider": "address", "config": {"interface": "eth0"}}
UNIT = {"units": ["db.service"]}
OUTAGE = [Interval(5, 12)]


class OutageTests(SynchronousTestCase):
    """One data point, which flip owns at first."""

    def outcome(self, *faults, **settings):
        settings |= {"alive": "start", "down": "stop"}
        config = system(type="failover", data=[ONE], **settings)
        config["servers"]["flip"]["priority"] = 0
        if "units" in settings:
            for hook in ("alive", "down"):
                del config["cluster"]["system"]["ip"][hook]
        self.recorded = record_run(Schedule(config, 1, 16, faults))
        assert_that(self.recorded.answers.violation, none())
        (point,) = self.recorded.answers.data
        return point

    def test_check_that_fails_or_hangs_everywhere_is_an_outage(self):
        for kind in ("fail", "hang"):
            point = self.outcome(f"{kind}-check flip,flip1@5-12", check=CHECK)
            assert_that(point.unanswered[0], equal_to(OUTAGE[0]))
            assert_that(point.nowhere[0], equal_to(OUTAGE[0]))
            assert_that(total(point.failing), close_to(7, 0.2))
            self.assertFalse(point.failing_at_end)

    def test_failover_counts_from_the_failure_of_the_service(self):
        point = self.outcome("fail-check flip@5", check=CHECK, **VIP)
        (outage,) = point.unanswered
        assert_that(outage, equal_to(Interval(5, point.gaps[0].end)))
        assert_that(point, has_properties(moves=1, unnecessary=0, failing_at_end=False))

    def test_failure_under_a_pause_is_an_outage(self):
        point = self.outcome("pause flip@4", "fail-check flip@5-12", check=CHECK)
        assert_that(point, has_properties(unanswered=OUTAGE, failing=OUTAGE, moves=0))
        line = has_properties(begin=12, text=f"flip serves {ONE} again")
        assert_that(timeline(self.recorded.recording), has_item(line))

    def test_penalty_flapping_pause_and_failed_standby_prove_no_outage(self):
        for fault, check in (
            ("fail-check flip,flip1@5", CHECK | {"penalty": 10}),
            ("hang-check flip,flip1@5", CHECK | {"timeout_penalty": 10}),
            ("flap-check flip@5", CHECK),
            ("pause flip@5", CHECK),
            ("fail-check flip1@5", CHECK),
        ):
            point = self.outcome(fault, check=check)
            assert_that(point.failing, empty(), fault)
            assert_that(total(point.unanswered), less_than(0.5), fault)

    def test_demoted_owner_does_not_serve(self):
        point = self.outcome("demote flip@5", check=CHECK | {"role": True})
        assert_that(point.unanswered, equal_to([Interval(5, 16)]))

    def test_unit_that_fails_under_a_pause_is_an_outage(self):
        for fault in ("hang-unit flip@5", "crash-unit flip@5"):
            point = self.outcome("pause flip@4", fault, verify="look", **UNIT, **VIP)
            outage = [Interval(5, 16)]
            assert_that(point, has_properties(unanswered=outage, nowhere=outage))

    def test_slow_release_counts_from_its_start(self):
        for fault, settings in (
            ("slow-stop flip:7s@4", UNIT),
            ("slow-stop flip:7s@4", UNIT | VIP),
            ("slow-hook flip/down@4", {"hook_timeout": 7000}),
            ("slow-hook flip/down@4", {"hook_timeout": 7000} | VIP),
        ):
            point = self.outcome(fault, "drain flip@5", **settings)
            for intervals in (point.gaps, point.unanswered, point.nowhere):
                assert_that(total(intervals), close_to(7, 0.3), f"{fault} {settings}")
            assert_that(point.failing, empty())

    def test_timeline_and_picture_name_the_failing_service(self):
        self.outcome("fail-check flip@5", "fail-check flip1@5.9", check=CHECK)
        line = has_properties(begin=5, text=f"flip holds {ONE}, but its service fails")
        assert_that(timeline(self.recorded.recording), has_item(line))
        picture = draw(self.recorded.recording, self.recorded.answers)
        assert_that(picture, contains_string("service fails 11 s"))
        assert_that(picture, contains_string("1 data point failing at the end"))
