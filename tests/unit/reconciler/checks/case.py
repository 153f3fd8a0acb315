"""The base class of tests of probes."""

from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionDone, getConnectError
from twisted.internet.interfaces import IProtocol, IReactorPluggableNameResolver
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.logger import capturedLogs
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer

from flip.config import Check
from flip.errors import CheckFailed
from flip.reconciler.checks.http import HttpProbe
from flip.reconciler.checks.tcp import TcpProbe

TIMEOUT = 0.5


def check(kind: str, target: str, expect: int = 200, **payload: bytes) -> Check:
    return Check(kind, target, expect, 1.0, TIMEOUT, 2, 3, **payload)


class HalfClosable(StringTransport):
    """A transport that supports half-close."""

    ended = False
    protocol: IProtocol

    def loseWriteConnection(self) -> None:
        self.ended = True

    def abortConnection(self) -> None:
        """Abort; a real transport reports that only in the reactor's next turn."""
        self.ended = False
        super().abortConnection()

    def loseConnection(self) -> None:
        """Lose the connection at once if the write side is already closed."""
        super().loseConnection()
        if self.ended:
            self.ended = False
            self.protocol.connectionLost(Failure(ConnectionDone()))


@implementer(IReactorPluggableNameResolver)
class ReactorWithoutNames(MemoryReactorClock):
    """A reactor for which every host name is unknown."""

    def __init__(self):
        super().__init__()
        self.nameResolver = self

    def resolveHostName(self, receiver, *args, **options):
        receiver.resolutionBegan(None)
        receiver.resolutionComplete()


class ProbeCase(SynchronousTestCase):
    """Controls the connection that a probe requests."""

    def setUp(self) -> None:
        self.reactor: Any = MemoryReactorClock()

    def connect(self) -> StringTransport:
        """Complete the requested connection."""
        *_, (_, _, factory, *_) = self.reactor.tcpClients
        self.protocol: IProtocol = factory.buildProtocol(None)
        transport = HalfClosable()
        transport.protocol = self.protocol
        self.protocol.makeConnection(transport)
        return transport

    def logged(self) -> list[Any]:
        """Return the events that Twisted logs when the probe's factory starts and stops."""
        *_, (_, _, factory, *_) = self.reactor.tcpClients
        with capturedLogs() as logs:
            factory.doStart()
            factory.doStop()
        return list(logs)

    def refuse(self, number: int = 111) -> None:
        """Fail the requested connection."""
        *_, (_, _, factory, *_) = self.reactor.tcpClients
        factory.clientConnectionFailed(None, Failure(getConnectError((number, "No"))))

    def failure_of(self, check: Check) -> str:
        """Return why a check fails, if it does, when its service quotes the request as an error."""
        self.reactor = ReactorWithoutNames()
        result = (TcpProbe if check.kind == "tcp" else HttpProbe)(self.reactor, check).look()
        if self.reactor.tcpClients:
            request = self.connect().value()
            self.protocol.dataReceived(b"-ERR unknown command " + request)
            self.protocol.connectionLost(Failure(ConnectionDone()))
        result.addErrback(lambda failure: failure.trap(CheckFailed) and failure.value.details)
        return self.successResultOf(result) or ""

    def reason(self, result: Deferred[None]) -> str:
        """Return the reason why the probe failed."""
        return str(self.failureResultOf(result, CheckFailed).value.details)
