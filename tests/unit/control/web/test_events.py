"""Tests for `flip.control.web.events`: the event history and the live stream."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, has_length
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.config.values import Http
from flip.control.web.connection import CLIENT_TIMEOUT, MOST_STREAMS
from flip.control.web.events import HEARTBEAT
from flip.control.web.site import Site
from flip.monitoring.history.events import LARGEST, PAGE, EventLog
from tests.unit.control.web.client import Client, ParsedResponse, get
from tests.unit.reconciler.fakes import open_journal


class EventsTests(SynchronousTestCase):
    """A node's events over HTTP."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.log = EventLog(self.journal, self.clock)
        config = SimpleNamespace(id="flip")
        parts: Any = SimpleNamespace(events=self.log, config=config)
        self.site = Site(self.clock, Http("127.0.0.1", 2280), SimpleNamespace(parts=parts))

    def note(self, *texts: str) -> None:
        for text in texts:
            self.journal.note_event("kind", text)
        self.clock.advance(0)

    def follow(self, last: int | None = None, path: str = "/v1/events") -> Client:
        """Open a stream as a browser's EventSource does."""
        client = Client(self.site)
        resume = "" if last is None else f"Last-Event-ID: {last}\r\n"
        head = f"GET {path} HTTP/1.0\r\nHost: localhost\r\nAccept: text/event-stream\r\n{resume}"
        client.send(f"{head}\r\n".encode())
        self.clock.advance(0)
        return client

    def received(self, client: Client) -> list[str]:
        """Return the texts of the events that a client has received."""
        return [one["text"] for one in self.data(client)]

    def data(self, client: Client) -> list[Any]:
        lines = client.answer().body.decode().splitlines()
        return [json.loads(line[6:]) for line in lines if line.startswith("data: ")]

    def texts(self, answer: ParsedResponse) -> list[str]:
        return [one["text"] for one in answer.json["events"]]

    def test_history_is_paged_and_can_be_filtered(self) -> None:
        self.note(*map(str, range(PAGE + 5)))
        first = get(self.site, "/v1/events?after=0")
        rest = get(self.site, f"/v1/events?after={first.json['after']}")
        assert_that(self.texts(first) + self.texts(rest), equal_to([*map(str, range(PAGE + 5))]))
        assert_that(self.texts(get(self.site, "/v1/events?last=2")), equal_to(["203", "204"]))
        assert_that(self.texts(get(self.site, "/v1/events")), has_length(PAGE))
        assert_that(self.texts(get(self.site, "/v1/events?since=9e9")), empty())

    def test_invalid_query_gets_400_with_an_explanation(self) -> None:
        for path, words in (
            ("after=x", "after must be a whole number from 0 to 9223372036854775807, not 'x'"),
            ("after=-1", "after must be a whole number"),
            (f"after={2**63}", "after must be a whole number from 0 to"),
            (f"last={'9' * 5000}", "last must be a whole number"),
            ("after=1_0", "after must be a whole number"),
            ("since=nan", "a number from 0 to"),
            ("since=1_0", "a number from 0 to"),
            ("since=1e19", "a number from 0 to"),
            ("afetr=1", "Unknown parameter 'afetr'. Valid parameters: after"),
        ):
            answer = get(self.site, f"/v1/events?{path}")
            assert_that(answer.code, equal_to(400))
            assert_that(answer.json["error"], contains_string(words))

    def test_largest_id_and_time_are_accepted_and_match_nothing(self) -> None:
        self.note("a")
        for path in (f"after={LARGEST}", f"since={LARGEST}", "since=1.5e18"):
            assert_that(self.texts(get(self.site, f"/v1/events?{path}")), empty())

    def test_out_of_range_last_event_id_gets_400(self) -> None:
        for last in (2**63, -1):
            assert_that(self.follow(last).answer().code, equal_to(400))

    def test_stream_delivers_only_new_events_and_stays_open(self) -> None:
        self.note("before")
        client = self.follow()
        assert_that(client.answer().headers["Content-Type"], equal_to("text/event-stream"))
        self.note("a", "b\n<c>")
        assert_that(self.received(client), equal_to(["a", "b\n<c>"]))
        self.clock.pump([CLIENT_TIMEOUT] * 3)
        assert_that(client.ended, equal_to(False))

    def test_resumed_stream_has_no_gaps_or_duplicates(self) -> None:
        client = self.follow()
        self.note("a")
        client.abortConnection()
        self.note("b", "c")
        last = self.data(client)[-1]["id"]
        assert_that(self.received(self.follow(last)), equal_to(["b", "c"]))
        assert_that(
            self.received(self.follow(path=f"/v1/events?after={last}")), equal_to(["b", "c"])
        )

    def test_stream_starts_with_the_queried_events_unless_resumed(self):
        for text in "abc":
            self.clock.advance(10)
            self.note(text)
        second = self.log.last(2)[0]
        for query, last, expected in (
            (f"since={second.time - 1}", None, "bc"),
            ("last=2", None, "bc"),
            ("last=0", None, ""),
            ("since=0", second.id, "c"),
            ("last=3", second.id, "c"),
        ):
            client = self.follow(last, f"/v1/events?{query}")
            assert_that(self.received(client), equal_to([*expected]), query)

    def test_idle_stream_sends_a_heartbeat_comment(self) -> None:
        client = self.follow()
        before = len(client.value())
        self.clock.advance(HEARTBEAT)
        assert_that(client.value()[before:], equal_to(b":\n\n"))

    def test_paused_stream_catches_up_or_times_out(self) -> None:
        """Unread events stay in the state database, not in a buffer."""
        client = self.follow()
        client.connection.pauseProducing()  # as a transport does whose buffer is full
        self.note("a", "b")
        assert_that(self.received(client), empty())
        client.connection.resumeProducing()
        self.clock.advance(0)
        assert_that(self.received(client), equal_to(["a", "b"]))
        client.connection.pauseProducing()
        self.clock.advance(CLIENT_TIMEOUT)
        assert_that(client.disconnected, equal_to(True))
        assert_that(self.clock.calls, empty())

    def test_streams_are_limited_separately_from_connections(self) -> None:
        clients = [self.follow() for _ in range(MOST_STREAMS + 1)]
        assert_that([clients[0].ended, clients[1].ended], equal_to([True, False]))
        assert_that(len(self.site.connections), equal_to(0))
        self.site.close()
        assert_that((clients[-1].ended, self.clock.calls), equal_to((True, [])))

    def test_head_request_does_not_open_a_stream(self) -> None:
        client = Client(self.site)
        client.send(
            b"HEAD /v1/events HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n"
        )
        assert_that((client.answer().code, client.ended), equal_to((200, True)))
