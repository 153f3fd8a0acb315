"""HTTP connections, with limits that protect the node from slow, idle or excessive clients.

Each connection carries one request and one response, and is closed at a deadline regardless of the
client's behaviour. Only event streams are exempt from the deadline.
"""

from __future__ import annotations

from collections import Counter
from http import HTTPStatus
from typing import Any, Protocol

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.interfaces import IPushProducer, IReactorTime
from twisted.internet.protocol import connectionDone
from twisted.python.failure import Failure
from twisted.web.http import HTTPChannel, Request, datetimeToString
from zope.interface import implementer

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.control.web.response import Response, refusal
from flip.errors import BadRequest

CLIENT_TIMEOUT = 10.0  # seconds in total to receive a request and send its response
MOST_CONNECTIONS = 32
MOST_STREAMS = 32  # concurrent event streams
LONGEST_HEAD = 16384  # bytes of the request line and headers
LONGEST_BODY = 65536  # bytes; no endpoint uses a request body
PIECE = 65536  # bytes of a response written to the transport at a time

# The content security policy restricts the dashboard to its own origin and prevents strings from
# the cluster from becoming markup. The other headers protect API responses opened in a browser.
HEADERS = (
    (
        b"Content-Security-Policy",
        b"default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self';"
        b" img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none';"
        b" require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    (b"Cross-Origin-Resource-Policy", b"same-origin"),
    (b"Referrer-Policy", b"no-referrer"),
    (b"X-Content-Type-Options", b"nosniff"),
    (b"Cache-Control", b"no-store"),
)

_log = Logger()


class StreamingResponse(Protocol):
    """A response that continues until the client disconnects."""

    def begin(self, request: Request, connection: Connection) -> None:
        """Start responding to a request."""


Answered = Response | StreamingResponse | Deferred[Response]


class ConnectionSite(Protocol):
    """What a `Connection` needs of the site that is its factory."""

    clock: IReactorTime
    connections: Connections
    streams: Connections

    def answer(self, request: Request) -> Answered:
        """Return the response to a request."""

    def log(self, request: Request) -> None:
        """Record a finished request; Twisted calls this."""


class Connections:
    """A bounded set of connections; on overflow, the client with the most loses its oldest."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._open: dict[Connection, str] = {}  # the client's host by connection, oldest first

    def __len__(self) -> int:
        return len(self._open)

    def count(self, host: str) -> int:
        """Return the number of open connections from a host."""
        return [*self._open.values()].count(host)

    def add(self, connection: Connection) -> None:
        """Add a connection, and abort one if the limit is exceeded."""
        self._open[connection] = getattr(connection.transport.getPeer(), "host", "")
        if len(self._open) > self._most:
            ((busiest_host, _),) = Counter(self._open.values()).most_common(1)
            oldest = next(
                candidate for candidate, host in self._open.items() if host == busiest_host
            )
            self.discard(oldest)
            oldest.abort()

    def discard(self, connection: Connection) -> None:
        """Remove a connection without closing it."""
        self._open.pop(connection, None)

    def close(self) -> None:
        """Abort all connections."""
        for connection in list(self._open):
            connection.abort()


class ApiRequest(Request):
    """An HTTP request that the site answers."""

    channel: Any  # the `Connection`, whose `factory` is the site
    _received = 0  # bytes of the body

    def handleContentChunk(self, data: bytes) -> None:
        """Discard the request body, and abort the connection if the body is too long."""
        self._received += len(data)
        if self._received > LONGEST_BODY:
            self.channel.abort()

    def process(self) -> None:
        """Dispatch the request to the site and send the response."""
        answered = maybeDeferred(self.channel.factory.answer, self)
        answered.addErrback(self._error_response).addCallback(self._respond)

    def _error_response(self, failure: Failure) -> Response:
        if failure.check(BadRequest):
            return refusal(HTTPStatus.BAD_REQUEST, str(failure.value))
        _log.failure("an HTTP request failed", failure)
        return refusal(HTTPStatus.INTERNAL_SERVER_ERROR, "internal error; see the node's log")

    def _respond(self, response: Response | StreamingResponse) -> None:
        self.setHeader(b"Date", datetimeToString())
        for name, value in HEADERS:
            self.setHeader(name, value)
        if not isinstance(response, Response):
            response.begin(self, self.channel)
            return
        self.setResponseCode(response.code, response.code.phrase.encode())
        self.setHeader(b"Content-Type", response.type)
        self.setHeader(b"Content-Length", b"%d" % len(response.body))
        if self.method == b"HEAD":
            self.finish()
        else:
            ResponseProducer(self, response.body).resumeProducing()


@implementer(IPushProducer)
class ResponseProducer:
    """A producer that writes a body at the client's pace, to bound the transport's buffer."""

    def __init__(self, request: Request, body: bytes) -> None:
        self._request = request
        self._unsent = memoryview(body)
        self._paused = False
        request.registerProducer(self, streaming=True)

    def resumeProducing(self) -> None:
        """Write until the body is complete or the transport's buffer is full."""
        self._paused = False
        while self._unsent and not self._paused:
            piece = self._unsent[:PIECE]
            self._unsent = self._unsent[PIECE:]
            self._request.write(bytes(piece))
        if not self._unsent:
            self._request.unregisterProducer()
            self._request.finish()

    def pauseProducing(self) -> None:
        """Stop writing until the transport's buffer has drained."""
        self._paused = True

    def stopProducing(self) -> None:
        """Stop writing because the connection is closed."""
        self._paused = True


class Connection(HTTPChannel):
    """The server side of one HTTP connection."""

    # Settings of Twisted's base classes; `MAX_LENGTH` limits a single line.
    requestFactory = ApiRequest
    totalHeadersSize = LONGEST_HEAD
    MAX_LENGTH = LONGEST_HEAD

    factory: ConnectionSite
    transport: Any

    def connectionMade(self) -> None:
        super().connectionMade()
        self.factory.connections.add(self)
        self._timers = Timers(self.factory.clock)
        self._timers.start(CLIENT_TIMEOUT, self.abort)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._timers.stop()
        self.factory.connections.discard(self)
        self.factory.streams.discard(self)
        super().connectionLost(reason)

    def abort(self) -> None:
        """Close the connection immediately, discarding unsent data."""
        self.transport.abortConnection()

    def become_stream(self) -> None:
        """Turn the connection into a stream, which has no deadline and a separate limit."""
        self._timers.cancel(self.abort)
        self.factory.connections.discard(self)
        self.factory.streams.add(self)

    def checkPersistence(self, request: Request, version: bytes) -> bool:
        """Disable keep-alive, so that one deadline per connection is sufficient."""
        request.responseHeaders.setRawHeaders(b"Connection", [b"close"])
        return False
