"""Tests for `flip.cluster.consensus.bootstrap`: when no first revision is proposed."""

from types import SimpleNamespace

from hamcrest import assert_that, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.acceptor_store import NO_BALLOT
from flip.cluster.consensus.bootstrap import first_revision
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import ConsensusResponse
from flip.errors import NoFirstRevision
from tests.unit.cluster.consensus.files import FILE

FOUNDERS = dict.fromkeys("abcd", "disk")


class FakePaxos:
    """Gets an answer from every founder; round number `commits_in` brings a revision."""

    def __init__(self, complaints=(), commits_in=None):
        self.complaints = complaints
        self.commits_in = commits_in
        self.committed = False
        self.rounds = 0

    async def poll(self, ids):
        return await self.ask_each(ids, None)

    async def ask_each(self, ids, question):
        self.rounds += 1
        self.committed |= self.rounds == self.commits_in
        answer = ConsensusResponse(
            0, 0, disk="disk", in_force=0, promised=NO_BALLOT, complaints=self.complaints
        )
        return dict.fromkeys(FOUNDERS, answer)


class FirstRevisionTests(SynchronousTestCase):
    def setUp(self):
        self.roster = Roster("a", "abcd", 3, {})

    def propose(self, paxos):
        return first_revision(paxos, SimpleNamespace(roster=self.roster), FILE, FOUNDERS)

    def test_founders_become_the_members(self):
        assert_that(self.successResultOf(self.propose(FakePaxos())).members, equal_to(FOUNDERS))

    def test_objection_prevents_it(self):
        self.failureResultOf(self.propose(FakePaxos(("different file",))), NoFirstRevision)

    def test_revision_of_a_peer_ends_the_attempt(self):
        """`NoFirstRevision` would let the node reload its own file over the committed one."""
        for number in (1, 2):
            paxos = FakePaxos(("different file",), commits_in=number)
            assert_that(self.successResultOf(self.propose(paxos)), none())
            assert_that(paxos.rounds, equal_to(number))
