"""Tests for `flip.monitoring.history.incidents`."""

from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, not_
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import EventDetails
from flip.monitoring.history.events import plain
from flip.monitoring.history.incidents import CRITICAL_PATIENCE, QUIET, REMEMBERED, Incidents
from flip.process import memories
from flip.simulation.host import validated
from tests.simulated.scenarios.case import CHECK, larger, system
from tests.support.mail_filter import is_mailed
from tests.unit.node.reconfiguration.case import renamed
from tests.unit.reconciler.fakes import open_journal

QUARANTINED = {"code": "quarantined", "subject": "ip", "severity": "warning"}
SERVICE_DOWN = {"code": "service-down", "subject": "ip", "severity": "critical"}


class IncidentsCase(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.news = []
        self.start()
        self.seen = 0

    def start(self):
        config = validated(system(check=CHECK))
        self.incidents = Incidents(config, self.clock, self.journal, lambda: self.news.append(1))

    def note(self, kind, text="", system="ip", **fields):
        self.journal.note_event(kind, text, EventDetails(system, **fields))
        self.clock.advance(0)

    def wait(self, seconds):
        for _ in range(int(seconds / 5)):
            self.clock.advance(5)
            self.incidents.review()

    def flap(self, times, begin="unfit", end="fit", **fields):
        for _ in range(times):
            self.note(begin, **fields)
            self.wait(5)
            self.note(end, **fields)
            self.wait(15)

    def mailed(self):
        """Return the kinds that were mailed since the last call."""
        events = self.journal.events_after(self.seen, 10_000)
        self.seen = self.journal.newest_event
        return [event.kind for event in events if is_mailed(plain(event))]

    def expect(self, *kinds):
        assert_that(self.mailed(), equal_to([*kinds]))


class BeginningAndEndTests(IncidentsCase):
    def test_recovery_is_told_exactly_if_its_failure_was(self):
        for begin, end in (("down", "alive"), ("out-of-touch", "in-touch"), ("unfit", "fit")):
            self.note(end)
            self.note(begin, routine=True)
            self.note(end)
            self.expect()
            self.flap(1, begin, end)
            self.expect(begin, end)

    def test_planned_move_is_told_if_it_ends_a_failure(self):
        for failure in ("unserved", "failed", "drift"):
            self.note(failure)
            self.note("taken", reason="drained", routine=True)
            self.note("taken", reason="drained", routine=True)
            self.expect(failure, "taken")

    def test_planned_work_is_never_repeated_and_is_logged(self):
        for _ in range(5):
            self.note("drained")
            self.note("taken", reason="drained", routine=True)
        assert_that([event for event in self.journal.events(99) if event.about.repeated], empty())
        assert_that(self.news, has_length(10))

    def test_other_events_are_marked_without_a_notice(self):
        for _ in range(3):
            self.note("standing")
        marks = [event.about.repeated for event in self.journal.events(99)]
        assert_that(marks, equal_to([False, False, True]))

    def test_failures_an_hour_apart_are_separate(self):
        for _ in range(4):
            self.flap(1)
            self.wait(REMEMBERED)
            self.expect("unfit", "fit")

    def test_one_failover_to_many_nodes_is_no_repetition(self):
        for datum in "abcd":
            self.note("taken", data=(datum,), source="flip1", reason="down")
        self.expect(*["taken"] * 4)

    def test_data_points_that_fail_together_are_told_once(self):
        for datum in "abcdefg":
            self.note("failed", f"alive {datum} failed", data=(datum,))
        self.expect("failed")
        self.wait(60)
        self.note("failed", "alive z failed", data=("z",))
        self.expect("failed")

    def test_retries_in_a_quarantine_are_not_told(self):
        for _ in range(2):
            self.note("failed")
            self.note("alarm", **QUARANTINED)
            for pause in (60, 60, 2 * REMEMBERED):
                self.wait(pause)
                self.note("failed")
            self.note("alarm-ended", **QUARANTINED)
            self.expect("failed", "alarm", "alarm-ended")


class RepetitionTests(IncidentsCase):
    def setUp(self):
        super().setUp()
        self.flap(5)
        self.expect("unfit", "fit", "unfit", "fit", "repeating")

    def test_end_is_told_and_so_is_the_next_failure(self):
        self.wait(QUIET)
        self.flap(1)
        self.expect("repeating-ended", "unfit", "fit")

    def test_bursts_become_one_incident(self):
        self.wait(600)
        self.flap(5)
        self.mailed()
        self.wait(900)
        self.flap(5)
        self.expect()

    def test_different_failure_is_told_once(self):
        self.flap(3, "alarm", "alarm-ended", code="no-healthy-node", severity="warning")
        self.expect("alarm", "alarm-ended")
        for different in ({"subject": "other check"}, {"text": "refused"}, {"system": "web"}):
            self.flap(1, **different)
            self.expect("unfit", "fit")

    def test_failed_host_is_told_among_the_moves_of_a_flapping_check(self):
        for source, reason in (("a", "check"), ("a", "failing"), ("a", "down"), ("b", "down")):
            self.note("taken", source=source, reason=reason)
        self.expect(*["taken"] * 3)

    def test_output_that_differs_each_time_is_soon_repeated(self):
        for number in range(50):
            self.note("unfit", f"cannot open tmp{number}x")
        self.expect(*["unfit"] * 3)
        self.note("unfit", "exit status 28")
        self.expect("unfit")

    def test_notice_about_a_check_does_not_cover_outages(self):
        self.flap(5, "alarm", "alarm-ended", **SERVICE_DOWN)
        self.expect("alarm", "alarm-ended", "alarm", "alarm-ended", "repeating")

    def test_outage_that_stays_is_told_with_its_end(self):
        self.flap(3, "alarm", "alarm-ended", **SERVICE_DOWN)
        self.mailed()
        self.note("alarm", **SERVICE_DOWN)
        self.wait(CRITICAL_PATIENCE)
        self.note("alarm-ended", **SERVICE_DOWN)
        self.expect("persists", "alarm-ended")
        self.note("alarm", **SERVICE_DOWN)
        self.wait(2 * CRITICAL_PATIENCE)
        self.expect()

    def test_outage_is_held_back_for_five_minutes_at_most(self):
        self.note("alarm", **SERVICE_DOWN)
        self.wait(600)
        self.note("alarm-ended", **SERVICE_DOWN)
        self.flap(3, "alarm", "alarm-ended", **SERVICE_DOWN)
        self.mailed()
        self.note("alarm", **SERVICE_DOWN)
        self.wait(295)
        self.expect()
        self.wait(5)
        self.expect("persists")

    def test_end_of_the_repetition_does_not_claim_a_recovery(self):
        self.note("unfit")
        self.wait(QUIET)
        assert_that(self.journal.events(1)[0].text, contains_string("but this lasts"))
        self.note("fit")
        self.expect("persists", "repeating-ended", "fit")

    def test_failure_after_a_retry_is_told(self):
        self.incidents.retry("web")
        self.flap(1)
        self.expect()
        self.incidents.retry("ip")
        self.flap(1)
        self.expect("unfit", "fit")

    def test_restart_changes_nothing(self):
        saved = memories.save({"incidents": self.incidents})
        self.start()
        memories.resume({"incidents": self.incidents}, saved, graceful=False)
        self.flap(3)
        self.wait(QUIET)
        self.expect("repeating-ended")

    def test_failure_of_a_removed_check_does_not_persist(self):
        self.note("unfit")
        self.note("unfit", subject="other")
        self.incidents.switch(validated(system()))
        self.wait(QUIET)
        self.expect("unfit", "repeating-ended")
        assert_that(self.journal.events(1)[0].text, not_(contains_string("lasts")))

    def test_failure_of_a_removed_system_or_node_does_not_persist(self):
        self.flap(3, "down", "alive", system=None, source="flip1")
        self.note("down", system=None, source="flip1")
        self.note("unfit")
        self.mailed()
        self.incidents.switch(validated(renamed(larger(3, 1))))
        self.wait(3 * QUIET)
        self.expect("repeating-ended", "repeating-ended")
