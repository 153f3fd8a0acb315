"""Tests for `flip.monitoring.history.events`."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import Event, EventDetails
from flip.monitoring.history.events import PAGE, EventLog, plain
from tests.unit.reconciler.fakes import open_journal


class FollowTests(SynchronousTestCase):
    """A follower receives each event once."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.directory = Path(self.mktemp())
        self.journal = open_journal(self.directory, self.clock)
        self.addCleanup(lambda: self.journal.close())
        self.events = EventLog(self.journal, self.clock)
        self.received: list[str] = []

    def receive(self, event: Event) -> None:
        self.received.append(event.text)

    def note(self, *texts: str) -> None:
        for text in texts:
            self.journal.note_event("kind", text)

    def test_follower_receives_only_new_events_on_the_next_reactor_turn(self) -> None:
        self.note("before")
        self.events.follow(self.receive)
        self.note("a", "b")
        assert_that(self.received, empty())
        self.clock.advance(0)
        assert_that(self.received, equal_to(["a", "b"]))

    def test_follower_resumes_from_an_event_id_across_a_restart(self) -> None:
        self.note("a", "b")
        last = self.events.after(0)[0].id
        self.journal.close()
        self.journal = open_journal(self.directory, self.clock)
        self.events = EventLog(self.journal, self.clock)
        self.note("c")
        self.events.follow(self.receive, last)
        self.clock.advance(0)
        assert_that(self.received, equal_to(["b", "c"]))

    def test_long_history_is_delivered_in_order_before_new_events(self) -> None:
        texts = [str(number) for number in range(2 * PAGE)]
        with self.journal.batch():
            self.note(*texts)

        def receive(event: Event) -> None:
            self.receive(event)
            if event.text == "0":
                self.note("last")

        self.events.follow(receive, 0)
        self.clock.advance(0)
        assert_that(self.received, equal_to([*texts, "last"]))

    def test_follower_that_raises_still_receives_the_next_event(self) -> None:

        def fail(event: Event) -> None:
            self.receive(event)
            raise ZeroDivisionError

        self.events.follow(fail)
        self.note("a", "b")
        for _ in "ab":
            self.assertRaises(ZeroDivisionError, self.clock.advance, 0)
        assert_that(self.received, equal_to(["a", "b"]))

    def test_paused_follower_receives_events_after_it_resumes(self) -> None:
        follower = self.events.follow(lambda event: (self.receive(event), follower.pause())[0])
        self.note("a", "b")
        self.clock.advance(0)
        self.note("c")
        self.clock.advance(0)
        assert_that(self.received, equal_to(["a"]))
        follower.resume()
        self.clock.advance(0)
        assert_that(self.received, equal_to(["a", "b"]))

    def test_stopped_follower_receives_nothing_and_leaves_no_timer(self) -> None:
        follower = self.events.follow(self.receive)
        self.note("a")
        follower.stop()
        self.note("b")
        assert_that([self.received, self.clock.getDelayedCalls()], equal_to([[], []]))

    def test_unreadable_database_is_not_polled_repeatedly(self) -> None:
        self.patch(self.journal, "events_after", lambda id, limit: [])
        self.events.follow(self.receive)
        self.note("a")
        self.clock.advance(0)
        assert_that(self.clock.getDelayedCalls(), empty())


class PlainTests(SynchronousTestCase):
    """The JSON form of events."""

    def test_json_form_omits_unset_fields(self) -> None:
        event = Event(1.5, "left", "one left", 7)
        common = {"id": 7, "time": 1.5, "kind": "left", "text": "one left"}
        assert_that(plain(event), equal_to(common))
        about = EventDetails(
            "ip", ("a",), source="one", target="two", reason="down", unserved=0.12345
        )
        fields = {"system": "ip", "data": ["a"], "from": "one", "to": "two", "reason": "down"}
        assert_that(
            plain(event._replace(about=about)), equal_to(common | fields | {"unserved": 0.123})
        )
