"""Delivers reports to a webhook. Its URL is a secret, so no message quotes it or a response."""

from __future__ import annotations

import encodings.charmap  # noqa: F401 - the first request would read it from the disk
from base64 import b64encode
from string import punctuation
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, unquote_to_bytes, urlsplit

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.endpoints import wrapClientTLS
from twisted.internet.interfaces import IConsumer, IStreamClientEndpoint
from twisted.internet.protocol import Protocol
from twisted.python.failure import Failure
from twisted.web.client import URI, Agent, RequestTransmissionFailed, ResponseFailed
from twisted.web.http import RESPONSES
from twisted.web.http_headers import Headers
from twisted.web.iweb import IAgentEndpointFactory, IBodyProducer, IResponse
from zope.interface import implementer

import flip
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.addresses import AddressBook
from flip.monitoring.alerts.destinations.attempt import CANCELLED, attempt
from flip.monitoring.alerts.destinations.connection import DeliveryConnection
from flip.monitoring.alerts.destinations.payload import payload
from flip.monitoring.alerts.report import Report
from flip.reconciler.checks.authorities import Authorities
from flip.reconciler.checks.headers import ShortHeadersEndpoint
from flip.reconciler.checks.http import request_failure

if TYPE_CHECKING:
    from flip.reconciler.checks.tls import TlsClient

AUTHORITIES_TIMEOUT = 10.0  # seconds


class WebhookDestination:
    """A `Destination` that posts each report, and follows no redirect.

    :raises DeliveryFailed: the URL is invalid.
    """

    def __init__(self, reactor: Any, addresses: AddressBook, url: str) -> None:
        try:
            parts = urlsplit(url)
            self._host = (parts.hostname or "").encode("idna").decode()
            self._port = parts.port or (443 if parts.scheme == "https" else 80)
            host = f"[{self._host}]" if ":" in self._host else self._host
            target = parts._replace(netloc=f"{host}:{self._port}", path=parts.path or "/")
            self._url = quote(target.geturl(), safe=punctuation).encode()
            credentials = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
        except ValueError:
            raise DeliveryFailed("the URL is invalid") from None
        self.name = f"webhook at {self._host}"
        self.identity = url
        self._reactor = reactor
        self._addresses = addresses
        addresses.watch(self._host)
        self._trust = _Trust(reactor) if parts.scheme == "https" else None
        self._headers = Headers(
            {"Content-Type": ["application/json"], "User-Agent": [f"flip/{flip.__version__}"]}
        )
        if parts.username is not None:
            self._headers.addRawHeader(b"Authorization", b"Basic " + b64encode(credentials))

    def send(self, report: Report) -> Deferred[None]:
        """Post a report; see `Destination.send`."""
        return attempt(self._post(report))

    async def _post(self, report: Report) -> None:
        tls = None if self._trust is None else await self._trust.client(self._host)
        with DeliveryConnection(
            self._reactor, self._addresses, self._host, self._port
        ) as connection:
            agent = Agent.usingEndpointFactory(self._reactor, _Endpoints(connection, tls))
            request = agent.request(b"POST", self._url, self._headers, _Body(payload(report)))
            response = await request.addErrback(_failed, tls)
            response.deliverBody(Protocol())  # which discards it
            if not 200 <= response.code < 300:
                phrase = RESPONSES.get(response.code, b"").decode()
                raise DeliveryFailed(f"the server returned status {response.code} {phrase}")


def _failed(failure: Failure, tls: TlsClient | None) -> IResponse:
    if not isinstance(failure.value, ResponseFailed | RequestTransmissionFailed):
        failure.raiseException()
    cause = failure.value.reasons[0]
    if cause.check(CancelledError):
        raise DeliveryFailed(CANCELLED)
    # The advice for a certificate names settings that only health checks have.
    reason, _, _ = request_failure(cause, tls).partition('; set "')
    raise DeliveryFailed(f"the request failed: {reason}")


class _Trust:
    """Verifies servers with the operating system's authorities."""

    def __init__(self, reactor: Any) -> None:
        from flip.reconciler.checks.tls import TlsClient, load_context

        self._client = TlsClient
        self._authorities = Authorities(
            reactor, lambda: load_context(None, reactor.seconds()), "the system's authorities"
        )
        self._authorities.start_read()  # the disk may hang by the time of the first report

    async def client(self, host: str) -> TlsClient:
        context = await self._authorities.current(AUTHORITIES_TIMEOUT)
        return self._client(host, context)


@implementer(IAgentEndpointFactory)
class _Endpoints:
    """Gives an agent one connection, with TLS if `tls` is given."""

    def __init__(self, connection: DeliveryConnection, tls: TlsClient | None) -> None:
        self._secured = connection if tls is None else wrapClientTLS(tls, connection)

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        return ShortHeadersEndpoint(self._secured)


@implementer(IBodyProducer)
class _Body:
    """A request body that is written at once."""

    def __init__(self, data: bytes) -> None:
        self.length = len(data)
        self._data = data

    def startProducing(self, consumer: IConsumer) -> Deferred[None]:
        consumer.write(self._data)
        return succeed(None)

    def pauseProducing(self) -> None:
        pass

    def resumeProducing(self) -> None:
        pass

    def stopProducing(self) -> None:
        pass
