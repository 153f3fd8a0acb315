"""The fakes of the consensus tests, and the released constructors of the Paxos roles."""

import random

from hamcrest import assert_that, equal_to, has_properties
from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.consensus.acceptor import Acceptor, RevisionFormat
from flip.consensus.acceptor_store import NO_BALLOT, AcceptorState, AcceptorStore
from flip.consensus.paxos import Paxos, PaxosNode
from flip.consensus.proposer import Members, Proposer
from flip.wire.messages import ConsensusRequest, RequestType
from tests.consensus.fakes import JsonRevisions, NumberedRevisions
from tests.consensus.world import World
from tests.interfaces import verify


class FakeTests(SynchronousTestCase):
    def test_formats_implement_revision_format(self):
        verify(JsonRevisions(), RevisionFormat)
        verify(NumberedRevisions(), RevisionFormat)

    def test_world_implements_paxos_node(self):
        verify(World(1, 3), PaxosNode)


class ReleasedConstructorTests(SynchronousTestCase):
    """A single acceptor at revision 1."""

    def setUp(self):
        state = AcceptorState("disk", 1, b"1", base=b"old")
        self.store = AcceptorStore(state, lambda content: None, maybeDeferred, lambda: 0.0)
        self.common = "a", 1, Clock(), random.Random(1), self.store
        self.learnt = []

    def members(self, document):
        return Members({"a": "disk"}, 1, document)

    def learn(self, number, document):
        self.learnt.append(number)

    def test_paxos_commits_and_examines_with_separate_functions(self):
        paxos = Paxos(
            *self.common,
            None,
            self.members,
            int,
            lambda *_: False,
            self.learn,
            lambda document: succeed(("no",)),
        )
        self.successResultOf(paxos.decide(lambda _: b"2"))
        assert_that(self.learnt, equal_to([2]))
        assert_that(self.store.state, has_properties(document=b"2", former=b"1", base=b"old"))
        request = ConsensusRequest(0, 0, RequestType.EXAMINE, 3, NO_BALLOT, b"3")
        response = self.successResultOf(paxos.answer("a", request))
        assert_that(response.complaints, equal_to(("no",)))

    def test_proposer_and_acceptor_commit_with_separate_functions(self):
        acceptor = Acceptor(self.store, self.learn, lambda *_: True, lambda *_: b"new")

        def ask(id, request):
            return Deferred.fromCoroutine(acceptor.vote(request))

        proposer = Proposer(*self.common, acceptor, ask, self.members, int, lambda *_: False)
        self.successResultOf(proposer.decide(lambda _: b"2"))
        assert_that(self.learnt, equal_to([2]))
        assert_that(self.store.state, has_properties(document=b"2", former=b"", base=b"new"))
