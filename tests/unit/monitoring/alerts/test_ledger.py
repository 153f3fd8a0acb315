"""Tests for when a destination is owed a report, whatever the rhythm of a problem."""

import itertools
import math

from hamcrest import assert_that, empty, ends_with, equal_to, less_than_or_equal_to
from hypothesis import example, given, settings
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode, Severity
from flip.base.raised_alarm import NO_REMEDY, Alarm, parse_code
from flip.cluster.wire.alerts import Mark
from flip.monitoring.alerts import storage
from flip.monitoring.alerts.alert_problem import AlertProblem, Key, absence, outage
from flip.monitoring.alerts.ledger import AlertLedger

OUTAGE = AlertProblem(
    Alarm(AlarmCode.UNSERVED, "ip: no node serves 192.0.2.10", "ip", NO_REMEDY), outage("ip")
)
DOWN = AlertProblem(Alarm(AlarmCode.NODE_DOWN, "n0 is down", nodes=("n0",)), absence("n0"))
HEARSAY = OUTAGE._replace(node="n1", is_hearsay=True)
DAY = 86400
PERIODS = st.sampled_from([1, 9, 11, 16, 21, 31, 60, 290, 301, 601, 1300])
RHYTHMS = st.lists(st.tuples(PERIODS, PERIODS), min_size=1, max_size=5)


class Reporter:
    """Delivers each report of a ledger as soon as it is due."""

    def __init__(self):
        self.ledger = AlertLedger()
        self.now = 0.0
        self.drafts = []

    def run(self, seconds, *problems, mark=None):
        end = self.now + seconds
        while self.now < end:
            self.ledger.observe(problems, began=self.now, now=self.now)
            self.ledger.hear({} if mark is None else {OUTAGE.key: frozenset({mark})}, self.now)
            if self.due() <= self.now:
                self.drafts.append(self.ledger.draft(self.now))
                self.ledger.delivered(self.drafts[-1])
            assert self.due() > self.now, "a delivered report is due again"
            self.now = min(end, self.due(), self.now + 600)

    def due(self):
        return min(self.ledger.deadlines(turn=0.0))

    def times(self):
        return [draft.time for draft in self.drafts]


class RhythmTests(SynchronousTestCase):
    @settings(max_examples=60)
    @given(RHYTHMS)
    @example([(11, 16), (11, 301), *[(290, 1)] * 14])
    @example([(11, 16), (11, 301), (11, 301), *[(290, 1)] * 14])
    @example([(11, 16), (11, 301), (11, 601), *[(290, 1)] * 14])
    @example([(11, 16), (290, 1), (31, 16), *[(290, 1)] * 14])
    @example([(31, 16)])
    @example([(11, 16), (11, 121), *[(290, 1)] * 14])
    def test_every_lasting_outage_is_told_with_at_most_15_reports_an_hour(self, rhythm):
        reporter = Reporter()
        for down, up in itertools.cycle(rhythm):
            began = reporter.now
            reporter.run(down, OUTAGE)
            if down > 30:
                last = reporter.drafts[-1]
                assert_that(last.present, equal_to([OUTAGE]))
                assert_that(last.time >= began or reporter.now - last.time <= 300)
            reporter.run(up)
            if reporter.now > 4000:
                break
        reporter.run(901)
        times = reporter.times()
        for first in times:
            count = sum(first <= time < first + 3600 for time in times)
            assert_that(count, less_than_or_equal_to(15))
        if times:
            assert_that(reporter.drafts[-1].ended, equal_to([OUTAGE]))


class LedgerTests(SynchronousTestCase):
    def setUp(self):
        self.reporter = Reporter()

    def test_lasting_problem_is_reported_daily(self):
        self.reporter.run(2.5 * DAY, OUTAGE)
        assert_that(self.reporter.times(), equal_to([10, 10 + DAY, 10 + 2 * DAY]))

    def test_reminders_are_taken_over_from_a_peer_that_has_gone(self):
        self.reporter.run(1.5 * DAY, OUTAGE, mark=Mark.TOLD)
        self.reporter.run(DAY, OUTAGE)
        assert_that(self.reporter.times(), equal_to([2 * DAY]))

    def test_only_a_recent_report_of_a_peer_stands_for_a_relapse(self):
        self.reporter.run(100, OUTAGE, mark=Mark.RECENT)
        self.reporter.run(100, OUTAGE, mark=Mark.OPEN)
        assert_that(self.reporter.times(), equal_to([100]))

    def test_problem_that_a_peer_has_wrongly_ended_is_reported_again(self):
        self.reporter.run(100, OUTAGE, mark=Mark.TOLD)
        self.reporter.run(100, OUTAGE, mark=Mark.ENDED)
        assert_that(self.reporter.times(), equal_to([100]))

    def test_warning_does_not_stand_for_a_critical_relapse(self):
        for _ in range(2):
            self.reporter.run(20, OUTAGE)
            self.reporter.run(20)
        self.reporter.run(20, DOWN)
        self.reporter.run(30, DOWN, OUTAGE)
        assert_that([draft.is_critical for draft in self.reporter.drafts[-2:]], equal_to([0, 1]))

    def test_second_incident_ends_promptly_after_five_minutes(self):
        for _ in range(2):
            self.reporter.run(60, OUTAGE)
            self.reporter.run(240)
        assert_that(self.reporter.times(), equal_to([10, 75, 310, 375]))

    def test_recurrence_is_forgotten_after_15_minutes(self):
        self.reporter.run(20, OUTAGE)
        self.reporter.run(1300)
        assert_that(self.reporter.ledger.entries, empty())

    def test_shorter_patience_does_not_end_in_the_past(self):
        self.reporter.run(100, DOWN._replace(patience=300.0))
        self.reporter.run(100, DOWN)
        assert_that(self.reporter.times(), equal_to([110]))

    def test_failure_during_the_delivery_of_an_end_is_not_lost(self):
        ledger = self.reporter.ledger
        self.reporter.run(20, DOWN)
        self.reporter.run(10)
        draft = ledger.draft(35.0)
        ledger.note_failure(DOWN, 36.0)
        ledger.delivered(draft)
        assert_that(self.reporter.due(), equal_to(46.0))

    def test_relapse_during_a_delivery_does_not_count_as_reported(self):
        self.reporter.run(9, OUTAGE)
        draft = self.reporter.ledger.draft(self.reporter.now)
        self.reporter.run(0.5)
        self.reporter.run(0.5, OUTAGE)
        self.reporter.ledger.delivered(draft)
        self.reporter.run(400, OUTAGE)
        assert_that(self.reporter.times(), equal_to([309]))

    def test_end_is_not_reported_while_a_peer_still_has_the_problem(self):
        self.reporter.run(20, OUTAGE)
        self.reporter.run(100, mark=Mark.TOLD)
        self.reporter.run(100)
        assert_that(self.reporter.times(), equal_to([10, 120]))

    def test_outdated_notice_of_a_peer_makes_no_report_critical(self):
        self.reporter.run(8, DOWN)
        self.reporter.run(4, DOWN, HEARSAY)
        (draft,) = self.reporter.drafts
        assert_that(not draft.is_critical)

    def test_doubted_report_does_not_stand_for_a_relapse(self):
        self.reporter.run(40, OUTAGE)
        self.reporter.ledger.doubt_critical_reports()
        self.reporter.run(100, OUTAGE)
        assert_that(self.reporter.times(), equal_to([10, 40]))


class StorageTests(SynchronousTestCase):
    STORED = (
        '{"0a1b2c3d":{"problems":[{"key":["unserved","ip",true,false],"code":"unserved",'
        '"message":"ip: no node serves 192.0.2.10","openings":1,"is_told":true,'
        '"sent":1700000010.0,"seen":1700000010.0}],"error":"refused"}}'
    )

    def reminder(self, wall_offset):
        ledger = storage.decode(self.STORED)["0a1b2c3d"].ledger(0.0, wall_offset)
        return min(ledger.deadlines(turn=0.0), default=math.inf)

    def test_format(self):
        reporter = Reporter()
        reporter.run(20, OUTAGE)
        stored = storage.StoredChannel.of(reporter.ledger, "refused", 1_700_000_000.0)
        assert_that(storage.encode({"0a1b2c3d": stored}), equal_to(self.STORED))

    def test_named_outages_and_the_incident_are_kept(self):
        reporter = Reporter()
        reporter.run(20, OUTAGE.with_data(("192.0.2.10",)))
        text = storage.encode({"id": storage.StoredChannel.of(reporter.ledger, None, 0.0, b"key")})
        assert_that(
            text, ends_with('"data":["192.0.2.10"]}],"named":["192.0.2.10"],"incident":"a2V5"}}')
        )
        assert_that(
            storage.decode(text)["id"].ledger(0.0, 0.0).last_word.named, equal_to({"192.0.2.10"})
        )

    def test_code_of_a_later_version_is_kept(self):
        code = parse_code("unheard-of")
        problem = AlertProblem(Alarm(code, "text", action="Do this"), Key(code, "n1"))
        ledger = AlertLedger()
        ledger.note_failure(problem, now=0.0)
        text = storage.encode({"id": storage.StoredChannel.of(ledger, None, 0.0)})
        restored = storage.decode(text)["id"].ledger(now=0.0, wall_offset=0.0)
        assert_that(restored.entries[problem.key].problem, equal_to(problem))

    def test_hearsay_can_be_dropped_after_a_restart(self):
        ledger = AlertLedger()
        ledger.note_failure(HEARSAY, 0.0)
        text = storage.encode({"id": storage.StoredChannel.of(ledger, None, 0.0)})
        ledger = storage.decode(text)["id"].ledger(0.0, 0.0)
        assert_that(ledger.owes(HEARSAY.key))
        ledger.drop_hearsay({"n1": Severity.OK})
        assert_that(not ledger.owes(HEARSAY.key))

    def test_reminder_counts_across_a_reboot(self):
        assert_that(self.reminder(1_700_000_110.0), equal_to(DAY - 100))

    def test_clock_that_was_set_back_postpones_no_reminder(self):
        assert_that(self.reminder(0.0), equal_to(DAY))

    def test_damaged_state_counts_as_none(self):
        assert_that(storage.decode(self.STORED[:-9]), empty())
