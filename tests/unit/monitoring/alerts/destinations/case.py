"""A report, and destinations whose servers the test plays."""

from dataclasses import replace

from twisted.internet.error import ConnectionDone, ConnectionRefusedError
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.addresses import AddressBook
from flip.monitoring.alerts.report import Report

REPORT = Report(
    incident="flip-1",
    node="me",
    time=0.0,
    severity="warning",
    served="yes",
    subject="a is down",
    body="Start it.",
)


class ConnectionCase(SynchronousTestCase):
    def start(self, create, **fields):
        """Send a report to the destination that `create` makes from a reactor and a book."""
        self.reactor = MemoryReactorClock()
        self.sent = create(self.reactor, AddressBook(self.reactor)).send(replace(REPORT, **fields))
        self.factory = self.reactor.tcpClients[0][2]

    def accept(self):
        self.transport = StringTransport()
        self.protocol = self.factory.buildProtocol(None)
        self.protocol.makeConnection(self.transport)

    def refuse(self):
        self.factory.clientConnectionFailed(None, Failure(ConnectionRefusedError(111)))

    def reply(self, *lines):
        for line in lines:
            self.protocol.dataReceived(line.encode() + b"\r\n")

    def close(self):
        self.protocol.connectionLost(Failure(ConnectionDone()))

    def reason(self):
        return self.failureResultOf(self.sent, DeliveryFailed).value.details
