"""The check by HTTP: a GET has to be answered with a certain status.

In a module of its own, for Twisted's HTTP client takes megabytes that a node without such
a check does without.
"""

from __future__ import annotations

from typing import Any, cast

from twisted.internet.defer import Deferred
from twisted.internet.endpoints import wrapClientTLS
from twisted.internet.interfaces import (
    IProtocol,
    IProtocolFactory,
    IPushProducer,
    IReactorTime,
    IStreamClientEndpoint,
)
from twisted.internet.protocol import Protocol
from twisted.python.failure import Failure
from twisted.web._newclient import ParseError
from twisted.web.client import URI, Agent, BrowserLikePolicyForHTTPS, ResponseFailed
from twisted.web.http_headers import Headers
from twisted.web.iweb import IAgentEndpointFactory, IResponse
from zope.interface import implementer

import flip
from flip.checks.deadline import within
from flip.checks.tcp import described, endpoint, quiet
from flip.config import Check
from flip.config.redaction import redact_urls
from flip.errors import CheckFailed

LONGEST_BODY = 65536  # bytes that are read, to leave the connection in good manners
FAREWELL = 2  # times the check's timeout: a connection lasts no longer


class HttpProbe:
    """Sends a GET and looks at the status; redirections are not followed.

    :param reactor: for IReactorTCP, IReactorTime and name resolution.
    """

    def __init__(self, reactor: Any, check: Check) -> None:
        self._reactor = reactor
        self._check = check
        self._redacted_url = redact_urls(check.target)
        self._agent = Agent.usingEndpointFactory(
            reactor, _Endpoints(reactor, FAREWELL * check.timeout)
        )
        self._headers = Headers({"User-Agent": [f"flip/{flip.__version__}"]})

    def look(self) -> Deferred[None]:
        """Fails with `CheckFailed`: no connection, no answer, or another status."""
        uri = URI.fromBytes(self._check.target.encode("ascii"))
        uri.path = uri.path or b"/"  # Twisted adds it only if there is no query
        answered = self._agent.request(b"GET", uri.toBytes(), self._headers, None)
        done = within(self._reactor, self._check.timeout, answered)
        return done.addCallbacks(self._judge, self._failed)

    def _judge(self, response: IResponse) -> None:
        response.deliverBody(_Ignored())
        if response.code != self._check.expect:
            answer = f"answered {response.code}, not {self._check.expect}"
            raise CheckFailed(f"{self._redacted_url}: {answer}")

    def _failed(self, failure: Failure) -> None:
        if failure.check(ResponseFailed):
            reasons = cast(ResponseFailed, failure.value).reasons
            reason = "; ".join(map(_reason, reasons))
        else:
            reason = described(failure)
        raise CheckFailed(f"{self._redacted_url}: {reason}")


def _reason(failure: Failure) -> str:
    if failure.check(ParseError):  # its message quotes the response, which may echo the URL
        return "the response is not valid HTTP"
    return failure.getErrorMessage().rstrip(".")


@implementer(IAgentEndpointFactory)
class _Endpoints:
    """Where to connect to for a URL; certificates are verified, as a browser does."""

    def __init__(self, reactor: Any, longest: float) -> None:
        self._reactor = reactor
        self._longest = longest

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        found = endpoint(self._reactor, uri.host.decode("ascii").strip("[]"), uri.port)
        target = _Brief(self._reactor, found, self._longest)
        if uri.scheme == b"http":
            return target
        return wrapClientTLS(
            BrowserLikePolicyForHTTPS().creatorForNetloc(uri.host, uri.port), target
        )


@implementer(IStreamClientEndpoint)
class _Brief:
    """An endpoint whose connections end in time, whatever is on top of them.

    TLS that is told to end waits until the peer says good-bye as well, and one that hangs never
    does: each check would leave a descriptor behind.
    """

    def __init__(self, clock: IReactorTime, target: IStreamClientEndpoint, longest: float) -> None:
        self._clock = clock
        self._target = target
        self._longest = longest

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect."""
        return self._target.connect(quiet(protocolFactory)).addCallback(self._limit)

    def _limit(self, protocol: Any) -> IProtocol:
        # After a stall an answer that has arrived is read first, as with `within`.
        later, end = self._clock.callLater, protocol.transport.abortConnection
        later(self._longest, later, 0, end)
        return cast(IProtocol, protocol)


class _Ignored(Protocol):
    """Reads a body away, but not all of a long one."""

    def __init__(self) -> None:
        self._left = LONGEST_BODY

    def dataReceived(self, data: bytes) -> None:
        self._left -= len(data)
        if self._left < 0 and self.transport is not None:
            # Not `loseConnection`: TLS would read on until the peer has nothing more to say.
            cast(IPushProducer, self.transport).stopProducing()
