"""Tests for `flip.control.events_page`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import EventDetails
from flip.control.events_page import LONGEST_WAIT, MOST_DATA, read_events
from flip.errors import BadRequest
from flip.monitoring.history.events import EventLog
from tests.unit.reconciler.fakes import NOON, open_journal


class PageTests(SynchronousTestCase):
    """Responses to event queries."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.log = EventLog(self.journal, self.clock)
        for text in "abc":
            self.journal.note_event("kind", text)
            self.clock.advance(1)

    def ask(self, **request: Any) -> tuple[list[str], int]:
        answer = self.successResultOf(read_events(self.log, self.clock, request))
        return [event["text"] for event in answer["events"]], answer["after"]

    def test_events_are_selected_by_count_time_or_id(self) -> None:
        newest = self.log.newest
        assert_that(self.ask(last=2), equal_to((["b", "c"], newest)))
        assert_that(self.ask(since=NOON + 1), equal_to((["b", "c"], newest)))
        assert_that(self.ask(since=1e18)[0], empty())
        first = self.log.after(0)[0].id
        assert_that(self.ask(after=first), equal_to((["b", "c"], newest)))
        assert_that(self.ask(after=newest), equal_to(([], newest)))

    def test_long_poll_returns_the_next_event_or_times_out_empty(self) -> None:
        newest = self.log.newest
        answer = read_events(self.log, self.clock, {"after": newest, "wait": 5})
        self.assertNoResult(answer)
        self.journal.note_event("kind", "d")
        self.clock.advance(0)
        assert_that(self.successResultOf(answer)["events"][0]["text"], equal_to("d"))
        answer = read_events(self.log, self.clock, {"after": self.log.newest, "wait": 1e9})
        self.clock.advance(LONGEST_WAIT)
        assert_that(self.successResultOf(answer)["events"], empty())
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_page_is_limited_by_its_number_of_data_points(self) -> None:
        about = EventDetails("ip", tuple(map(str, range(MOST_DATA))))
        for text in "de":
            self.journal.note_event("taken", text, about)
        texts, after = self.ask(last=3)
        assert_that(texts, equal_to(["c", "d"]))
        assert_that(self.ask(after=after)[0], equal_to(["e"]))

    def test_invalid_query_is_a_bad_request(self) -> None:
        for request in ({}, {"after": "x"}, {"since": -1}, {"last": True}, {"after": 2**63}):
            with self.assertRaises(BadRequest):
                read_events(self.log, self.clock, request)
