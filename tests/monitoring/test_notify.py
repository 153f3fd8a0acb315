"""Tests for `flip.monitoring.notify`."""

from __future__ import annotations

import json
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_length
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import HookFailed
from flip.journal.journal import EventDetails
from flip.journal.store import NOTHING
from flip.monitoring.alarm_registry import AlarmRegistry
from flip.monitoring.events import EventLog
from flip.monitoring.notify import LAST_WORDS, MOST_RUNNING, MOST_WAITING, PAUSE, Notifier
from flip.programs.call import EventCall, Hook, HookResult
from flip.programs.listing import ResourceListing
from tests.reconciler.fakes import open_journal

MAIL, ROUTE = Hook("mail", ("/bin/mail",)), Hook("route", ("/bin/route",))


class Programs:
    """Programs that run until a test says otherwise."""

    def __init__(self) -> None:
        self.told: list[tuple[str, str]] = []
        self.calls: list[EventCall] = []
        self.running: list[Deferred[HookResult]] = []
        self.ended = False

    def tell(self, call: EventCall) -> Deferred[HookResult]:
        self.calls.append(call)
        self.told.append((call.hook.name, call.variables["FLIP_TEXT"]))
        self.running.append(Deferred())
        return self.running[-1]

    def end_all(self) -> Deferred[None]:
        self.ended = True
        return succeed(None)

    def end(self, error: str | None = None) -> None:
        """The first of those that run ends, well or not."""
        done = self.running.pop(0)
        if error is None:
            done.callback(HookResult(0.1))
        else:
            done.errback(HookFailed(error))


class NotifierTests(SynchronousTestCase):
    """Who is told what, and when."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.directory = Path(self.mktemp())
        self.journal = open_journal(self.directory, self.clock)
        self.addCleanup(lambda: self.journal.close())
        self.programs = Programs()

    def start(self, **programs: Hook) -> None:
        """The node starts; a program under the name `all` is there for everything."""
        self.events = EventLog(self.journal, self.clock)
        self.alarms = AlarmRegistry(self.clock, self.journal, tuple)
        self.alarms.stop()  # the tests publish
        self.notifier = Notifier(
            self.clock,
            self.programs,
            "flip1",
            self.by_system(programs),
            lambda: self.events,
            self.alarms.set,
        )
        self.notifier.startService()

    def by_system(self, programs: dict[str, Hook]) -> dict[str, Hook]:
        return {name.replace("all", ""): program for name, program in programs.items()}

    def note(self, *texts: str, about: EventDetails = NOTHING) -> None:
        for text in texts:
            self.journal.note_event("kind", text, about)

    def told(self) -> list[tuple[str, str]]:
        """Whom something is told by now, and what, since the last time."""
        self.clock.pump([0, PAUSE])
        told, self.programs.told = self.programs.told, []
        return told

    def test_own_error(self) -> None:
        """An error of flip's own is logged, and the next event is told all the same."""
        self.start(all=MAIL)
        self.note("one", "two")
        assert_that(self.told(), equal_to([("mail", "one")]))
        self.programs.running.pop().errback(ZeroDivisionError())
        assert_that(self.told(), equal_to([("mail", "two")]))
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))

    def test_order(self) -> None:
        """One process at a time, an event each; hooks that an event asks for begin before it."""
        self.start(all=MAIL)
        self.note("a", "b")
        self.clock.advance(0)
        assert_that(self.programs.told, empty())
        assert_that(self.told(), equal_to([("mail", "a")]))
        assert_that(self.told(), empty())
        self.programs.end()
        assert_that(self.told(), equal_to([("mail", "b")]))

    def test_systems(self) -> None:
        """A system's program hears of that system; who is there for all, too, is told once."""
        self.start(all=MAIL, ip=ROUTE, web=MAIL)
        self.note("of ip", about=EventDetails("ip"))
        assert_that(self.told(), equal_to([("mail", "of ip"), ("route", "of ip")]))
        self.programs.end()
        self.programs.end()
        self.note("of web", about=EventDetails("web"))
        self.note("of none")
        assert_that(self.told(), equal_to([("mail", "of web")]))
        self.programs.end()
        assert_that(self.told(), equal_to([("mail", "of none")]))

    def test_different_arguments(self) -> None:
        """They make two programs of one executable."""
        self.start(all=MAIL._replace(arguments=("ops",)), ip=MAIL._replace(arguments=("net",)))
        self.note("of ip", about=EventDetails("ip"))
        self.told()
        assert_that([call.words for call in self.programs.calls], equal_to([("ops",), ("net",)]))

    def test_restart(self) -> None:
        """What happened since the node started is told, and nothing of an earlier life."""
        self.note("before")
        self.journal.close()
        self.journal = open_journal(self.directory, self.clock)
        self.note("started")
        self.start(all=MAIL)
        assert_that(self.told(), equal_to([("mail", "started")]))
        self.programs.end()
        assert_that(self.told(), empty())

    def test_flood(self) -> None:
        """What is too much is left out, the oldest first, and the next call says how many."""
        self.start(all=MAIL)
        self.note("first")
        self.told()
        self.note(*map(str, range(MOST_WAITING + 5)))
        self.clock.advance(0)
        self.programs.end()
        assert_that(self.told(), equal_to([("mail", "5")]))
        assert_that(self.programs.calls[-1].variables, has_entries(FLIP_MISSED="5"))
        self.programs.end()
        assert_that(self.told(), equal_to([("mail", "6")]))
        assert_that(self.programs.calls[-1].variables, has_entries(FLIP_MISSED="0"))

    def test_many_programs(self) -> None:
        """So many run at once and no more; each gets its turn."""
        programs = {f"s{number}": Hook(str(number), (f"/{number}",)) for number in range(9)}
        self.start(**programs)
        for _ in range(2):
            for name in programs:
                self.note("x", about=EventDetails(name))
        assert_that([self.told(), self.told()], equal_to([[(str(n), "x") for n in range(4)], []]))
        assert_that(self.programs.running, has_length(MOST_RUNNING))
        self.programs.end()
        assert_that(self.told(), equal_to([("4", "x")]))

    def test_switch(self) -> None:
        """An event is for who was there when it happened, once, whatever is configured later."""
        self.start(all=MAIL)
        self.note("a", "b")
        self.notifier.switch({"": ROUTE})
        self.note("c")
        assert_that(self.told(), equal_to([("mail", "a"), ("route", "c")]))
        self.notifier.switch({})
        self.note("d")
        self.programs.end()
        assert_that(self.told(), equal_to([("mail", "b")]))
        self.notifier.switch({"": ROUTE})
        self.programs.end()
        self.note("e")
        assert_that(self.told(), equal_to([("route", "e")]))

    def test_failures(self) -> None:
        """A program that fails is told what happens next; the log has it once."""
        self.start(all=MAIL)
        self.note("a", "b", "c", "d")
        with capturedLogs() as logs:
            for error in ("no host", "no host", None, "no mail"):
                self.told()
                self.programs.end(error)
        lines = [formatEvent(log) for log in logs if log["log_level"] >= LogLevel.warn]
        assert_that(
            [line.partition("(")[2][:7] for line in lines], equal_to(["no host", "no mail"])
        )

    def test_own_failure(self) -> None:
        """A program is not told of its own alarm, which its next success ends."""
        self.start(all=MAIL)
        for error, alarms in ("no host", ["notify-failed"]), (None, []):
            self.note("a")
            self.told()
            self.programs.end(error)
            self.alarms.publish()
            assert_that([alarm.code for alarm in self.alarms.active()], equal_to(alarms))
            assert_that(self.told(), empty())

    def test_failure_of_another(self) -> None:
        """A program is told of it, but the result of that call changes no alarm."""
        self.start(all=MAIL, ip=ROUTE)
        self.note("a", about=EventDetails("ip"))
        self.told()
        self.programs.end()
        self.programs.end("no route")
        self.alarms.publish()
        assert_that([name for name, _ in self.told()], equal_to(["mail"]))
        self.programs.end("no host")
        assert_that([alarm.subject for alarm in self.alarms.active()], equal_to(["route"]))

    def test_replaced_after_failure(self) -> None:
        """A program that is no longer configured has no alarm, even if its backlog fails."""
        self.start(all=MAIL)
        self.note("a", "b")
        self.told()
        self.programs.end("no host")
        self.notifier.switch({"": ROUTE})
        self.told()
        self.programs.end("no host")
        assert_that(self.alarms.active(), empty())

    def test_former_system(self) -> None:
        """Its program gets only this node's moves; one that was merely unset gets nothing."""
        self.start(ip=ROUTE, web=MAIL)
        self.notifier.switch({}, ResourceListing({"web": frozenset("x")}))
        for system, source in ("ip", "flip"), ("web", "flip1"), ("ip", "flip1"):
            self.journal.note_event("released", source, EventDetails(system, ("x",), source))
        assert_that(self.told(), equal_to([("route", "flip1")]))

    def test_stop_without_limit(self) -> None:
        """The running call and the last release are awaited, and the backlog is skipped."""
        self.start(all=MAIL)
        self.note("a", "b")
        self.journal.note_event("released", "mine", EventDetails("ip", ("x",), "flip1"))
        self.told()
        stopped = Deferred.fromCoroutine(self.notifier.stop())
        expected = ["notify: mail for kind", "notify: mail for kind, released"]
        assert_that(self.notifier.pending, equal_to(expected))
        self.clock.advance(20)
        self.programs.end()
        assert_that(self.told(), equal_to([("mail", "mine")]))
        self.assertNoResult(stopped)
        self.programs.end()
        self.successResultOf(stopped)

    def test_end(self) -> None:
        """When the node has ended its last events are told before the process ends."""
        self.start(all=MAIL)
        self.note("released")
        self.events.stop()
        stopped = self.notifier.stopService()
        assert_that(self.told(), equal_to([("mail", "released")]))
        self.assertNoResult(stopped)
        self.programs.end()
        self.successResultOf(stopped)
        assert_that([self.programs.ended, self.clock.getDelayedCalls()], equal_to([True, []]))

    def test_hanging_at_the_end(self) -> None:
        """Nobody waits for long."""
        self.start(all=MAIL)
        self.note("a", "b", "c")
        self.told()
        self.events.stop()
        stopped = self.notifier.stopService()
        with capturedLogs() as logs:
            self.clock.advance(LAST_WORDS)
        self.successResultOf(stopped)
        assert_that(self.programs.ended)
        assert_that(logs[0]["count"], equal_to(2))
        self.programs.end("flip ends")
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_content(self) -> None:
        """The event, for scripts and for programs."""
        self.start(ip=MAIL)
        about = EventDetails("ip", ("192.0.2.1", "x y"), "flip", "flip1", "down", 2.0)
        self.note("moved", about=about)
        self.told()
        (call,) = self.programs.calls
        expected = {
            "FLIP_EVENT": "kind",
            "FLIP_NODE": "flip1",
            "FLIP_SYSTEM": "ip",
            "FLIP_DATA": "192.0.2.1\nx y",
            "FLIP_FROM": "flip",
            "FLIP_TO": "flip1",
            "FLIP_REASON": "down",
            "FLIP_TEXT": "moved",
            "FLIP_MISSED": "0",
        }
        assert_that(call.variables, has_entries(expected))
        fields = {"kind": "kind", "data": ["192.0.2.1", "x y"], "to": "flip1", "node": "flip1"}
        assert_that(json.loads(call.given), has_entries(fields))

    def test_much_data(self) -> None:
        """What is too long for the environment is only on standard input."""
        data = tuple(f"{number:099}" for number in range(1000))
        self.start(ip=MAIL)
        self.note("moved", about=EventDetails("ip", data))
        self.told()
        (call,) = self.programs.calls
        assert_that(call.variables["FLIP_DATA"], equal_to(""))
        assert_that(call.given.decode(), contains_string(data[-1]))
