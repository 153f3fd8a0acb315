"""The fakes of the membership tests have the interfaces that they stand in for."""

from twisted.internet.interfaces import ITransport
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from flip.cluster.membership.anti_entropy import Digests, StateExchanges
from flip.cluster.membership.detector import ProbeTransport
from flip.cluster.membership.witness import Echo
from tests.support.interfaces import verify
from tests.unit.cluster.membership.anti_entropy_case import FakeDigests, FakeExchanges
from tests.unit.cluster.membership.detector_case import Network
from tests.unit.cluster.membership.echoes import FakeEcho
from tests.unit.cluster.membership.streams import Wire


class FakeTests(SynchronousTestCase):
    def test_network_implements_probe_transport(self):
        verify(Network(self), ProbeTransport)

    def test_wire_implements_transport(self):
        verifyObject(ITransport, Wire())

    def test_digests_and_exchanges_serve_anti_entropy(self):
        verify(FakeDigests(), Digests)
        verify(FakeExchanges(), StateExchanges)

    def test_echo_implements_echo(self):
        verify(FakeEcho(), Echo)
