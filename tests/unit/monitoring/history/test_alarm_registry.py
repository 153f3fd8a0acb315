"""Tests for `flip.monitoring.history.alarm_registry`."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, empty, equal_to, has_entries
from twisted.internet.task import Clock
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.base.abbreviation import LISTED
from flip.base.alarms import AlarmCode, Severity
from flip.base.raised_alarm import OTHERS, Alarm
from flip.monitoring.history.alarm_registry import DELAY, AlarmRegistry, AlarmsMemory
from flip.monitoring.history.events import plain
from flip.monitoring.history.notify import variables
from tests.unit.reconciler.fakes import open_journal


class AlarmRegistryTests(SynchronousTestCase):
    """An alarm produces one event when it is raised and one when it is cleared."""

    def setUp(self):
        self.clock = Clock()
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.derived = []
        self.expected = False
        self.registry = AlarmRegistry(
            self.clock, self.journal, lambda: self.derived, lambda alarm: self.expected
        )
        self.logs = self.enterContext(capturedLogs())

    def levels(self):
        """Publish twice, and return the levels of the lines since the last call."""
        self.registry.publish()
        self.registry.publish()
        levels = [event["log_level"].name for event in self.logs]
        self.logs.clear()
        return levels

    def test_every_alarm_is_logged_once_at_its_severity(self):
        for code in AlarmCode:
            level = "critical" if code.severity is Severity.CRITICAL else "warn"
            self.derived = [Alarm(code, "derived", detail="subject")]
            self.registry.set(code, "reported")
            self.registry.set(code, "reworded")
            assert_that(self.levels(), equal_to([level, "info", level]), code)
            self.derived = []
            self.registry.set(code, None)
            assert_that(self.levels(), equal_to(["info", "info"]), code)

    def test_alarm_becomes_a_warning_when_it_is_no_longer_expected(self):
        self.expected = True
        self.derived = [Alarm(AlarmCode.VOTERS_UNREACHABLE, "text")]
        assert_that(self.levels(), equal_to(["info"]))
        self.expected = False
        assert_that(self.levels(), equal_to(["warn"]))

    def marks(self):
        self.registry.publish()
        return [(event.kind, event.about.routine) for event in self.journal.events(99)]

    def restart(self):
        memory = self.registry.memory()
        self.registry.stop()
        self.registry = AlarmRegistry(
            self.clock, self.journal, lambda: self.derived, lambda alarm: self.expected
        )
        self.registry.resume(memory)
        self.registry.publish()

    def test_expected_alarm_begins_and_ends_as_routine_across_a_restart(self):
        self.expected = True
        self.derived = [Alarm(AlarmCode.PAUSED, "text")]
        self.registry.publish()
        self.clock.advance(7)
        self.restart()
        assert_that(self.registry.expected_for(self.derived.pop()), equal_to(7))
        assert_that(self.marks(), equal_to([("alarm", True), ("alarm-ended", True)]))

    def test_alarm_that_outlasts_its_explanation_is_never_routine_again(self):
        self.derived = [Alarm(AlarmCode.PAUSED, "text")]
        for expected in (True, False, True):
            self.expected = expected
            self.restart()
        self.derived = []
        told = [("alarm", False), ("alarm-ended", False)]
        assert_that(self.marks(), equal_to([("alarm", True), *told]))

    def test_reported_alarm_can_be_expected(self):
        self.expected = True
        self.registry.set(AlarmCode.NO_WATCHDOG, "text")
        assert_that(self.levels(), equal_to(["info"]))
        self.expected = False
        assert_that(self.levels(), equal_to(["warn"]))
        assert_that(self.marks(), equal_to([("alarm", True), ("alarm", False)]))

    def test_count_is_expected_only_while_all_that_it_counts_are(self):
        self.registry.is_expected = lambda alarm: alarm.message == "planned"
        self.derived = [Alarm(AlarmCode.PAUSED, "planned", str(n)) for n in range(LISTED + 1)]
        assert_that(set(self.levels()), equal_to({"info"}))
        self.derived.append(Alarm(AlarmCode.PAUSED, "unplanned"))
        assert_that(self.levels(), equal_to(["warn"]))

    def test_graceful_restart_repeats_no_warning(self):
        self.registry.resume(AlarmsMemory((("realtime-denied", "text", "", None),)))
        self.registry.set(AlarmCode.REALTIME_DENIED, "text")
        assert_that(self.levels(), equal_to(["info"]))

    def test_remembered_alarms_have_the_fields_on_which_decisions_depend(self):
        self.derived = [
            Alarm(AlarmCode.NODE_DOWN, "text", nodes=("n0",)),
            Alarm(AlarmCode.DISABLED_ACTIVE, "text", "a/b", nodes=("n0",)),
            Alarm(AlarmCode.SERVICE_DOWN, "text", "a/b"),
            Alarm(AlarmCode.HOST_SETTING, "text", "a/b", shows_system=False),
            Alarm(AlarmCode.SUBNET_MISMATCH, "text", detail=OTHERS),
            Alarm(AlarmCode.ALERT_FAILED, "text", detail="program /bin/page"),
        ]
        self.registry.publish()
        raised, self.derived = self.derived, []
        self.restart()
        for alarm in raised:
            assert_that(self.registry.published(alarm.code), equal_to([alarm]))

    def test_system_with_the_name_of_the_count_is_not_expected(self):
        self.registry.set(AlarmCode.HOST_SETTING, "text", OTHERS)
        assert_that(self.levels(), equal_to(["warn"]))

    def events(self):
        """Return the events that follow an unrelated one."""
        self.journal.note_event("kind", "text")
        last = self.journal.newest_event
        self.clock.advance(DELAY)
        events = map(plain, self.journal.events_after(last, 99))
        return [(event["kind"], event["code"], event.get("subject")) for event in events]

    def test_alarm_is_identified_by_code_and_subject_not_by_wording(self):
        code = AlarmCode.NODE_CONFIRMED_DOWN
        self.derived = [Alarm(code, f"{id} is off", nodes=(id,)) for id in ("web2", "web3")]
        assert_that(self.events(), equal_to([("alarm", code, "web2"), ("alarm", code, "web3")]))
        self.derived = [Alarm(code, "different words", nodes=("web3",))]
        assert_that(self.events(), equal_to([("alarm-ended", code, "web2")]))

    def test_set_alarm_emits_its_legacy_event_once_and_ends_when_cleared(self):
        for _ in range(2):
            self.registry.set(AlarmCode.DUPLICATE_ID, "two processes")
        self.clock.advance(DELAY)
        self.registry.set(AlarmCode.DUPLICATE_ID, None)
        self.clock.advance(DELAY)
        kinds = [event.kind for event in self.journal.events(9)]
        assert_that(kinds, equal_to(["double", "alarm", "alarm-ended"]))
        assert_that(self.registry.active(), empty())

    def test_notify_variables_include_code_severity_and_subject(self):
        self.derived = [Alarm(AlarmCode.LEASE_EXPIRED, "text", "db", datum="one")]
        self.registry.publish()
        assert_that(
            variables(self.journal.events(1)[0], "a", 0),
            has_entries(FLIP_CODE="lease-expired", FLIP_SEVERITY="critical", FLIP_SUBJECT="db/one"),
        )

    def test_flood_of_one_code_is_summarized_and_hides_no_other_code(self):
        self.derived = [Alarm(AlarmCode.RELEASE_FAILED, "text", str(n)) for n in range(LISTED + 7)]
        self.derived.append(Alarm(AlarmCode.LEASE_EXPIRED, "urgent"))
        rest = [alarm.message for alarm in self.registry.active()[LISTED:]]
        assert_that(rest, equal_to(["7 more release-failed alarms", "urgent"]))

    def test_stopped_registry_has_no_timer_and_emits_no_events(self):
        self.journal.note_event("kind", "text")
        self.registry.stop()
        assert_that(self.clock.getDelayedCalls(), empty())
        self.derived = [Alarm(AlarmCode.NODE_REMOVED, "too late")]
        assert_that(self.events(), empty())
