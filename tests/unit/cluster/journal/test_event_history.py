"""Tests for `flip.cluster.journal.event_history`."""

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.event_history import BLOCK, EventHistory
from flip.cluster.journal.store import Event, EventDetails, EventRow

SIZES = st.integers(0, 4 * BLOCK)


class EventHistoryTests(SynchronousTestCase):
    @given(SIZES, SIZES, SIZES)
    def test_history_reads_like_a_list(self, count, after, limit):
        about = EventDetails("ip", ("a", "b"))
        events = [Event(0.5, "kind", "é", id, about) for id in range(1, count + 1)]
        history = EventHistory()
        history.extend(map(EventRow.of, events))
        assert_that(history.after(after, limit), equal_to(events[after:][:limit]))
        assert_that(history.last(limit), equal_to(events[max(0, count - limit) :]))
