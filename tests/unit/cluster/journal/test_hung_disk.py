"""A journal whose writes end late, or never."""

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, has_length, less_than
from twisted.internet.defer import Deferred, execute
from twisted.internet.task import Clock

from flip.cluster.consensus.acceptor_store import AcceptorState, AcceptorStore, read
from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.grant_store import MOST_WAITING, STUCK, Grant
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EVENTS_KEPT
from flip.cluster.journal.writer import HUNG, MOST_CHANGES, OVERDUE, Background
from flip.cluster.wire.messages import ClaimNumber
from tests.unit.cluster.journal.case import ONE, TWO, JournalTestCase


class HungDiskTests(JournalTestCase):
    def setUp(self):
        super().setUp()
        self.clock = Clock()
        self.disk = StateDirectory(self.directory)
        self.blocked = []
        self.hangs = False
        self.subject = Journal(
            self.disk,
            now=self.clock.seconds,
            in_thread=self.in_thread,
            background=Background(self.clock, self.in_thread),
        )
        self.opened.append(self.subject)
        self.addCleanup(self.resume)
        self.subject.open()
        self.subject.hold(ONE)
        self.hangs = True

    def in_thread(self, write):
        if not self.hangs or write in (self.disk.mark_stale, self.disk.clear_stale):
            return execute(write)
        self.blocked.append(Deferred().addCallback(lambda _: write()))
        return self.blocked[-1]

    def complete_write(self):
        self.blocked.pop(0).callback(None)

    def resume(self):
        self.hangs = False
        while self.blocked:
            self.complete_write()

    def hang(self):
        self.subject.write_pending()
        self.clock.pump([OVERDUE, HUNG])

    def waits(self, held):
        return self.subject.is_recording(held.system, held.datum)

    def test_claim_waits_for_its_own_transaction(self):
        self.subject.note_event("earlier", "")
        self.subject.hold(TWO)
        for _ in range(2):
            assert_that([self.waits(ONE), self.waits(TWO)], equal_to([False, True]))
            progressed = self.subject.progressed()
            self.assertNoResult(progressed)
            self.complete_write()
            self.successResultOf(progressed)
        assert_that(not self.waits(TWO))
        assert_that(self.after_crash().held(), contains_inanyorder(ONE, TWO))

    def test_database_is_distrusted_while_a_claim_is_ahead_of_its_record(self):
        self.subject.note_event("earlier", "")
        self.subject.hold(TWO)
        self.clock.advance(OVERDUE)
        assert_that([self.waits(TWO), self.subject.error], equal_to([False, None]))
        for _ in range(2):
            assert_that(not self.after_crash().clean)
            self.complete_write()
        assert_that(self.after_crash().clean)

    def test_idle_journal_notices_a_hang_and_its_end(self):
        self.hang()
        assert_that(self.subject.hung and self.subject.error)
        self.resume()
        assert_that([self.subject.hung, self.subject.error], equal_to([False, None]))

    def test_disk_is_tested_before_sqlite_touches_its_mapped_file(self):
        stored = []
        self.disk.await_writable = lambda touch: stored.append((touch, self.after_crash().held()))
        self.subject.hold(TWO)
        self.resume()
        assert_that(stored, equal_to([(True, [ONE])]))

    def test_queues_are_bounded_and_the_latest_state_is_written(self):
        self.hang()
        self.subject.hold(TWO)
        self.subject.remember_drain(["ip"], scope=None)
        for number in range(EVENTS_KEPT + 100):
            self.subject.remember_incarnation(number)
            self.subject.note_event("kind", str(number))
        assert_that(self.blocked, has_length(1))
        assert_that(self.subject._writer._changes, has_length(less_than(2 * MOST_CHANGES)))
        events = self.subject.events(2 * EVENTS_KEPT)
        assert_that(events, has_length(EVENTS_KEPT))
        self.resume()
        reopened = self.after_crash()
        assert_that(reopened.held(), contains_inanyorder(ONE, TWO))
        assert_that([reopened.incarnation, reopened.drained], equal_to([number, {"ip"}]))
        assert_that(reopened.events_after(0, EVENTS_KEPT), equal_to(events))

    def test_finish_waits_for_a_slow_disk(self):
        self.subject.note_event("earlier", "")
        self.subject.hold(TWO)
        finished = Deferred.fromCoroutine(self.subject.stop())
        self.clock.advance(OVERDUE)
        self.resume()
        self.successResultOf(finished)
        reopened = self.journal()
        assert_that([reopened.clean, reopened.held()], equal_to([True, [ONE, TWO]]))

    def test_finish_leaves_a_hung_disk_locked(self):
        finished = Deferred.fromCoroutine(self.subject.stop())
        self.clock.pump([OVERDUE, HUNG])
        self.successResultOf(finished)
        assert_that(self.disk.locked)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_only_a_bounded_number_of_grants_waits(self):
        grant = Grant("peer", ClaimNumber(1, 1), 5000)
        answers = [self.subject.grant({("ip", "a"): grant}) for _ in range(MOST_WAITING + 1)]
        self.clock.advance(STUCK)
        assert_that(not self.successResultOf(self.subject.grant({("ip", "b"): grant})))
        assert_that(not any(answer.called for answer in answers))
        self.complete_write()
        assert_that(self.subject.doubtful, has_length(1))
        self.resume()
        assert_that(all(map(self.successResultOf, answers)))
        assert_that(self.subject.doubtful, empty())
        assert_that(self.after_crash().grants(), has_length(2))

    def test_acceptor_fails_to_vote_and_stores_its_latest_state_afterwards(self):
        saved = []
        store = AcceptorStore(
            AcceptorState("disk"),
            saved.append,
            self.in_thread,
            self.clock.seconds,
            clock=self.clock,
        )
        for number in (1, 2):
            written = store.write(number=number)
            self.clock.advance(STUCK)
            self.failureResultOf(written, OSError)
        self.resume()
        assert_that(read(saved[-1], str).number, equal_to(2))
