"""Delivers reports to a webhook. Its URL is a secret, so no message quotes it or a response."""

from __future__ import annotations

import encodings.charmap  # noqa: F401 - the first request would read it from the disk
from base64 import b64encode
from contextlib import suppress
from dataclasses import dataclass, field
from email.utils import mktime_tz, parsedate_tz
from string import punctuation
from typing import Any, NamedTuple
from urllib.parse import quote, unquote_to_bytes, urlsplit

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.endpoints import wrapClientTLS
from twisted.internet.interfaces import IConsumer, IStreamClientEndpoint
from twisted.internet.protocol import Protocol
from twisted.python.failure import Failure
from twisted.web.client import URI, Agent, ProxyAgent, RequestTransmissionFailed, ResponseFailed
from twisted.web.http_headers import Headers
from twisted.web.iweb import IAgentEndpointFactory, IBodyProducer, IResponse
from zope.interface import implementer
lazy from OpenSSL.SSL import Context

import flip
from flip.config.sections.alert import proxy_problem, url_problem
from flip.config.sections.secret_files import read_url
from flip.config.sections.webhook_formats import format_problem
from flip.config.values import SecretFile, SecretUrl
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.addresses import AddressBook
from flip.monitoring.alerts.destinations.attempt import CANCELLED, attempt
from flip.monitoring.alerts.destinations.connection import DeliveryConnection
from flip.monitoring.alerts.destinations.payload import payload
from flip.monitoring.alerts.destinations.tunnel import TunnelEndpoint, status_text
from flip.monitoring.alerts.report import Report
from flip.reconciler.checks.authorities import Authorities
from flip.reconciler.checks.headers import ShortHeadersEndpoint
from flip.reconciler.checks.http import request_failure
lazy from flip.reconciler.checks.tls import TlsClient

READ_TIMEOUT = 10.0  # seconds for the first read of the files
USER_AGENT = f"flip/{flip.__version__}"  # the first use of the version reads the disk


@dataclass(frozen=True)
class _Url:
    """The parts of a URL.

    :ivar text: the URL without its login and fragment.
    :ivar login: the value of a header for Basic authentication.
    """

    host: str
    port: int
    is_secure: bool
    text: bytes = field(repr=False)
    login: str | None = field(repr=False)

    @classmethod
    def parse(cls, url: str) -> _Url:
        try:
            parts = urlsplit(url)
            host = (parts.hostname or "").encode("idna").decode()
            is_secure = parts.scheme == "https"
            port = parts.port or (443 if is_secure else 80)
            netloc = parts.netloc.rpartition("@")[2]
            bare = parts._replace(netloc=netloc, path=parts.path or "/", fragment="")
            text = quote(bare.geturl(), safe=punctuation).encode()
            credentials = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
        except ValueError:
            raise DeliveryFailed("the URL is invalid") from None
        login = None if parts.username is None else f"Basic {b64encode(credentials).decode()}"
        return cls(host, port, is_secure, text, login)


class _Route(NamedTuple):
    """All that a delivery needs from the settings and from the disk.

    :ivar trust: the operating system's authorities, if the URL needs TLS.
    """

    url: _Url
    proxy: _Url | None
    trust: Context | None

    @property
    def first_hop(self) -> _Url:
        return self.proxy or self.url


class WebhookDestination:
    """A `Destination` that posts each report, and follows no redirect.

    A thread reads the files for each attempt. If the disk hangs, their last contents are used.

    :raises DeliveryFailed: a URL in the settings is invalid.
    """

    def __init__(
        self, reactor: Any, addresses: AddressBook, url: SecretUrl, proxy: SecretUrl | None = None
    ) -> None:
        self.identity = str(url)
        self._reactor = reactor
        self._addresses = addresses
        self._url = url
        self._proxy = proxy
        self._files: Authorities[_Route] | None = None
        if isinstance(url, SecretFile):
            self.name = f"webhook in {url}"
            may_need_tls = True
        else:
            parsed = _Url.parse(url)
            self.name = f"webhook at {parsed.host}"
            may_need_tls = parsed.is_secure
        if may_need_tls:
            from flip.reconciler.checks import tls

            self._tls = tls
        if may_need_tls or isinstance(proxy, SecretFile):
            self._files = Authorities(reactor, self._read_in_thread, "the webhook's files")
        else:
            addresses.watch(self._read().first_hop.host)

    def prepare(self) -> Deferred[None]:
        """Read the files, because the disk may hang by the time of the first report."""
        return attempt(self._prepare())

    async def _prepare(self) -> None:
        if self._files is not None:
            await self._files.current(READ_TIMEOUT)

    def send(self, report: Report) -> Deferred[None]:
        """Post a report; see `Destination.send`."""
        return attempt(self._post(report))

    def _read(self) -> _Route:
        url = _Url.parse(read_url(self._url, url_problem))
        proxy = None if self._proxy is None else _Url.parse(read_url(self._proxy, proxy_problem))
        trust = self._tls.load_context(None, self._reactor.seconds()) if url.is_secure else None
        return _Route(url, proxy, trust)

    def _read_in_thread(self) -> _Route:
        route = self._read()
        self._reactor.callFromThread(self._addresses.watch, route.first_hop.host)
        return route

    async def _post(self, report: Report) -> None:
        route = self._read() if self._files is None else await self._files.current(READ_TIMEOUT)
        tls = None if route.trust is None else self._tls.TlsClient(route.url.host, route.trust)
        hop = route.first_hop
        with DeliveryConnection(self._reactor, self._addresses, hop.host, hop.port) as connection:
            agent = _agent(self._reactor, route, connection, tls)
            body = _Body(payload(report))
            request = agent.request(b"POST", route.url.text, _headers(route), body)
            response = await request.addErrback(_failed, tls)
            response.deliverBody(Protocol())  # which discards it
            if not 200 <= response.code < 300:
                server = "server or the proxy" if route.proxy and tls is None else "server"
                reason = f"the {server} returned {status_text(response.code)}"
                if problem := format_problem(route.url.text.decode()):
                    reason += f". {problem}"
                raise DeliveryFailed(reason, retry_after=_retry_after(response, report.time))


def _agent(reactor: Any, route: _Route, connection: Any, tls: TlsClient | None) -> Any:
    """Return an HTTP client that uses one connection to the route's first hop."""
    url, proxy, _ = route
    if proxy is not None:
        if tls is None:
            return ProxyAgent(ShortHeadersEndpoint(connection), reactor)
        host = f"[{url.host}]" if ":" in url.host else url.host
        connection = TunnelEndpoint(connection, f"{host}:{url.port}", proxy.login)
    secured = connection if tls is None else wrapClientTLS(tls, connection)
    return Agent.usingEndpointFactory(reactor, _Endpoints(ShortHeadersEndpoint(secured)))


def _headers(route: _Route) -> Headers:
    values = {
        "Content-Type": "application/json",
        "User-Agent": USER_AGENT,
        "Authorization": route.url.login,
    }
    if route.proxy is not None and not route.url.is_secure:  # in a tunnel, the server would get it
        values["Proxy-Authorization"] = route.proxy.login
    return Headers({name: [value] for name, value in values.items() if value is not None})


def _retry_after(response: IResponse, now: float) -> float:
    """Return the seconds for which a response asks the client to wait, given the Unix time."""
    value = response.headers.getRawHeaders(b"Retry-After", [b""])[0].decode("latin-1")
    with suppress(ValueError, OverflowError):
        date = parsedate_tz(value)
        return max(0.0, float(value) if date is None else mktime_tz(date) - now)
    return 0.0


def _failed(failure: Failure, tls: TlsClient | None) -> IResponse:
    if not isinstance(failure.value, ResponseFailed | RequestTransmissionFailed):
        failure.raiseException()
    cause = failure.value.reasons[0]
    if cause.check(CancelledError):
        raise DeliveryFailed(CANCELLED)
    # The advice for a certificate names settings that only health checks have.
    reason, _, _ = request_failure(cause, tls).partition('; set "')
    raise DeliveryFailed(f"the request failed: {reason}")


@implementer(IAgentEndpointFactory)
class _Endpoints:
    """Gives an agent one endpoint."""

    def __init__(self, endpoint: IStreamClientEndpoint) -> None:
        self._endpoint = endpoint

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        return self._endpoint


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
