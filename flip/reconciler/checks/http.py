"""The HTTP health check: a GET request must return the expected status.

This is a separate module because Twisted's HTTP client costs megabytes of memory, which nodes
without an HTTP check should not pay.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast
from urllib.parse import urlsplit

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.endpoints import wrapClientTLS
from twisted.internet.error import ConnectionClosed
from twisted.internet.interfaces import (
    IProtocol,
    IProtocolFactory,
    IPushProducer,
    IReactorTime,
    IStreamClientEndpoint,
)
from twisted.internet.protocol import Protocol, connectionDone
from twisted.python.failure import Failure
from twisted.web.client import URI, Agent, RequestTransmissionFailed, ResponseFailed
from twisted.web.http_headers import Headers
from twisted.web.iweb import IAgentEndpointFactory, IResponse
from zope.interface import implementer
lazy from OpenSSL import SSL

import flip
from flip.base.unexpected import UnexpectedErrors
from flip.config import Check
from flip.config.changes.disclosure import public_address
from flip.errors import CheckFailed, StandbyAnswer
from flip.reconciler.checks.authorities import Authorities
from flip.reconciler.checks.headers import ShortHeadersEndpoint
from flip.reconciler.checks.tcp import check_error, described, endpoint, quiet, within
lazy from flip.reconciler.checks.tls import TlsClient, load_context

LONGEST_BODY = 65536  # bytes of the body that are read so that the connection closes cleanly
LIFETIME = 2  # maximum connection lifetime, in multiples of the check's timeout


class HttpProbe:
    """Sends a GET request and checks the status; redirects are not followed.

    :param reactor: provides IReactorTCP, IReactorTime, IReactorFromThreads and name resolution.
    :param base: the directory against which the check's `ca_file` is resolved.
    """

    def __init__(self, reactor: Any, check: Check, base: Path = Path()) -> None:
        self._reactor = reactor
        self._check = check
        self._ca_file = None if check.ca_file is None else base / check.ca_file
        source = f"ca_file {self._ca_file}" if self._ca_file else "the system's authorities"
        self._authorities = Authorities(reactor, self._load_context, source)
        self._errors = UnexpectedErrors("loading TLS", CheckFailed)
        self._headers = Headers({"User-Agent": [f"flip/{flip.__version__}"]})
        if check.host is not None:
            self._headers.addRawHeader("Host", check.host)

    def look(self) -> Deferred[None]:
        """Probe once; fail with `CheckFailed` on a connection error, timeout or wrong status."""
        return Deferred.fromCoroutine(self._tls()).addCallbacks(self._request, self._failed)

    async def _tls(self) -> TlsClient | None:
        """Prepare TLS for one request, so that a renewed `ca_file` takes effect."""
        check = self._check
        if not check.uses_tls:
            return None
        # `host` may have a port; with "//", it parses as the authority of a URL.
        hostname = urlsplit(f"//{check.host}" if check.host else check.target).hostname
        with self._errors.converted():
            from flip.reconciler.checks.tls import TlsClient

            context = await self._authorities.current(check.timeout) if check.verify else None
            name = check.server_name or hostname or ""
            return TlsClient(name, context)

    def _load_context(self) -> SSL.Context:
        return load_context(self._ca_file, self._reactor.seconds())

    def _request(self, tls: TlsClient | None) -> Deferred[None]:
        endpoints = _Endpoints(self._reactor, LIFETIME * self._check.timeout, tls)
        agent = Agent.usingEndpointFactory(self._reactor, endpoints)
        uri = URI.fromBytes(self._check.target.encode("ascii"))
        uri.path = uri.path or b"/"  # Twisted adds it only if there is no query
        answered = agent.request(b"GET", uri.toBytes(), self._headers, None)  # no body
        judged: Deferred[None] = answered.addCallback(self._judge)
        return within(self._reactor, self._check.timeout, judged).addErrback(self._failed, tls)

    def _judge(self, response: IResponse) -> Deferred[None] | None:
        """Raise unless the status is the expected one, or return a search of the body that fails.

        `standby` is either a status, or bytes to find in the body of an unexpected response.
        """
        check = self._check
        answer = f"returned status {response.code}, expected {check.expect}"
        if response.code != check.expect and isinstance(check.standby, bytes):
            search = _StandbySearch(check.standby, answer)
            response.deliverBody(search)
            return search.failed
        response.deliverBody(_DiscardBody())
        if response.code == check.standby:
            raise StandbyAnswer(answer)
        if response.code != check.expect:
            raise CheckFailed(answer)
        return None

    def _failed(self, failure: Failure, tls: TlsClient | None = None) -> None:
        if isinstance(failure.value, ResponseFailed | RequestTransmissionFailed):
            reasons = failure.value.reasons
            reason = "; ".join(request_failure(cause, tls) for cause in reasons)
        else:
            reason = described(failure)
        raise check_error(failure, f"{public_address(self._check.target)}: {reason}")


def request_failure(failure: Failure, tls: TlsClient | None) -> str:
    """Return why a request failed on an established connection."""
    tls_reason = None if tls is None else tls.explain(failure)
    if tls_reason:
        return tls_reason
    if failure.check(ConnectionClosed, CancelledError, OSError):
        return failure.getErrorMessage().rstrip(".")
    # The parser's errors have no public class, and quote the response, which may echo the URL.
    return "the response is not valid HTTP"


@implementer(IAgentEndpointFactory)
class _Endpoints:
    """An endpoint factory for URLs, whose connections use TLS if `tls` is given."""

    def __init__(self, reactor: Any, longest: float, tls: TlsClient | None) -> None:
        self._tls = tls
        self._reactor = reactor
        self._longest = longest

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        unlimited = endpoint(self._reactor, uri.host.decode("ascii").strip("[]"), uri.port)
        target = _TimeLimitedEndpoint(self._reactor, unlimited, self._longest)
        secured = target if self._tls is None else wrapClientTLS(self._tls, target)
        return ShortHeadersEndpoint(secured)


@implementer(IStreamClientEndpoint)
class _TimeLimitedEndpoint:
    """An endpoint that aborts its connections after a fixed time, regardless of the protocol.

    A TLS shutdown waits for the peer's close_notify, which a hung peer never sends, so each check
    would otherwise leak a file descriptor.
    """

    def __init__(self, clock: IReactorTime, target: IStreamClientEndpoint, longest: float) -> None:
        self._clock = clock
        self._target = target
        self._longest = longest

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect, and schedule the abort."""
        return self._target.connect(quiet(protocolFactory)).addCallback(self._limit)

    def _limit(self, protocol: Any) -> IProtocol:
        # As in `within`, a response that arrived during a stall is read first.
        call_later = self._clock.callLater
        abort = protocol.transport.abortConnection
        call_later(self._longest, call_later, 0, abort)
        return cast(IProtocol, protocol)


class _DiscardBody(Protocol):
    """A protocol that discards a response body, reading at most about `LONGEST_BODY` bytes."""

    def __init__(self) -> None:
        self._left = LONGEST_BODY

    def dataReceived(self, data: bytes) -> None:
        self._left -= len(data)
        if self._left < 0 and self.transport is not None:
            # Not `loseConnection`: TLS would keep reading until the peer stops sending.
            cast(IPushProducer, self.transport).stopProducing()


class _StandbySearch(_DiscardBody):
    """A protocol that searches the body of an unexpected response for a standby's answer.

    :param details: describes the response.
    :ivar failed: fails with `StandbyAnswer` on a match, or else with `CheckFailed` at the end.
    """

    def __init__(self, standby: bytes, details: str) -> None:
        super().__init__()
        self.failed: Deferred[None] = Deferred()
        self._standby = standby
        self._details = details
        self._tail = b""  # the end of the last chunk, because a match may span two

    def dataReceived(self, data: bytes) -> None:
        received = self._tail + data
        self._tail = received[-len(self._standby) :]
        if self._standby in received and not self.failed.called:
            self.failed.errback(StandbyAnswer(self._details))
        super().dataReceived(data)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        if not self.failed.called:
            self.failed.errback(CheckFailed(f'{self._details} or the "standby" string'))
