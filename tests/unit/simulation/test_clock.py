"""Virtual time: the agenda's order, and clocks that drift."""

from __future__ import annotations

from functools import partial

from hamcrest import assert_that, calling, close_to, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.clock import Agenda, Clock
from tests.support.matchers import raises

drifts = st.floats(-0.05, 0.05)
spans = st.floats(0, 1000)


class AgendaTests(SynchronousTestCase):
    """The order of scheduled calls."""

    def setUp(self) -> None:
        self.agenda = Agenda()
        self.happened: list[object] = []

    def note(self, what: object) -> None:
        self.happened.append((self.agenda.now, what))

    @given(delays=st.lists(st.floats(0, 100)))
    def test_calls_run_in_order_of_time_then_of_scheduling(self, delays: list[float]) -> None:
        agenda = Agenda()
        happened: list[tuple[float, int]] = []
        for number, delay in enumerate(delays):
            agenda.after(delay, partial(happened.append, (delay, number)))
        while agenda.step(100):
            pass
        expected = sorted((delay, number) for number, delay in enumerate(delays))
        assert_that(happened, equal_to(expected))

    def test_call_due_after_the_end_neither_runs_nor_advances_time(self) -> None:
        self.agenda.after(2.0, lambda: self.note("late"))
        assert_that(self.agenda.step(1.9), equal_to(False))
        assert_that((self.agenda.now, self.happened), equal_to((0.0, [])))

    def test_overdue_call_runs_now_without_turning_time_back(self) -> None:
        self.agenda.after(5.0, lambda: self.note("first"))
        self.agenda.step(10)
        self.agenda.at(1.0, lambda: self.note("overdue"))
        self.agenda.step(10)
        assert_that(self.happened, equal_to([(5.0, "first"), (5.0, "overdue")]))

    def test_call_that_returns_false_does_not_count_as_a_step(self) -> None:
        self.agenda.after(1.0, lambda: False)
        self.agenda.after(2.0, lambda: self.note("something"))
        assert_that(self.agenda.step(10), equal_to(True))
        assert_that(self.happened, equal_to([(2.0, "something")]))


class ClockTests(SynchronousTestCase):
    """A machine's clock."""

    def test_clock_without_drift_shows_exact_world_time(self) -> None:
        agenda = Agenda()
        clock = Clock(agenda)
        agenda.now = 0.1 + 0.2
        assert_that(clock.seconds(), equal_to(agenda.now))
        assert_that(clock.when(7.7), equal_to(7.7))

    @given(changes=st.lists(st.tuples(drifts, spans), min_size=1), ahead=spans)
    def test_clock_accumulates_drift_and_converts_back_to_world_time(
        self, changes: list[tuple[float, float]], ahead: float
    ) -> None:
        agenda = Agenda()
        clock = Clock(agenda)
        shown = 0.0
        for drift, seconds in changes:
            clock.drift = drift
            assert_that(clock.seconds(), close_to(shown, 1e-6))
            agenda.now += seconds
            shown += seconds * (1 + drift)
        assert_that(clock.seconds(), close_to(shown, 1e-6))
        target = clock.seconds() + ahead
        agenda.now = clock.when(target)
        assert_that(clock.seconds(), close_to(target, 1e-6))

    def test_drift_that_would_stop_the_clock_is_rejected(self) -> None:
        clock = Clock(Agenda())
        assert_that(calling(setattr).with_args(clock, "drift", -1.0), raises(ValueError, "-1.0"))

    @given(spans, drifts, st.floats(0, 1), drifts)
    def test_timer_fires_at_its_clock_time_when_the_drift_changes(
        self, seconds: float, drift: float, part: float, later: float
    ) -> None:
        agenda = Agenda()
        clock = Clock(agenda)
        clock.drift = drift
        fired: list[float] = []
        clock.after(seconds, lambda: fired.append(clock.seconds()))
        agenda.after(clock.when(seconds) * part, lambda: setattr(clock, "drift", later))
        while agenda.step(2000):
            pass
        (at,) = fired
        assert_that(at, close_to(seconds, 1e-6))
