"""Tests for `flip events`."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, equal_to
from twisted.internet.task import Clock

from flip.cluster.journal.store import EventDetails
from flip.control import client
from flip.control.events_page import read_events
from flip.errors import ControlUnavailable
from flip.monitoring.history.events import PAGE, EventLog
from tests.unit.cli.case import CommandCase
from tests.unit.reconciler.fakes import NOON, open_journal

MOVED = EventDetails("ip", ("10.0.0.1", "10.0.0.2"), source="web1", target="web2")


class EventsTests(CommandCase):
    """The command, against a fake node with a real event log."""

    def setUp(self) -> None:
        super().setUp()
        self.clock = Clock()
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.log = EventLog(self.journal, self.clock)
        self.patch(client, "request", self.request)
        self.patch(time, "time", lambda: NOON + self.clock.seconds())
        self.patch(time, "sleep", lambda seconds: None)
        self.happens: list[Any] = []  # events and errors that occur while the command waits

    def request(self, path: Path, command: str, timeout: float = 5, **request: Any) -> Any:
        assert_that(command, equal_to("events"))
        answer = read_events(self.log, self.clock, request)
        if request.get("wait") and not answer.called:
            if not self.happens:
                raise KeyboardInterrupt
            happens = self.happens.pop(0)
            if isinstance(happens, Exception):
                raise happens
            self.journal.note_event("kind", happens)
            self.clock.advance(0)
        return json.loads(json.dumps(self.successResultOf(answer)))

    def printed(self, *words: str, code: int = 0) -> list[str]:
        """Run the command and return the event texts that it prints."""
        self.out.truncate(0)
        self.out.seek(0)
        assert_that(self.flip("events", "--socket", "s", *words), equal_to(code))
        return [line.partition("  ")[2] for line in self.out.getvalue().splitlines()]

    def test_since_prints_the_whole_period_and_the_default_is_50_events(self) -> None:
        with self.journal.batch():
            for number in range(PAGE + 2):
                self.journal.note_event("kind", str(number))
                self.clock.advance(1)
        assert_that(self.printed("--since", "2s"), equal_to([str(PAGE), str(PAGE + 1)]))
        assert_that(len(self.printed("--since", "1h")), equal_to(PAGE + 2))
        assert_that(len(self.printed()), equal_to(50))

    def test_repetitions_do_not_hide_the_first_report(self) -> None:
        self.journal.note_event("failed", "first")
        for _ in range(60):
            self.journal.note_event("failed", "again", EventDetails(repeated=True))
        assert_that(self.printed(), equal_to(["first", *["again (repeated)"] * 10]))

    def test_filter_matches_whole_data_point_system_or_server_names(self) -> None:
        self.journal.note_event("taken", "moved", MOVED)
        self.journal.note_event("drift", "ip: 10.0.0.10 was not here")
        self.journal.note_event("down", "quorum reached, web1 is down")
        assert_that(self.printed("10.0.0.1"), equal_to(["moved"]))
        assert_that(self.printed("10.0.0.10"), equal_to(["ip: 10.0.0.10 was not here"]))
        assert_that(self.printed("ip"), equal_to(["moved", "ip: 10.0.0.10 was not here"]))
        assert_that(self.printed("web1"), equal_to(["moved", "quorum reached, web1 is down"]))

    def test_name_without_events_gets_a_note_also_when_following(self) -> None:
        self.journal.note_event("taken", "moved", MOVED)
        self.printed("web1")
        assert_that(self.err.getvalue(), equal_to(""))
        self.printed("wbe1")
        self.happens = ["wbe1 joined"]
        assert_that(self.printed("wbe1", "--follow", code=130), equal_to(["wbe1 joined"]))
        assert_that(self.err.getvalue().count('Did you mean "web1"?'), equal_to(2))

    def test_json_prints_one_object_per_event(self) -> None:
        self.journal.note_event("taken", "moved", MOVED)
        self.flip("events", "--socket", "s", "--json")
        event = json.loads(self.out.getvalue())
        assert_that([event["kind"], event["data"]], equal_to(["taken", [*MOVED.data]]))

    def test_follow_continues_after_the_node_was_unavailable(self) -> None:
        self.journal.note_event("kind", "a")
        self.happens = ["b", ControlUnavailable("Connection refused."), "c"]
        assert_that(self.printed("--follow", code=130), equal_to(["a", "b", "c"]))
        assert_that(self.err.getvalue(), contains_string("the node is not responding"))

    def test_invalid_duration_is_refused_with_an_example(self) -> None:
        assert_that(self.flip("events", "--socket", "s", "--since", "yesterday"), equal_to(2))
        assert_that(
            self.err.getvalue(), contains_string("'yesterday' is not a duration such as 90s")
        )
