"""Tests for the pure parts of the benchmark of a dead service."""

import math

from hamcrest import assert_that, close_to, contains_exactly, empty, equal_to, starts_with
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.dead_service.client import ANSWER, FAILURE
from benchmarks.dead_service.contenders import DRAINING, FLIP, FLOOR, RELEASED
from benchmarks.dead_service.lab import Observation
from benchmarks.dead_service.results import Results, failures
from benchmarks.dead_service.trials import Harm, Idle, outage

NO_HARM = Harm(moves=0, early_moves=0, resets=6, alerts=0, failures=50)


def answers(server, *times):
    return [Observation(at, ANSWER, server) for at in times]


def missed(ours, theirs):
    return list(failures({FLIP: ours, DRAINING: ours, RELEASED: theirs, FLOOR: theirs}))


class OutageTests(SynchronousTestCase):
    def test_outage_ends_with_the_move_and_omits_the_failback(self):
        seen = [*answers("a", 0, 0.1), Observation(0.3, FAILURE, "-"), *answers("b", 0.6, 0.7)]
        assert_that(outage(seen + answers("a", 5), 0.1, "a"), close_to(0.5, 1e-9))

    def test_service_that_returns_on_the_same_host_is_no_move(self):
        assert_that(outage(answers("a", 0, 2), 0, "a"), equal_to(math.inf))


class TargetTests(SynchronousTestCase):
    def test_crash_may_cost_a_third_and_a_stop_with_draining_half(self):
        def lasting(crash, stop):
            return Results(outages={"SIGKILL": [crash], "systemctl stop": [stop]})

        theirs = lasting(0.6, 0.6)
        assert_that(missed(lasting(0.19, 0.29), theirs), empty())
        slow = missed(lasting(0.3, 0.29), theirs)
        assert_that(slow, contains_exactly(starts_with("SIGKILL costs flip 0.50")))
        slow = missed(lasting(0.19, 0.36), theirs)
        assert_that(slow, contains_exactly(starts_with(f"systemctl stop costs {DRAINING} 0.60")))

    def test_further_harm_is_excused_only_where_chance_decides(self):
        for row, harm, count in (
            ("restart", NO_HARM, 0),
            ("restart", NO_HARM._replace(moves=1), 1),
            ("restart", NO_HARM._replace(resets=7), 1),
            ("restart", NO_HARM._replace(alerts=1), 1),
            ("restart taking 2 s", NO_HARM._replace(moves=1), 0),
            ("restart taking 2 s", NO_HARM._replace(moves=1, early_moves=1), 1),
        ):
            found = missed(Results(harm={row: harm}), Results(harm={row: NO_HARM}))
            assert_that(len(found), equal_to(count), (row, harm))

    def test_idle_cost_counts_the_whole_host(self):
        found = missed(Results(idle=Idle(0.4, 0.7)), Results(idle=Idle(0.4, 0.5)))
        assert_that(found, contains_exactly(starts_with("an idle host")))
