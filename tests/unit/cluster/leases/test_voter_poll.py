"""An owner's poll of its lease voters."""

from dataclasses import replace
from types import SimpleNamespace

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.grant_store import STUCK
from flip.cluster.leases.voter_poll import PATIENCE, RETRY, VALID, VoterPoll
from flip.cluster.wire.messages import CanGrant
from tests.support.configuration import system
from tests.unit.reconciler.fakes import Wire


class FakeRoster(dict):
    me = "me"

    def present(self, id):
        return self[id].present


class VoterPollTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.wire = Wire()
        self.system = system(exclusive=True, voters=("a", "b", "c"))
        self.roster = FakeRoster({id: SimpleNamespace(present=True, record=None) for id in "abcd"})
        self.poll = VoterPoll(self.clock, self.wire.post(), self.roster, boot=0)
        self.notified = []
        self.poll.observers.append(self.notified.append)

    def expect(self, *, confirmed):
        assert_that(self.poll.confirm(self.system), equal_to(confirmed))
        self.clock.advance(0)

    def asked(self):
        return [voter for voter, _ in self.wire.take_sent()]

    def answer(self, *voters, nonce=0):
        for voter in voters:
            self.wire.deliver(voter, CanGrant(0, 0, nonce, "ip"))

    def test_majority_confirms_for_a_short_time(self):
        self.expect(confirmed=False)
        self.answer("a", "a")
        self.expect(confirmed=False)
        self.answer("b")
        assert_that(self.notified, equal_to(["ip"]))
        self.expect(confirmed=True)
        assert_that(self.clock.getDelayedCalls(), empty())
        self.clock.advance(VALID)
        self.expect(confirmed=False)

    def test_only_silent_voters_are_asked_again(self):
        self.expect(confirmed=False)
        assert_that(self.asked(), equal_to(["a", "b", "c"]))
        self.answer("b")
        self.clock.advance(RETRY)
        assert_that(self.asked(), equal_to(["a", "c"]))

    def test_poll_becomes_overdue_and_ends_when_nothing_waits(self):
        self.expect(confirmed=False)
        self.answer("a")
        assert_that(self.poll.overdue_voters("ip"), empty())
        self.clock.advance(PATIENCE)
        assert_that(self.notified, equal_to(["ip"]))
        assert_that(self.poll.overdue_voters("ip"), equal_to(["b", "c"]))
        self.clock.advance(PATIENCE)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_answers_to_a_different_poll_do_not_count(self):
        self.expect(confirmed=False)
        self.answer("a", "b", nonce=7)
        self.expect(confirmed=False)

    def test_working_voter_is_never_named_as_overdue(self):
        while self.clock.seconds() < 3 * STUCK:
            self.expect(confirmed=False)
            self.clock.advance(RETRY)
            assert_that("a" not in self.poll.overdue_voters("ip"))
            if "a" in self.asked():
                self.answer("a")
        assert_that(self.poll.overdue_voters("ip"), equal_to(["b", "c"]))

    def test_old_answer_does_not_count(self):
        self.expect(confirmed=False)
        self.answer("a")
        while self.clock.seconds() < STUCK:
            self.clock.advance(1)
            self.expect(confirmed=False)
        self.answer("b")
        self.expect(confirmed=False)
        self.answer("a")
        self.expect(confirmed=True)

    def test_changed_voters_are_asked_from_the_start(self):
        self.expect(confirmed=False)
        self.answer("a")
        self.wire.take_sent()
        self.system = replace(self.system, voters=("a", "b", "c", "d"))
        self.expect(confirmed=False)
        assert_that(self.asked(), equal_to(["a", "b", "c", "d"]))
