"""One connection of HTTP, and what bounds it: a client may be slow, silent or greedy.

Each carries one request and its answer, and ends in time, whatever its client does; but for those
that follow the events.
"""

from __future__ import annotations

from collections import Counter
from http import HTTPStatus
from typing import Any, Protocol

from twisted.internet.defer import maybeDeferred
from twisted.internet.interfaces import IDelayedCall, IPushProducer
from twisted.internet.protocol import connectionDone
from twisted.python.failure import Failure
from twisted.web.http import HTTPChannel, Request, datetimeToString
from zope.interface import implementer

from flip.errors import BadRequest
from flip.log import Logger
from flip.web.response import Response, refusal

PATIENCE = 10.0  # seconds for a request to arrive, and for its answer to be read
MOST_CONNECTIONS = 32
MOST_STREAMS = 32  # connections whose answers have no end
LONGEST_HEAD = 16384  # bytes of a request's first line and headers
LONGEST_BODY = 65536  # bytes; nobody has to send any
PIECE = 65536  # bytes of an answer that wait for a client to read them

# Of the page: it has what is here and nothing else, and no text of the cluster can become a part
# of it. The rest is for whoever opens another answer in a browser.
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
    """An answer that goes on until the client has enough."""

    def begin(self, request: Request, connection: Connection) -> None:
        """Answer a request."""


class Connections:
    """Those that are open; one too many ends the eldest of whoever has most."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._open: dict[Connection, str] = {}  # the eldest first

    def __len__(self) -> int:
        return len(self._open)

    def count(self, host: str) -> int:
        """How many a client has."""
        return [*self._open.values()].count(host)

    def add(self, connection: Connection) -> None:
        """Make room for one."""
        self._open[connection] = getattr(connection.transport.getPeer(), "host", "")
        if len(self._open) > self._most:
            ((greedy, _),) = Counter(self._open.values()).most_common(1)
            eldest = next(one for one, host in self._open.items() if host == greedy)
            self.discard(eldest)
            eldest.abort()

    def discard(self, connection: Connection) -> None:
        """It has ended."""
        self._open.pop(connection, None)

    def close(self) -> None:
        """End all."""
        for connection in list(self._open):
            connection.abort()


class ApiRequest(Request):
    """One request, and its answer."""

    channel: Any
    _received = 0

    def handleContentChunk(self, data: bytes) -> None:
        """Pass over what nobody has asked for."""
        self._received += len(data)
        if self._received > LONGEST_BODY:
            self.channel.abort()

    def process(self) -> None:
        """Answer."""
        answered = maybeDeferred(self.channel.factory.answer, self)
        answered.addErrback(self._excuse).addCallback(self._respond)

    def _excuse(self, failure: Failure) -> Response:
        if failure.check(BadRequest):
            return refusal(HTTPStatus.BAD_REQUEST, str(failure.value))
        _log.failure("a request over HTTP failed", failure)
        return refusal(HTTPStatus.INTERNAL_SERVER_ERROR, "internal error, see the log")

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
    """Hands out an answer as fast as it is read, not all of it to the connection's memory."""

    def __init__(self, request: Request, body: bytes) -> None:
        self._request = request
        self._left = memoryview(body)
        self._paused = False
        request.registerProducer(self, True)

    def resumeProducing(self) -> None:
        """Go on until the connection has enough."""
        self._paused = False
        while self._left and not self._paused:
            piece, self._left = self._left[:PIECE], self._left[PIECE:]
            self._request.write(bytes(piece))
        if not self._left:
            self._request.unregisterProducer()
            self._request.finish()

    def pauseProducing(self) -> None:
        """Wait until what was handed out is read."""
        self._paused = True

    def stopProducing(self) -> None:
        """Nobody reads on."""
        self._paused = True


class Connection(HTTPChannel):
    """The server's side of one."""

    requestFactory = ApiRequest
    totalHeadersSize = LONGEST_HEAD
    MAX_LENGTH = LONGEST_HEAD

    factory: Any
    transport: Any
    _deadline: IDelayedCall

    def connectionMade(self) -> None:
        super().connectionMade()
        self.factory.connections.add(self)
        later = self.factory.clock.callLater
        self._deadline = later(PATIENCE, self.abort)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        if self._deadline.active():
            self._deadline.cancel()
        self.factory.connections.discard(self)
        self.factory.streams.discard(self)
        super().connectionLost(reason)

    def abort(self) -> None:
        """End it now."""
        self.transport.abortConnection()

    def stay(self) -> None:
        """Its answer has no end."""
        self._deadline.cancel()
        self.factory.connections.discard(self)
        self.factory.streams.add(self)

    def checkPersistence(self, request: Request, version: bytes) -> bool:
        """No connection has a second request: so one deadline is enough."""
        request.responseHeaders.setRawHeaders(b"Connection", [b"close"])
        return False
