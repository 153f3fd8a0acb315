"""Stalls, pauses and instability, with `rise` 2 and `fall` 3. `notation` has the letters."""

from dataclasses import replace

from hamcrest import assert_that, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.checks.states.history import (
    RECENT_PROBES,
    STABLE_BELOW,
    UNSTABLE_FROM,
    ProbeHistory,
    ProbeView,
    count_probe,
)
from flip.reconciler.checks.states.kinds import machine_for
from tests.unit.reconciler.checks.case import check
from tests.unit.reconciler.checks.states.notation import RESULTS, outcomes

PROGRAM = check("run", "web")
ROLE = check("run", "role", role=True, standby=10)


class HistoryTests(SynchronousTestCase):
    def begin(self, settings=PROGRAM, results="p"):
        self.check = settings
        self.state = machine_for(settings)(since=0)
        self.history = ProbeHistory()
        self.now = 0
        self.feed(results)

    def feed(self, results, **circumstances):
        """Count one result a second, and return the outcome after each."""
        found = []
        for result in results:
            view = ProbeView(RESULTS[result], self.now, **circumstances)
            found.append(count_probe(self.state, self.history, self.check, view))
            self.state, self.history, *_ = found[-1]
            self.now += 1
        return outcomes(found)

    def test_stalls_excuse_at_most_fall_failures_between_successes(self):
        self.begin()
        assert_that(self.feed("fffffpffffff", stalled=True), equal_to("...........F"))

    def test_stall_does_not_excuse_a_standby_answer(self):
        self.begin(ROLE)
        assert_that(self.feed("s", stalled=True), equal_to("F"))

    def test_pause_voids_results_and_ends_their_series(self):
        self.begin(results="pff")
        assert_that(self.feed("ffff", paused=True) + self.feed("fff"), equal_to("......F"))

    def test_pause_voids_neither_the_first_result_nor_a_role(self):
        self.begin(results="")
        assert_that(self.feed("fpp", paused=True), equal_to("FFF"))
        self.begin(ROLE)
        assert_that(self.feed("s", paused=True), equal_to("F"))

    def test_ignored_failure_lasts_until_it_takes_effect_or_a_probe_succeeds(self):
        for ending in ("f", "p"):
            self.begin()
            self.feed("ff", paused=True)
            self.feed("ff")
            assert_that(self.history.ignored_since, equal_to(1))
            self.feed(ending)
            assert_that(self.history.ignored_since, none())

    def test_void_failure_that_would_only_demote_is_not_noted(self):
        self.begin(replace(PROGRAM, timeout_penalty=5))
        self.feed("t", paused=True)
        assert_that(self.history.ignored_since, none())

    def test_exclusion_is_unproven_while_probes_succeed_in_a_pause(self):
        self.begin(results="f")
        for result, proven in (("p", False), ("f", True)):
            self.feed(result, paused=True)
            effect = self.history.qualify(self.state.effect(self.check))
            assert_that(effect.proven, equal_to(proven))

    def test_stuck_probe_is_an_ordinary_timeout_of_a_silent_service(self):
        self.begin(check("tcp", "127.0.0.1:80"), "pn")
        assert_that(self.feed("ttt", is_stuck=True), equal_to("..T"))

    def test_check_is_unstable_from_many_failures_until_few_are_recent(self):
        self.begin(results="p" + "fp" * (UNSTABLE_FROM - 1) + "f")
        assert_that(self.history.unstable, equal_to(False))
        self.feed("p" * (RECENT_PROBES - 2 * STABLE_BELOW + 1))
        assert_that(self.history.unstable, equal_to(True))
        self.feed("p")
        assert_that(self.history.unstable, equal_to(False))

    def test_explained_failures_and_those_before_a_change_are_not_recent(self):
        self.begin()
        self.feed("f", in_maintenance=True)
        self.feed("f", stalled=True)
        assert_that(self.history.recent_failures, equal_to(0))
        self.feed("ff")
        assert_that(self.history.recent_failures, equal_to(0))
