"""Tests for `flip.cluster.consensus.proposer` against real acceptors with a prepared state."""

import random

from hamcrest import assert_that, equal_to
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.acceptor import Acceptor
from flip.cluster.consensus.acceptor_store import AcceptorState, AcceptorStore
from flip.cluster.consensus.proposer import Members, Outcome, Proposer
from flip.cluster.wire.messages import Ballot
from flip.errors import SyncFailed
from tests.unit.cluster.consensus.fakes import NumberedRevisions


class ProposerTests(SynchronousTestCase):
    """Three acceptors at revision 1; a proposes, and c cannot be reached."""

    def setUp(self):
        self.clock, self.learnt, self.writes, self.absent = Clock(), [], [], {"c"}
        self.lagging = set()  # acceptors that cannot fetch the committed revision
        self.stores = {
            id: AcceptorStore(
                AcceptorState(id, 1, b"1"),
                self.writes.append,
                lambda work: succeed(work()),
                lambda: 0.0,
            )
            for id in "abc"
        }
        self.acceptors = {
            id: Acceptor(
                acceptor_store,
                revisions=NumberedRevisions(),
                learnt=lambda *news: self.learnt.append(news[1]),
            )
            for id, acceptor_store in self.stores.items()
        }
        self.proposer = Proposer(
            "a",
            1,
            self.clock,
            random.Random(1),
            self.stores["a"],
            acceptor=self.acceptors["a"],
            ask=self.ask,
            members=lambda document: Members({id: id for id in "abc"}, 2, document),
            revisions=NumberedRevisions(),
        )

    def ask(self, id, request):
        if id in self.absent:
            return fail(SyncFailed("(no answer)"))
        acceptor, state = self.acceptors[id], self.stores["a"].state
        if self.stores[id].state.number < state.number and id not in self.lagging:
            acceptor.adopt(state.number, state.document)
        return Deferred.fromCoroutine(acceptor.vote(request))

    def accept(self, id, number, proposal):
        ballot = Ballot(number, 1, "c")
        self.stores[id].write(promised=ballot, accepted=ballot, proposal=proposal)

    def outcome(self, coroutine):
        result = Deferred.fromCoroutine(coroutine)
        self.clock.pump([1] * 20)
        return self.successResultOf(result).outcome

    def test_accepted_value_with_the_highest_ballot_is_chosen(self):
        """Only that value may have been chosen already."""
        self.accept("a", 1, b"2 superseded")
        self.accept("b", 2, b"2 chosen")
        self.accept("c", 2, b"2 chosen")
        assert_that(self.outcome(self.proposer.decide(lambda _: None)), equal_to(Outcome.DECIDED))
        assert_that(self.learnt[0], equal_to(b"2 chosen"))

    def test_confirm_writes_nothing(self):
        """A read of a quiet cluster needs no disk."""
        assert_that(self.outcome(self.proposer.confirm()), equal_to(Outcome.DECIDED))
        assert_that(self.writes, equal_to([]))

    def test_confirm_completes_a_chosen_value(self):
        """A read does not miss a revision that is chosen, but that no acceptor has learnt."""
        self.accept("b", 2, b"2 chosen")
        self.accept("c", 2, b"2 chosen")
        self.outcome(self.proposer.confirm())
        assert_that(self.stores["a"].state.document, equal_to(b"2 chosen"))

    def test_acceptor_that_lacks_the_revision_does_not_confirm_it(self):
        self.acceptors["a"].adopt(2, b"2")
        self.lagging.add("b")
        assert_that(self.outcome(self.proposer.confirm()), equal_to(Outcome.UNCHANGED))
        self.lagging.clear()
        assert_that(self.outcome(self.proposer.confirm()), equal_to(Outcome.DECIDED))

    def test_confirm_needs_a_quorum(self):
        """A node on its own cannot know that its revision is the latest."""
        self.absent.add("b")
        assert_that(self.outcome(self.proposer.confirm()), equal_to(Outcome.UNCHANGED))
