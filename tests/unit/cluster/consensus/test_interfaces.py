"""The fakes of the consensus tests, and the released constructors of the Paxos roles."""

from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.acceptor import RevisionFormat
from flip.cluster.consensus.paxos import PaxosNode
from tests.support.interfaces import verify
from tests.unit.cluster.consensus.fakes import JsonRevisions, NumberedRevisions
from tests.unit.cluster.consensus.world import World


class FakeTests(SynchronousTestCase):
    def test_formats_implement_revision_format(self):
        verify(JsonRevisions(), RevisionFormat)
        verify(NumberedRevisions(), RevisionFormat)

    def test_world_implements_paxos_node(self):
        verify(World(1, 3), PaxosNode)
