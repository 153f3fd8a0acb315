"""Tests for `flip.monitoring.events`."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.journal.journal import Event, EventDetails
from flip.monitoring.events import PAGE, EventLog, plain
from tests.reconciler.fakes import open_journal


class FollowTests(SynchronousTestCase):
    """Who follows the events hears of each of them once."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.directory = Path(self.mktemp())
        self.journal = open_journal(self.directory, self.clock)
        self.addCleanup(lambda: self.journal.close())
        self.events = EventLog(self.journal, self.clock)
        self.told: list[str] = []

    def hear(self, event: Event) -> None:
        self.told.append(event.text)

    def note(self, *texts: str) -> None:
        for text in texts:
            self.journal.note_event("kind", text)

    def test_from_now_on(self) -> None:
        """What was before is not told; what comes is, but not in the midst of what noted it."""
        self.note("before")
        self.events.follow(self.hear)
        self.note("a", "b")
        assert_that(self.told, empty())
        self.clock.advance(0)
        assert_that(self.told, equal_to(["a", "b"]))

    def test_resume(self) -> None:
        """From the last one that it knows it goes on, also after a restart of the node."""
        self.note("a", "b")
        last = self.events.after(0)[0].id
        self.journal.close()
        self.journal = open_journal(self.directory, self.clock)
        self.events = EventLog(self.journal, self.clock)
        self.note("c")
        self.events.follow(self.hear, last)
        self.clock.advance(0)
        assert_that(self.told, equal_to(["b", "c"]))

    def test_much(self) -> None:
        """A long history comes a page at a time, and what happens meanwhile in its place."""
        texts = [str(number) for number in range(2 * PAGE)]
        with self.journal.batch():
            self.note(*texts)

        def hear(event: Event) -> None:
            self.hear(event)
            if event.text == "0":
                self.note("last")

        self.events.follow(hear, 0)
        self.clock.advance(0)
        assert_that(self.told, equal_to([*texts, "last"]))

    def test_error(self) -> None:
        """One that fails at an event goes on with the next, and keeps nobody else from it."""

        def fail(event: Event) -> None:
            self.hear(event)
            raise ZeroDivisionError

        self.events.follow(fail)
        self.note("a", "b")
        for _ in "ab":
            self.assertRaises(ZeroDivisionError, self.clock.advance, 0)
        assert_that(self.told, equal_to(["a", "b"]))

    def test_pause(self) -> None:
        """Who cannot take more for now gets it later."""
        follower = self.events.follow(lambda event: (self.hear(event), follower.pause())[0])
        self.note("a", "b")
        self.clock.advance(0)
        self.note("c")
        self.clock.advance(0)
        assert_that(self.told, equal_to(["a"]))
        follower.resume()
        self.clock.advance(0)
        assert_that(self.told, equal_to(["a", "b"]))

    def test_stop(self) -> None:
        """Nothing is told afterwards, and nothing waits."""
        follower = self.events.follow(self.hear)
        self.note("a")
        follower.stop()
        self.note("b")
        assert_that([self.told, self.clock.getDelayedCalls()], equal_to([[], []]))

    def test_unreadable(self) -> None:
        """A journal that cannot be read is not asked again and again."""
        self.patch(self.journal, "events_after", lambda id, limit: [])
        self.events.follow(self.hear)
        self.note("a")
        self.clock.advance(0)
        assert_that(self.clock.getDelayedCalls(), empty())


class PlainTests(SynchronousTestCase):
    """Events as JSON has them."""

    def test_fields(self) -> None:
        """There is no field that says nothing."""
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
