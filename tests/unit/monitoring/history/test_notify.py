"""Tests for `flip.monitoring.history.notify`."""

from __future__ import annotations

import json
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_length
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import NOTHING, EventDetails
from flip.errors import NotifyTestFailed
from flip.monitoring.history.alarm_registry import AlarmRegistry
from flip.monitoring.history.events import EventLog
from flip.monitoring.history.notify import (
    MOST_RUNNING,
    MOST_WAITING,
    STOP_TIMEOUT,
    TEST_TIMEOUT,
    Notifier,
)
from flip.process.programs.call import Hook
from flip.process.programs.listing import NO_SYSTEMS, ResourceListing
from flip.process.programs.queue import DELAY
from tests.support.mail_filter import is_mailed
from tests.unit.monitoring.fakes import FakePrograms
from tests.unit.reconciler.fakes import open_journal

MAIL, ROUTE = Hook("mail", ("/bin/mail",)), Hook("route", ("/bin/route",))
ROUTINE, REPEATED = EventDetails(routine=True), EventDetails(repeated=True)


class NotifierTests(SynchronousTestCase):
    """Which program receives which event, and when."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.directory = Path(self.mktemp())
        self.journal = open_journal(self.directory, self.clock)
        self.addCleanup(lambda: self.journal.close())
        self.programs = FakePrograms()

    def start(self, **programs: Hook) -> None:
        """Start the notifier. The program under the key `all` receives every event."""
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

    def delivered(self) -> list[tuple[str, str]]:
        """Advance time, and return the program and text of each call since the last time."""
        self.clock.pump([0, DELAY])
        delivered, self.programs.delivered = self.programs.delivered, []
        return delivered

    def test_internal_error_is_logged_and_the_next_event_is_delivered(self) -> None:
        self.start(all=MAIL)
        self.note("one", "two")
        assert_that(self.delivered(), equal_to([("mail", "one")]))
        self.programs.running.pop().errback(ZeroDivisionError())
        assert_that(self.delivered(), equal_to([("mail", "two")]))
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))

    def test_events_are_delivered_one_at_a_time_after_a_pause(self) -> None:
        """The pause lets the hooks that an event triggers start first."""
        self.start(all=MAIL)
        self.note("a", "b")
        self.clock.advance(0)
        assert_that(self.programs.delivered, empty())
        assert_that(self.delivered(), equal_to([("mail", "a")]))
        assert_that(self.delivered(), empty())
        self.programs.end()
        assert_that(self.delivered(), equal_to([("mail", "b")]))

    def test_system_program_gets_only_its_events_and_none_twice(self) -> None:
        self.start(all=MAIL, ip=ROUTE, web=MAIL)
        self.note("of ip", about=EventDetails("ip"))
        assert_that(self.delivered(), equal_to([("mail", "of ip"), ("route", "of ip")]))
        self.programs.end()
        self.programs.end()
        self.note("of web", about=EventDetails("web"))
        self.note("of none")
        assert_that(self.delivered(), equal_to([("mail", "of web")]))
        self.programs.end()
        assert_that(self.delivered(), equal_to([("mail", "of none")]))

    def test_same_executable_with_different_arguments_is_called_twice(self) -> None:
        self.start(all=MAIL._replace(arguments=("ops",)), ip=MAIL._replace(arguments=("net",)))
        self.note("of ip", about=EventDetails("ip"))
        self.delivered()
        assert_that([call.words for call in self.programs.calls], equal_to([("ops",), ("net",)]))

    def test_events_of_the_previous_run_are_not_delivered(self) -> None:
        self.note("before")
        self.journal.close()
        self.journal = open_journal(self.directory, self.clock)
        self.note("started")
        self.start(all=MAIL)
        assert_that(self.delivered(), equal_to([("mail", "started")]))
        self.programs.end()
        assert_that(self.delivered(), empty())

    def test_overflow_drops_the_oldest_events_and_reports_the_count(self) -> None:
        self.start(all=MAIL)
        self.note("first")
        self.delivered()
        self.note(*map(str, range(MOST_WAITING + 5)))
        self.clock.advance(0)
        self.programs.end()
        assert_that(self.delivered(), equal_to([("mail", "5")]))
        assert_that(self.programs.calls[-1].variables, has_entries(FLIP_MISSED="5"))
        self.programs.end()
        assert_that(self.delivered(), equal_to([("mail", "6")]))
        assert_that(self.programs.calls[-1].variables, has_entries(FLIP_MISSED="0"))

    def test_concurrent_calls_are_limited_and_programs_take_turns(self) -> None:
        programs = {f"s{number}": Hook(str(number), (f"/{number}",)) for number in range(9)}
        self.start(**programs)
        for _ in range(2):
            for name in programs:
                self.note("x", about=EventDetails(name))
        assert_that(
            [self.delivered(), self.delivered()], equal_to([[(str(n), "x") for n in range(4)], []])
        )
        assert_that(self.programs.running, has_length(MOST_RUNNING))
        self.programs.end()
        assert_that(self.delivered(), equal_to([("4", "x")]))

    def test_event_goes_to_the_program_configured_when_it_occurred(self) -> None:
        self.start(all=MAIL)
        self.note("a", "b")
        self.notifier.switch({"": ROUTE})
        self.note("c")
        assert_that(self.delivered(), equal_to([("mail", "a"), ("route", "c")]))
        self.notifier.switch({})
        self.note("d")
        self.programs.end()
        assert_that(self.delivered(), equal_to([("mail", "b")]))
        self.notifier.switch({"": ROUTE})
        self.programs.end()
        self.note("e")
        assert_that(self.delivered(), equal_to([("route", "e")]))

    def test_consecutive_failures_are_logged_once_and_delivery_continues(self) -> None:
        self.start(all=MAIL)
        self.note("a", "b", "c", "d")
        with capturedLogs() as logs:
            for error in ("no host", "no host", None, "no mail"):
                self.delivered()
                self.programs.end(error)
        lines = [formatEvent(log) for log in logs if log["log_level"] >= LogLevel.warn]
        assert_that(
            [line.partition("(")[2][:7] for line in lines], equal_to(["no host", "no mail"])
        )

    def test_program_is_not_notified_of_its_own_alarm_and_success_clears_it(self) -> None:
        self.start(all=MAIL)
        for error, alarms in ("no host", ["notify-failed"]), (None, []):
            self.note("a")
            self.delivered()
            self.programs.end(error)
            self.alarms.publish()
            assert_that([alarm.code for alarm in self.alarms.active()], equal_to(alarms))
            assert_that(self.delivered(), empty())

    def test_alarm_lasts_until_each_failed_kind_of_event_has_succeeded(self) -> None:
        self.start(all=MAIL)
        calls = (
            ("taken", "no host", 1),
            ("up", None, 1),
            ("down", "no host", 1),
            ("down", None, 1),
            ("taken", None, 0),
        )
        for kind, error, alarms in calls:
            self.journal.note_event(kind, "text")
            self.delivered()
            self.programs.end(error)
            assert_that(self.alarms.active(), has_length(alarms), kind)

    def has_alarm_after(self, about: EventDetails, error: str | None = None) -> bool:
        self.journal.note_event("alarm-ended", "text", about)
        self.delivered()
        self.programs.end(error)
        return bool(self.alarms.active())

    def restart(self) -> None:
        self.journal.close()
        self.journal = open_journal(self.directory, self.clock)
        self.start(all=MAIL)
        self.notifier.resume(self.journal, NO_SYSTEMS)

    def test_event_that_may_be_skipped_clears_no_alarm_even_after_a_restart(self) -> None:
        self.restart()
        self.has_alarm_after(NOTHING, "no host")
        self.has_alarm_after(ROUTINE, "cannot fork")
        for _ in range(2):
            assert_that(self.has_alarm_after(ROUTINE))
            assert_that(self.has_alarm_after(REPEATED))
            self.restart()
        assert_that(not self.has_alarm_after(NOTHING))

    def test_failure_of_a_marked_event_ends_with_the_same_mark_or_none(self) -> None:
        self.restart()
        for failed, other in (ROUTINE, REPEATED), (REPEATED, ROUTINE):
            for succeeded in failed, NOTHING:
                self.has_alarm_after(failed, "no route")
                self.restart()
                assert_that(self.has_alarm_after(other))
                assert_that(not self.has_alarm_after(succeeded))

    def test_success_of_one_program_does_not_end_the_failure_of_another(self) -> None:
        self.start(all=MAIL, ip=ROUTE)
        self.has_alarm_after(EventDetails("ip"), "no host")
        self.programs.end()
        assert_that([alarm.subject for alarm in self.alarms.active()], equal_to(["mail"]))

    def test_marked_events_displace_neither_news_nor_other_moves(self) -> None:
        self.start(all=MAIL)
        self.note("news")
        self.journal.note_event("released", "drain", EventDetails("ip", ("x",), routine=True))
        self.journal.note_event("taken", "failover", EventDetails("ip", ("y",)))
        for _ in range(MOST_WAITING):
            self.note("planned", about=ROUTINE)
            self.journal.note_event("taken", "again", EventDetails("ip", ("y",), repeated=True))
        for text in "news", "drain", "failover":
            assert_that(self.delivered(), equal_to([("mail", text)]))
            self.programs.end()

    def send_test(self) -> Deferred[list[str]]:
        result = Deferred.fromCoroutine(self.notifier.send_test(1.0))
        self.delivered()
        return result

    def test_test_event_reaches_each_program_once_and_is_mailed(self) -> None:
        self.start(all=MAIL, ip=ROUTE, web=MAIL)
        result = self.send_test()
        self.programs.end()
        self.assertNoResult(result)
        self.programs.end()
        assert_that(self.successResultOf(result), equal_to(["mail", "route"]))
        assert_that(is_mailed(json.loads(self.programs.calls[0].given)))

    def test_test_event_reports_a_failure_but_changes_no_alarm(self) -> None:
        self.start(all=MAIL)
        result = self.send_test()
        self.programs.end("no host")
        error = self.failureResultOf(result, NotifyTestFailed).value
        assert_that((error.details, bool(self.alarms.active())), equal_to(("no host", False)))
        self.has_alarm_after(NOTHING, "no host")
        self.send_test()
        self.programs.end()
        assert_that(self.alarms.active(), has_length(1))

    def test_test_event_fails_without_a_program(self) -> None:
        self.start()
        self.failureResultOf(self.send_test(), NotifyTestFailed)

    def test_test_event_times_out_behind_a_backlog(self) -> None:
        self.start(all=MAIL)
        self.note("slow")
        self.delivered()
        result = self.send_test()
        self.clock.advance(TEST_TIMEOUT)
        self.failureResultOf(result, NotifyTestFailed)
        for _ in range(2):
            self.programs.end()
            self.delivered()

    def test_failure_to_deliver_another_programs_alarm_raises_no_alarm(self) -> None:
        self.start(all=MAIL, ip=ROUTE)
        self.note("a", about=EventDetails("ip"))
        self.delivered()
        self.programs.end()
        self.programs.end("no route")
        self.alarms.publish()
        assert_that([name for name, _ in self.delivered()], equal_to(["mail"]))
        self.programs.end("no host")
        assert_that([alarm.subject for alarm in self.alarms.active()], equal_to(["route"]))

    def test_replaced_program_has_no_alarm_even_if_its_backlog_fails(self) -> None:
        self.start(all=MAIL)
        self.note("a", "b")
        self.delivered()
        self.programs.end("no host")
        self.notifier.switch({"": ROUTE})
        self.delivered()
        self.programs.end("no host")
        assert_that(self.alarms.active(), empty())

    def test_program_of_a_removed_system_gets_only_this_nodes_moves(self) -> None:
        """A program that was only unset gets nothing."""
        self.start(ip=ROUTE, web=MAIL)
        self.notifier.switch({}, ResourceListing({"web": frozenset("x")}))
        for system, source in ("ip", "flip"), ("web", "flip1"), ("ip", "flip1"):
            self.journal.note_event("released", source, EventDetails(system, ("x",), source))
        assert_that(self.delivered(), equal_to([("route", "flip1")]))

    def test_stop_awaits_the_running_call_and_release_but_skips_the_backlog(self) -> None:
        self.start(all=MAIL)
        self.note("a", "b")
        self.journal.note_event("released", "mine", EventDetails("ip", ("x",), "flip1"))
        self.delivered()
        stopped = Deferred.fromCoroutine(self.notifier.finish())
        expected = ["notify: mail for kind", "notify: mail for kind, released"]
        assert_that(self.notifier.pending, equal_to(expected))
        self.clock.advance(20)
        self.programs.end()
        assert_that(self.delivered(), equal_to([("mail", "mine")]))
        self.assertNoResult(stopped)
        self.programs.end()
        self.successResultOf(stopped)

    def test_service_stop_waits_until_the_last_events_are_delivered(self) -> None:
        self.start(all=MAIL)
        self.note("released")
        self.events.stop()
        stopped = self.notifier.stopService()
        assert_that(self.delivered(), equal_to([("mail", "released")]))
        self.assertNoResult(stopped)
        self.programs.end()
        self.successResultOf(stopped)
        assert_that([self.programs.ended, self.clock.getDelayedCalls()], equal_to([True, []]))

    def test_service_stop_abandons_a_hanging_program_after_a_timeout(self) -> None:
        self.start(all=MAIL)
        self.note("a", "b", "c")
        self.delivered()
        self.events.stop()
        stopped = self.notifier.stopService()
        with capturedLogs() as logs:
            self.clock.advance(STOP_TIMEOUT)
        self.successResultOf(stopped)
        assert_that(self.programs.ended)
        assert_that(logs[0]["count"], equal_to(2))
        self.programs.end("terminated")
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_event_is_passed_in_the_environment_and_as_json(self) -> None:
        self.start(ip=MAIL)
        about = EventDetails("ip", ("192.0.2.1", "x y"), "flip", "flip1", "down", 2.0)
        self.note("moved", about=about)
        self.delivered()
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

    def test_marks_are_passed_in_the_environment(self) -> None:
        self.start(all=MAIL)
        for about, routine, repeated in (NOTHING, "", ""), (ROUTINE, "1", ""), (REPEATED, "", "1"):
            self.note("a", about=about)
            self.delivered()
            self.programs.end()
            expected = has_entries(FLIP_ROUTINE=routine, FLIP_REPEATED=repeated)
            assert_that(self.programs.calls[-1].variables, expected)

    def test_long_data_list_is_passed_only_on_standard_input(self) -> None:
        data = tuple(f"{number:099}" for number in range(1000))
        self.start(ip=MAIL)
        self.note("moved", about=EventDetails("ip", data))
        self.delivered()
        (call,) = self.programs.calls
        assert_that(call.variables["FLIP_DATA"], equal_to(""))
        assert_that(call.given.decode(), contains_string(data[-1]))
